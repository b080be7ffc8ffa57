/** The guard limits the rate of events, not their number. */
import { assertEquals } from "@std/assert";
import { StormGuard } from "./storm_guard.ts";

Deno.test("an event storm fails a run, but many events spread over a long time do not", () => {
  const violations: string[] = [];
  const watched = { nowMs: 0, scheduler: { eventsRun: 0 } };
  const guard = new StormGuard(watched, ({ check }) => violations.push(check));
  for (let second = 1; second <= 5; second++) {
    for (const part of [0, 0.5]) {
      watched.nowMs = 1000 * (second + part);
      watched.scheduler.eventsRun += 40_000;
      guard.check();
    }
  }
  assertEquals(violations, []);
  watched.scheduler.eventsRun += 80_000;
  guard.check();
  assertEquals(violations, ["liveness"]);
});
