/** The boundaries between slow fsyncs and low throughput. `admission_test.ts` tests their effect. */
import { assertEquals } from "@std/assert";
import { SlowFsyncDetector } from "../../../../../raft/rsm/service/server/slow_fsyncs.ts";

/** With the allowance for other lanes, the write has 100 kB: 400 ms at the lowest presumed throughput. */
const awaitedCost = 100_000 - 64 * 1024;

function isSlow(syncs: SlowFsyncDetector, waitedMs: number, inFlight = awaitedCost): boolean {
  syncs.paused({ sinceMs: 1_000, awaitedCost, inFlight }, 1_000 + waitedMs);
  return syncs.isRecent(1_000 + waitedMs);
}

/** Returns disks that have shown 750 bytes a millisecond, and so may take 200 ms for the awaited write. */
function afterWrite(tookMs: number): SlowFsyncDetector {
  const syncs = new SlowFsyncDetector();
  syncs.wrote(75_000, tookMs);
  return syncs;
}

Deno.test("slow syncs: a wait counts once its bytes do not explain it, and then for ten seconds", () => {
  const syncs = new SlowFsyncDetector();
  assertEquals([isSlow(syncs, 399), isSlow(syncs, 400)], [false, true]);
  assertEquals([syncs.isRecent(11_399), syncs.isRecent(11_400)], [true, false]);
});

Deno.test("slow syncs: a measured throughput explains less, until the lane is idle", () => {
  assertEquals([isSlow(afterWrite(1), 199), isSlow(afterWrite(1), 200)], [false, true]);
  const syncs = afterWrite(1);
  syncs.idle();
  assertEquals(isSlow(syncs, 399), false);
});

Deno.test("slow syncs: on busy disks, only a smaller load counts, and a stall discards their throughput", () => {
  assertEquals(isSlow(afterWrite(99), 200, 50_001), true);
  assertEquals(isSlow(afterWrite(100), 200, 50_000), true);
  const syncs = afterWrite(100);
  assertEquals(isSlow(syncs, 200, 50_001), false);
  assertEquals([isSlow(syncs, 399), isSlow(syncs, 400)], [false, true]);
});

Deno.test("slow syncs: one slow request that fills the window counts once, until the lane is idle", () => {
  const syncs = new SlowFsyncDetector();
  const counts = (sinceMs: number, waitedMs: number): boolean => {
    syncs.pausedAlone(sinceMs, sinceMs + waitedMs);
    return syncs.isRecent(sinceMs + waitedMs);
  };
  assertEquals([counts(1_000, 599), counts(1_000, 600), counts(20_000, 600)], [false, true, false]);
  syncs.idle();
  assertEquals(counts(30_000, 600), true);
});
