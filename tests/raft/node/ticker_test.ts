/**
 * Tests the ticker, including with a clock that stalls.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { tickSlack } from "../../../raft/core/lease.ts";
import { Ticker } from "../../../raft/node/ticker.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { slow } from "../../support/slow.ts";

const tickMs = 25;

/** A ticker that wakes its node for every tick. */
function busyTicker(clock: Clock, onTick: () => void): Ticker {
  const ticker: Ticker = new Ticker(clock, tickMs, onTick, () => {
    ticker.catchUp();
    ticker.wakeIn(1);
  });
  ticker.start();
  return ticker;
}

function started(): { readonly clock: ManualClock; readonly ticker: Ticker; readonly ticks: () => number } {
  const clock = new ManualClock();
  let ticks = 0;
  const ticker = busyTicker(clock, () => ticks += 1);
  return { clock, ticker, ticks: () => ticks };
}

Deno.test("a ticker with a 25 ms interval ticks forty times per second", async () => {
  const { clock, ticks } = started();
  await clock.advance(1_000);
  assertEquals(ticks(), 40);
});

Deno.test("a timer that is occasionally late does not slow down the ticks", async () => {
  const { clock, ticks } = started();
  for (let second = 0; second < 20; second++) {
    await clock.advance(35);
    clock.stall(15);
  }
  await clock.advance(0);
  assertEquals(ticks(), 40);
});

Deno.test("a process that was paused for a minute does not replay the missed ticks", async () => {
  const { clock, ticks } = started();
  await clock.advance(100);
  clock.stall(60_000);
  await clock.advance(0);
  assertEquals(ticks(), 4 + 2, "the minute of the pause adds at most two ticks");
  await clock.advance(100);
  assertEquals(ticks(), 6 + 4, "then ticks continue at the usual rate");
});

Deno.test("a timer that is exactly two ticks late also adds only one tick", async () => {
  const { clock, ticks } = started();
  clock.stall(3 * tickMs);
  await clock.advance(0);
  assertEquals(ticks(), 2);
});

slow.test("any n ticks take at least (n - 3) * tickMs; leases rely on this bound (core/lease.ts)", async () => {
  /** Returns the times of all ticks when the clock stalls for `forMs` at each `atMs`. */
  const ticksWith = async (stalls: readonly (readonly [atMs: number, forMs: number])[]): Promise<number[]> => {
    const clock = new ManualClock();
    const startMs = clock.monotonicMs();
    const times: number[] = [];
    const ticker = busyTicker(clock, () => times.push(clock.monotonicMs() - startMs));
    for (const [atMs, forMs] of stalls) {
      await clock.advance(atMs - (clock.monotonicMs() - startMs));
      clock.stall(forMs);
    }
    await clock.advance(400);
    ticker.stop();
    return times;
  };
  const worst = await ticksWith([[99, 2 * tickMs]]);
  assertEquals(
    worst.filter((time) => time >= 149 && time <= 150).length,
    tickSlack,
    "three ticks within a millisecond",
  );
  for (let forMs = 0; forMs <= 120; forMs += 7) {
    for (let pauseMs = 1; pauseMs <= 60; pauseMs += 5) {
      const times = await ticksWith([[99, forMs], [99 + forMs + pauseMs, forMs]]);
      for (const [first, startMs] of times.entries()) {
        for (let count = tickSlack; first + count <= times.length; count++) {
          const tookMs = (times[first + count - 1] ?? NaN) - startMs;
          assert(tookMs >= (count - tickSlack) * tickMs, `${count} ticks in ${tookMs} ms, stalled for ${forMs} ms`);
        }
      }
    }
  }
});

Deno.test("stop() prevents further ticks, even in the middle of catching up", async () => {
  const clock = new ManualClock();
  let ticks = 0;
  const ticker = busyTicker(clock, () => {
    ticks += 1;
    ticker.stop();
  });
  clock.stall(60);
  await clock.advance(100);
  assertEquals([ticks, clock.pendingTimers], [1, 0]);
});

Deno.test("a ticker wakes the node only for the requested tick, and has counted every tick by then", async () => {
  const clock = new ManualClock();
  let ticks = 0;
  const wokenMs: number[] = [];
  const startMs = clock.monotonicMs();
  const ticker: Ticker = new Ticker(clock, tickMs, () => ticks += 1, () => {
    wokenMs.push(clock.monotonicMs() - startMs);
    ticker.catchUp();
    ticker.wakeIn(5);
  });
  ticker.start();
  await clock.advance(310);
  assertEquals([wokenMs, ticks], [[25, 150, 275], 11]);
  ticker.catchUp();
  assertEquals(ticks, 12, "ticks are counted whenever the node has work");
  ticker.wakeIn(1);
  await clock.advance(20);
  assertEquals([wokenMs.length, ticks], [4, 13]);
  await clock.advance(60);
  clock.stall(60_000);
  await clock.advance(0);
  assertEquals(ticks, 13 + 5 + 1, "after a one-minute stall, only the requested ticks and one more are counted");
});

Deno.test("a timer that fires slightly early counts its tick, and is not rescheduled for the same tick", () => {
  let nowMs = 1_000;
  let fire = (): void => {};
  let timers = 0;
  let ticks = 0;
  const clock: Clock = {
    monotonicMs: () => nowMs,
    wallMs: () => nowMs,
    after(delayMs, callback) {
      timers++;
      fire = () => {
        nowMs += delayMs - 0.1;
        callback();
      };
      return { cancel() {} };
    },
  };
  busyTicker(clock, () => ticks++);
  for (let time = 0; time < 40; time++) fire();
  assertEquals([ticks, timers], [40, 41]);
});
