/** The reuse of the buffers of a client's batches. */
import { assertEquals } from "@std/assert";
import { BatchQueue } from "../../../../raft/service/client/batch_queue.ts";
import { clientLimits } from "../../../../raft/service/client/options.ts";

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
