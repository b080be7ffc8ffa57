/**
 * The runtime's timers and monotonic time, which keep running while a test runner has replaced the globals with fakes.
 *
 * A fake timer fires only when the test advances it, and is dropped when the test ends, so a client that relied on it
 * would hang for good. Ignoring the fakes would break the tests that advance them to expire a key or a call. So time
 * passes in both ways: really, and by every step of the fake clock.
 *
 * @module
 */
import { performance as realPerformance } from "node:perf_hooks";
import { clearTimeout as clearRealTimeout, setImmediate, setTimeout as setRealTimeout } from "node:timers";

/** Some fakes also patch the modules, so their functions are saved. */
const real = { setTimeout: setRealTimeout, clearTimeout: clearRealTimeout, now: realPerformance.now };
const setRealImmediate = setImmediate;

const globals: { readonly setTimeout: unknown; readonly setImmediate?: unknown } = globalThis;
const globalsAtLoad = { setTimeout: globals.setTimeout, setImmediate: globals.setImmediate };
const dateNowAtLoad = Date.now;

/** In Deno, the fakes of `node:test` also capture the calls of a saved function. */
function mayBeCaptured(name: keyof typeof globals): boolean {
  return typeof Deno !== "undefined" && globals[name] !== globalsAtLoad[name];
}

/** Returns the class of the timers that the saved `setTimeout` creates now. */
function timerClass(): unknown {
  const { setTimeout, clearTimeout } = real;
  const timer = setTimeout(() => {}, 0);
  clearTimeout(timer);
  return timer?.constructor;
}

const timerClassAtLoad = typeof Deno === "undefined" ? null : timerClass();

/** Whether no real timer can be set. */
function areTimersCaptured(): boolean {
  return mayBeCaptured("setTimeout") && timerClass() !== timerClassAtLoad;
}

/** Whether a test runner fakes the time. A wrapper of `setTimeout` alone, such as a tracer's, does not count. */
export function hasFakeTime(): boolean {
  const hasFakeClock = Date.now !== dateNowAtLoad || performance.now !== real.now;
  return hasFakeClock && globals.setTimeout !== globalsAtLoad.setTimeout;
}

/** Calls `callback` in a later turn without any timer, which is slower. */
function afterMessage(callback: () => void): void {
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    port2.close();
    callback();
  };
  port2.postMessage(null);
}

/** Calls `callback` after the I/O events that are ready now. Fake timers do not delay it. */
export function afterEvents(callback: () => void): void {
  if (mayBeCaptured("setImmediate")) afterMessage(callback);
  else setRealImmediate(callback);
}

/** Time and timers that ignore fakes, for work that is paced by the processor. */
export const realTime = {
  nowMs: (): number => real.now.call(realPerformance),
  /** Calls `callback` after the shortest pause in which the runtime polls its sockets. */
  afterPause(callback: () => void): void {
    if (mayBeCaptured("setTimeout")) afterMessage(callback);
    else timerOf(real, 1, callback);
  },
};

/** A smaller step is jitter: the replacement of `performance.now` may be a spy that returns the real time. */
const minFakeStepMs = 0.1;

/** The time that fake clocks have skipped. It remains after a test, because monotonic time must not go back. */
let skippedMs = 0;
/** The last fake clock that was read, and how far it was ahead of the real one. */
let lastFake = { now: real.now, aheadMs: 0 };

/** Returns monotonic time in milliseconds. */
export function monotonicMs(): number {
  const { now } = performance;
  if (now !== real.now) {
    const beforeMs = real.now.call(realPerformance);
    const fakeMs = performance.now();
    // Reading the real clock on both sides keeps a pause of the process from counting as a step.
    const stepMs = fakeMs - real.now.call(realPerformance) - lastFake.aheadMs;
    if (now === lastFake.now && stepMs > minFakeStepMs) skippedMs += stepMs;
    lastFake = { now, aheadMs: fakeMs - beforeMs };
  }
  return real.now.call(realPerformance) + skippedMs;
}

/** A timer of the runtime. */
export interface HostTimer {
  cancel(): void;
  unref(): void;
}

/** Calls `callback` once, as soon as `delayMs` of real or fake time have passed. */
export function startTimer(delayMs: number, callback: () => void): HostTimer {
  if (setTimeout === real.setTimeout) return timerOf(real, delayMs, callback);
  const timers: HostTimer[] = [];
  let isPending = true;
  const cancel = (): void => {
    isPending = false;
    for (const timer of timers.splice(0)) timer.cancel();
  };
  const fire = (): void => {
    if (!isPending) return;
    cancel();
    callback();
  };
  timers.push(timerOf(globalThis, delayMs, fire));
  // A stub may call back synchronously.
  if (isPending) timers.push(timerOf(real, delayMs, fire));
  // Paced work yields with such a timer, and no test expects to have to advance the time for that.
  if (delayMs === 0 && areTimersCaptured()) afterMessage(fire);
  return { cancel, unref: () => timers.forEach((timer) => timer.unref()) };
}

function timerOf(source: Omit<typeof real, "now">, delayMs: number, callback: () => void): HostTimer {
  const { setTimeout, clearTimeout } = source;
  const handle = setTimeout(callback, delayMs);
  return {
    // A fake that has been uninstalled no longer knows the handle, or has given it to another timer. But a spy's
    // timer is real, and must not keep the process alive.
    cancel: () => source.setTimeout === setTimeout ? clearTimeout(handle) : handle?.unref?.(),
    // Browsers and some fakes return a number, and a stub may return nothing.
    unref: () => handle?.unref?.(),
  };
}
