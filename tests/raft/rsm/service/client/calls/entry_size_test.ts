import { assert, assertEquals } from "@std/assert";
import { EntrySize } from "../../../../../../raft/rsm/service/client/calls/entry_size.ts";
import { clientLimits } from "../../../../../../raft/rsm/service/client/contracts/options.ts";

/** Returns the size of each batch that a key with a backlog sends, after one small write on a fast disk. */
function sizesWith(latencyMsOf: (bytes: number) => number): number[] {
  const size = new EntrySize();
  size.answered(10, 1);
  return Array.from({ length: 12 }, () => {
    const bytes = Math.min(size.bytes, clientLimits.bytesPerEntry);
    size.answered(bytes, latencyMsOf(bytes));
    return bytes;
  });
}

Deno.test("entry size: a busy key fills whole log entries, also once the disks have become slow", () => {
  for (const [latencyMs, rounds] of [[5, 1], [1_000, 5]] as const) {
    assertEquals(new Set(sizesWith(() => latencyMs).slice(rounds)), new Set([clientLimits.bytesPerEntry]));
  }
});

Deno.test("entry size: on a narrow link, a busy key's entries stay small", () => {
  const sizes = sizesWith((bytes) => 1 + bytes / 500);
  assert(Math.max(...sizes) < clientLimits.bytesPerEntry / 4, sizes.join());
});
