import { assertEquals } from "@std/assert";
import { AdaptiveTimeout } from "../../../../../../raft/rsm/service/client/channels/failure_detector.ts";

Deno.test("timeout: stays at the minimum after fast answers, rises to twice the latency of a slow answer, and then decays", () => {
  const timeout = new AdaptiveTimeout(2_000);
  const waits = (nowMs: number) => [timeout.suspicionMs(nowMs), timeout.disconnectMs(nowMs)];
  timeout.answered(99, 0);
  assertEquals(waits(0), [200, 2_000]);
  timeout.answered(1_500, 1_000);
  timeout.answered(300, 1_000);
  assertEquals(waits(1_000), [3_000, 3_000]);
  assertEquals(waits(11_000), [1_500, 2_000]);
  assertEquals(waits(21_000), [200, 2_000]);
});

Deno.test("timeout: if a silent server is still the leader, the next leader check is delayed, but the disconnect is not", () => {
  const timeout = new AdaptiveTimeout(2_000);
  timeout.recordFalseAlarm(250, 0);
  assertEquals([timeout.suspicionMs(0), timeout.disconnectMs(0)], [500, 2_000]);
});

Deno.test("timeout: doubles with each connection that got no answer, up to four times the initial value", () => {
  const timeout = new AdaptiveTimeout(2_000);
  const waits = Array.from({ length: 4 }, () => {
    timeout.recordDisconnect();
    return timeout.disconnectMs(0);
  });
  assertEquals(waits, [4_000, 8_000, 8_000, 8_000]);
  timeout.answered(1, 0);
  assertEquals(timeout.disconnectMs(0), 2_000);
});
