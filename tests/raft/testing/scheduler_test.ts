/**
 * Virtual time: event order, draining of microtasks, stop conditions and failures.
 *
 * @module
 */
import { assert, assertEquals, assertRejects, assertThrows } from "@std/assert";
import { Scheduler, SchedulerError, SeededRandom, Simulation, SimulationError } from "../../../raft/testing/mod.ts";
import { EventQueue } from "../../../raft/testing/scheduler.ts";
import { slow } from "../../support/slow.ts";

const never = (): boolean => false;

Deno.test("events run in time order, and in scheduling order at equal times", async () => {
  const scheduler = new Scheduler();
  const order: string[] = [];
  scheduler.after(5, () => order.push("c"));
  scheduler.after(1, () => {
    order.push("a");
    scheduler.after(4, () => order.push("e"));
    scheduler.after(0, () => order.push("b"));
  });
  scheduler.after(5, () => order.push("d"));
  assertEquals(await scheduler.run(never, Infinity), "idle");
  assertEquals(order.join(""), "abcde");
  assertEquals(scheduler.nowMs, 5);
});

Deno.test("the event heap behaves like a sorted list, even with cancellations and compactions", () => {
  const random = new SeededRandom("heap");
  const queue = new EventQueue();
  const waiting = new Map<number, { cancel(): void; timeMs: number; sequence: number }>();
  for (let round = 0; round < 20_000; round++) {
    const draw = random.integer(10);
    if (draw < 5) {
      const event = queue.push(random.integer(50), () => {});
      waiting.set(event.sequence, event);
    } else if (draw < 9) {
      const victims = [...waiting.keys()].slice(0, 5);
      if (victims.length === 0) continue;
      const victim = random.pick(victims);
      waiting.get(victim)?.cancel();
      waiting.delete(victim);
    } else {
      const event = queue.pop();
      const first = [...waiting.values()].reduce<{ timeMs: number; sequence: number } | undefined>(
        (earliest, other) =>
          earliest === undefined || other.timeMs < earliest.timeMs ||
            (other.timeMs === earliest.timeMs && other.sequence < earliest.sequence)
            ? other
            : earliest,
        undefined,
      );
      assertEquals(event?.sequence, first?.sequence);
      if (event !== undefined) waiting.delete(event.sequence);
    }
    assertEquals(queue.size, waiting.size);
  }
});

Deno.test("cancelling many events removes them from the queue, and the remaining events keep their order", () => {
  const queue = new EventQueue();
  const events = Array.from({ length: 3_000 }, (_, index) => queue.push((index * 7919) % 1_000, () => {}));
  events.forEach((event, index) => index % 3 !== 0 && event.cancel());
  assertEquals(queue.size, 1_000);
  const timesMs: number[] = [];
  for (let event = queue.pop(); event !== undefined; event = queue.pop()) timesMs.push(event.timeMs);
  const expectedMs = events.filter((_, index) => index % 3 === 0).map(({ timeMs }) => timeMs);
  assertEquals(timesMs, expectedMs.sort((left, right) => left - right));
});

Deno.test("all microtasks of an event run before the next event, at the same virtual time", async () => {
  const scheduler = new Scheduler();
  const order: string[] = [];
  scheduler.after(1, async () => {
    for (let hop = 0; hop < 100; hop++) await null;
    order.push(`hops done at ${scheduler.nowMs}`);
  });
  scheduler.after(1.5, () => order.push("next"));
  await scheduler.run(never, Infinity);
  assertEquals(order, ["hops done at 1", "next"]);
});

Deno.test("a run stops when its condition holds, or else advances time to its time limit and stops there", async () => {
  const scheduler = new Scheduler();
  let count = 0;
  const again = (): void => {
    count++;
    scheduler.after(10, again);
  };
  scheduler.after(10, again);
  assertEquals(await scheduler.run(never, 35), "timeLimit");
  assertEquals([count, scheduler.nowMs], [3, 35]);
  assertEquals(await scheduler.run(() => count === 5, Infinity), "stopped");
  assertEquals([count, scheduler.nowMs], [5, 50]);
});

Deno.test("cancelled events do not run; cancelling twice or late is harmless", async () => {
  const scheduler = new Scheduler();
  let ran = 0;
  const first = scheduler.after(1, () => ran++);
  const second = scheduler.after(1, () => ran++);
  second.cancel();
  second.cancel();
  await scheduler.run(never, Infinity);
  first.cancel();
  assertEquals([ran, scheduler.pendingEvents], [1, 0]);
});

Deno.test("an exception in an event or microtask, or an unhandled rejection, fails the run", async () => {
  using simulation = new Simulation({ seed: 1 });
  simulation.scheduler.after(1, () => {
    throw new Error("thrown in an event");
  });
  await assertRejects(() => simulation.runFor(10), Error, "thrown in an event");
  simulation.scheduler.after(1, () => {
    Promise.reject(new Error("never handled"));
  });
  await assertRejects(() => simulation.runFor(10), Error, "never handled");
  simulation.scheduler.after(1, () =>
    queueMicrotask(() => {
      throw new Error("thrown in a microtask");
    }));
  await assertRejects(() => simulation.runFor(10), Error, "thrown in a microtask");
  await simulation.runFor(10);
});

slow.test("a nested run and an endless loop that does not advance time are reported", async () => {
  const scheduler = new Scheduler();
  const run = scheduler.run(never, 10);
  assertThrows(() => scheduler.run(never, 10), SchedulerError, "already running");
  await run;
  const loop = (): void => {
    scheduler.after(0, loop);
  };
  loop();
  await assertRejects(() => scheduler.run(never, Infinity), SchedulerError, "endless loop");
});

Deno.test("a run that cannot finish fails with an error that gives the reason and the seed", async () => {
  using simulation = new Simulation({ seed: 4711 });
  await assertRejects(() => simulation.run(() => new Promise(() => {})), SimulationError, "no event is left");
  const error = await assertRejects(
    () => simulation.run(() => simulation.sleep(100), { timeoutMs: 50 }),
    SimulationError,
  );
  assert(error.message.includes("50 ms of virtual time have passed") && error.message.includes("Seed 4711"));
  await assertRejects(() => simulation.runUntil(never, 20, "the impossible"), SimulationError, "the impossible");
});

Deno.test("real clocks, timers and randomness throw while a simulation runs, and work again afterwards", async () => {
  using simulation = new Simulation({ seed: 1 });
  const uses: (() => unknown)[] = [
    () => setTimeout(() => {}, 0),
    () => Date.now(),
    () => new Date(),
    () => performance.now(),
    () => Math.random(),
    () => crypto.randomUUID(),
    () => AbortSignal.timeout(1),
  ];
  for (const use of uses) {
    await assertRejects(() => simulation.run(() => Promise.resolve(use())), Error, "in a simulation: use");
  }
  const text = await simulation.run(() => Promise.resolve(new Date(0).toISOString()));
  assertEquals(text, "1970-01-01T00:00:00.000Z");
  assert(
    new Date().getTime() > 0 && Date.now() > 0 && performance.now() > 0 && Math.random() >= 0 &&
      crypto.randomUUID().length === 36,
  );
  clearTimeout(setTimeout(() => {}, 0));
});

Deno.test("random streams are determined by their name, differ between names, and are roughly uniform", () => {
  const random = new SeededRandom(7);
  const first = random.stream("a");
  random.uint32();
  assertEquals(first.uint32(), random.stream("a").uint32());
  assert(random.stream("a").uint32() !== random.stream("b").uint32());
  assert(new SeededRandom(1).uint32() !== new SeededRandom(2).uint32());
  const counts = new Array<number>(10).fill(0);
  for (let draw = 0; draw < 100_000; draw++) {
    const at = random.integer(10);
    counts[at] = (counts[at] ?? 0) + 1;
  }
  for (const count of counts) assert(count > 9_500 && count < 10_500, `uneven: ${counts}`);
  assertEquals(random.shuffle([1, 2, 3, 4, 5]).sort(), [1, 2, 3, 4, 5]);
  assertThrows(() => random.pick([]), RangeError);
});
