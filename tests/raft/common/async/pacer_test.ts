/** How a `Pacer` spreads work over turns. */
import { assertEquals } from "@std/assert";
import { Pacer } from "../../../../raft/common/async/pacer.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

/** A turn takes one millisecond. */
class TurnClock extends ManualClock {
  override after(delayMs: number, callback: () => void) {
    return super.after(Math.max(1, delayMs), callback);
  }
}

Deno.test("pacer: waiting steps share each budget, until a reset drops them", () => {
  const clock = new TurnClock();
  const pacer = new Pacer(clock, () => 3);
  let done = "";
  for (const name of "ab") {
    pacer.run(() => {
      done += name;
      pacer.charge(1);
      return true;
    });
  }
  assertEquals(done, "aaa");
  clock.advanceNow(2);
  assertEquals(done, "aaa" + "aba" + "bab");
  pacer.reset();
  assertEquals([pacer.isIdle, pacer.isUsedUp, clock.pendingTimers], [true, false, 0]);
});

Deno.test("pacer: work that is aborted in the queue leaves at once, and uses no turn", async () => {
  const clock = new TurnClock();
  const pacer = new Pacer(clock, () => 256);
  const timeout = new AbortController();
  const released: number[] = [];
  for (const [at, signal] of [undefined, timeout.signal, undefined, undefined].entries()) {
    void pacer.turn(256, signal).then(() => released.push(at));
  }
  timeout.abort();
  await clock.advance(0);
  assertEquals(released, [0, 1]);
  await clock.advance(1);
  assertEquals(released, [0, 1, 2]);
});
