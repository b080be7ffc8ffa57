/** The reuse of the buffers of a client's batches. */
import { assertEquals } from "@std/assert";
import { BatchQueue } from "../../../../../../raft/rsm/service/client/calls/batch_queue.ts";
import { clientLimits } from "../../../../../../raft/rsm/service/client/contracts/options.ts";

Deno.test("BatchQueue: keeps at most 16 buffers after a burst, and no oversized one", () => {
  for (const [count, bytes, kept] of [[40, 1, 16], [1, 2 * clientLimits.bytesPerBatch + 1, 0]] as const) {
    const queue = new BatchQueue();
    const burst = () => Array.from({ length: count }, () => queue.batchFor("stale", true, false));
    const first = burst();
    for (const batch of first) {
      batch.writer.raw(new Uint8Array(bytes));
      queue.recycle(batch);
    }
    const reused = burst().filter(({ writer }) => first.some((batch) => batch.writer === writer));
    assertEquals(reused.map(({ writer }) => writer.length), Array(kept).fill(0));
  }
});

Deno.test("BatchQueue: keeps 256 buffers while writes wait, and releases the surplus afterwards", () => {
  for (const [hasDrained, kept] of [[false, 256], [true, 16]] as const) {
    const queue = new BatchQueue();
    const burst = () => Array.from({ length: 300 }, () => queue.batchFor("commands", true, false));
    const first = burst();
    for (const batch of first) {
      if (hasDrained && batch === first.at(-1)) queue.takeSettled();
      queue.recycle(batch);
    }
    const writers = new Set(first.map(({ writer }) => writer));
    assertEquals(burst().filter(({ writer }) => writers.has(writer)).length, kept);
  }
});
