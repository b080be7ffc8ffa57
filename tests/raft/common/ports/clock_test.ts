/** Tests the real clock. It must work around a limit of `setTimeout`: a delay above 2^31 - 1 ms fires immediately. */
import { assertEquals } from "@std/assert";
import { realClock } from "../../../../raft/common/ports/clock.ts";

/** Runs `use` with timers that fire immediately; returns the requested delays. */
function delaysOf(use: () => void, maxTimers = 5): number[] {
  const real = globalThis.setTimeout;
  const delays: number[] = [];
  const fireImmediately = (callback: () => void, delayMs: number): number => {
    if (delays.push(delayMs) < maxTimers) callback();
    return 0;
  };
  try {
    Object.assign(globalThis, { setTimeout: fireImmediately });
    use();
  } finally {
    Object.assign(globalThis, { setTimeout: real });
  }
  return delays;
}

Deno.test("a timer waits for its full delay, even beyond the limit of setTimeout", () => {
  const longest = 2 ** 31 - 1;
  for (
    const [delayMs, expected] of [[10, [10]], [longest, [longest]], [2 * longest + 7, [longest, longest, 7]]] as const
  ) {
    let fired = 0;
    assertEquals(delaysOf(() => realClock.after(delayMs, () => fired++)), [...expected]);
    assertEquals(fired, 1);
  }
  assertEquals(delaysOf(() => realClock.after(Infinity, () => {}).cancel()), Array(5).fill(longest));
});

Deno.test("a negative delay counts as zero", () => {
  assertEquals(delaysOf(() => realClock.after(-5, () => {})), [0]);
});

Deno.test("a timer fires once, whether a fake setTimeout drops its callback or calls it late", async () => {
  const real = globalThis.setTimeout;
  const held: (() => void)[] = [];
  let fired = 0;
  await new Promise((resolve) => {
    Object.assign(globalThis, { setTimeout: (callback: () => void) => held.push(callback) });
    realClock.after(0, () => fired++).cancel();
    realClock.after(1, () => resolve(fired++));
    Object.assign(globalThis, { setTimeout: real });
  });
  for (const callback of held) callback();
  assertEquals([held.length, fired], [2, 1]);
});

Deno.test("a timer of another setTimeout does not keep the process alive once it is unreferenced or cancelled", () => {
  const { setTimeout } = globalThis;
  const released: unknown[] = [];
  const timerWith = (handle: unknown) => {
    Object.assign(globalThis, { setTimeout: () => handle });
    const timer = realClock.after(60_000, () => {});
    Object.assign(globalThis, { setTimeout });
    return timer;
  };
  const ofFake = timerWith(7);
  ofFake.unref?.();
  ofFake.cancel();
  timerWith({ unref: () => released.push("unreferenced") }).unref?.();
  timerWith({ unref: () => released.push("cancelled") }).cancel();
  assertEquals(released, ["unreferenced", "cancelled"]);
});
