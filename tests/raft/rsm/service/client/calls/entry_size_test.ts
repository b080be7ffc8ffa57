import { assert, assertEquals } from "@std/assert";
import type { Batch } from "../../../../../../raft/rsm/service/client/calls/calls.ts";
import { EntrySize } from "../../../../../../raft/rsm/service/client/calls/entry_size.ts";
import { clientLimits } from "../../../../../../raft/rsm/service/client/contracts/options.ts";

const callBytes = 10_000;

function batchOf(count: number, priorLatencyMs: number): Batch {
  const calls = Array.from({ length: count }, (_, at) => ({ begin: at * callBytes }));
  return { calls, writer: { length: count * callBytes }, priorLatencyMs } as Batch;
}

/** Returns the size of each batch that a key with a backlog sends, after one write on a fast disk. */
function sizesWith(latencyMsOf: (bytes: number) => number): number[] {
  const size = new EntrySize();
  let latestMs = 5;
  size.answered(batchOf(1, 0), latestMs);
  return Array.from({ length: 12 }, () => {
    const count = Math.min(Math.ceil(size.bytes / callBytes), Math.floor(clientLimits.bytesPerEntry / callBytes));
    const batch = batchOf(count, latestMs);
    latestMs = latencyMsOf(count * callBytes);
    size.answered(batch, latestMs);
    return count * callBytes;
  });
}

Deno.test("entry size: a busy key fills whole log entries, also once the disks have become slow", () => {
  for (const [latencyMs, rounds] of [[5, 1], [1_000, 7]] as const) {
    const sizes = sizesWith(() => latencyMs);
    assert(Math.min(...sizes.slice(rounds)) > clientLimits.bytesPerEntry - callBytes, sizes.join());
  }
});

Deno.test("entry size: on a narrow link, a busy key's entries stay small", () => {
  const sizes = sizesWith((bytes) => 1 + bytes / 500);
  assert(Math.max(...sizes.slice(2)) <= 2.5 * clientLimits.bytesPerBatch, sizes.join());
});

Deno.test("entry size: the initial size outlasts one slow answer, but not two", () => {
  const size = new EntrySize();
  const initialBytes = size.bytes;
  size.answered(batchOf(25, 5), 150);
  assertEquals(size.bytes, initialBytes);
  size.answered(batchOf(25, 150), 150);
  assertEquals(size.bytes, clientLimits.bytesPerBatch);
});

Deno.test("entry size: a size that has grown is given up after one slow answer", () => {
  const size = new EntrySize();
  size.answered(batchOf(25, 5), 5);
  size.answered(batchOf(100, 5), 150);
  assertEquals(size.bytes, clientLimits.bytesPerBatch);
});
