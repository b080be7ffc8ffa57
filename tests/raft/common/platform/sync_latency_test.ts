import { assert, assertEquals } from "@std/assert";
import { SyncLatency } from "../../../../raft/common/platform/sync_latency.ts";

/** Returns the history of a fast disk whose first fsync took `durationMs`. */
function fastAgainAfter(durationMs: number, hasBlocked: boolean): SyncLatency {
  const latency = new SyncLatency();
  latency.record(-durationMs, 0, hasBlocked);
  assert(!latency.mayBlock(0, 0));
  for (let count = 0; count < 100; count++) latency.record(count, count + 0.1, false);
  return latency;
}

Deno.test("after an fsync has stalled the event loop, none blocks for ten minutes", () => {
  const latency = fastAgainAfter(200, true);
  assertEquals(latency.mayBlock(0, 599_999), false);
  assertEquals(latency.mayBlock(0, 600_000), true);
});

Deno.test("after a short or an asynchronous delay, small fsyncs block again as soon as the disk is fast", () => {
  for (const latency of [fastAgainAfter(199, true), fastAgainAfter(900, false)]) {
    assertEquals(latency.mayBlock(512 * 1024, 100), true);
    assertEquals(latency.mayBlock(512 * 1024 + 1, 100), false);
  }
});
