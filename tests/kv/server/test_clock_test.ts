/** The clock of an in-memory server. */
import { assertEquals } from "@std/assert";
import { TestClock } from "../../../kv/server/test_clock.ts";
import type { Timer } from "../../../raft/common/ports/clock.ts";
import { ManualClock } from "../../support/manual_clock.ts";

/** Records which of its pending timers would keep the process alive. */
class RefCountingClock extends ManualClock {
  readonly referenced = new Set<Timer>();

  override after(delayMs: number, callback: () => void): Timer {
    const timer = super.after(delayMs, callback);
    this.referenced.add(timer);
    const unref = (): void => void this.referenced.delete(timer);
    const cancel = (): void => {
      unref();
      timer.cancel();
    };
    return { cancel, unref };
  }
}

Deno.test("test clock: a jump does not change which timers keep the process alive", () => {
  const base = new RefCountingClock();
  const clock = new TestClock(base);
  clock.after(1_000, () => {});
  clock.after(1_000, () => {}).unref?.();
  assertEquals([base.pendingTimers, base.referenced.size], [2, 1]);
  clock.advance(100);
  assertEquals([base.pendingTimers, base.referenced.size], [2, 1]);
});
