/** How much later the client of a busy server suspects it. */
import { assertEquals } from "@std/assert";
import { FailoverJitter } from "../../../../../../raft/rsm/service/client/channels/failure_detector.ts";

/** Returns the delays of the earliest and the latest client. */
function delaysAfter(...latenciesMs: number[]): number[] {
  return [0, 1].map((random) => {
    const jitter = new FailoverJitter(random);
    for (const tookMs of latenciesMs) jitter.answered("n1", tookMs);
    return Math.round(jitter.delayMs);
  });
}

const steady = (tookMs: number): number[] => Array(100).fill(tookMs);

Deno.test("failover jitter: lasting queues delay and spread the suspicion, up to a limit", () => {
  assertEquals(delaysAfter(1, ...steady(51)), [150, 400]);
  assertEquals(delaysAfter(1, ...steady(5_000)), [300, 800]);
});

Deno.test("failover jitter: a long route or past load adds nothing, and one stall little", () => {
  assertEquals(delaysAfter(...steady(300)), [0, 0]);
  assertEquals(delaysAfter(1, ...steady(100), ...steady(1)), [0, 0]);
  assertEquals(delaysAfter(1, ...steady(10)), [0, 0]);
  assertEquals(delaysAfter(1, 5_000), [38, 100]);
});
