/**
 * The cost model: work takes virtual time, and a turn has a budget.
 */
import { assertEquals, assertRejects } from "@std/assert";
import { sleep } from "../../../raft/common/ports/clock.ts";
import { countWork } from "../../../raft/common/hooks/work.ts";
import { Simulation, TurnBudgetError } from "../../../raft/testing/mod.ts";

const cost = { unitMs: 1, maxTurnUnits: 100 };

Deno.test("work delays the later events of its process in order, and no other process", async () => {
  using simulation = new Simulation({ seed: 1, cost });
  const [busy, idle] = [simulation.process("busy").start().clock, simulation.process("idle").start().clock];
  const ran: string[] = [];
  const note = (name: string) => (): unknown => ran.push(`${name} at ${simulation.nowMs}`);
  busy.after(10, () => queueMicrotask(() => countWork(49)));
  busy.after(20, note("first"));
  busy.after(30, note("second"));
  idle.after(25, note("other"));
  await simulation.runFor(100);
  assertEquals(ran, ["other at 25", "first at 60", "second at 61"]);
  assertEquals(simulation.process("busy").workUnits, 52);
});

Deno.test("a process's clock advances during its turn, so a time slice ends and its timers start late", async () => {
  using simulation = new Simulation({ seed: 1, cost });
  const { clock } = simulation.process("p").start();
  await simulation.run(async () => {
    await sleep(clock, 10);
    for (const endMs = clock.monotonicMs() + 5; clock.monotonicMs() < endMs;) countWork();
    await sleep(clock, 20);
    assertEquals(simulation.nowMs, 10 + 1 + 5 + 20);
  });
});

Deno.test("a turn above the budget fails the run, and the same work in slices does not", async () => {
  using simulation = new Simulation({ seed: 1, cost });
  const { clock } = simulation.process("p").start();
  const work = async (slices: number): Promise<void> => {
    for (let slice = 0; slice < slices; slice++) {
      await sleep(clock, 0);
      countWork(150 / slices);
    }
  };
  await simulation.run(() => work(2));
  await assertRejects(() => simulation.run(() => work(1)), TurnBudgetError, "p#1 did 151 units of work in one turn");
});

Deno.test("work is free without a cost model", async () => {
  using simulation = new Simulation({ seed: 1 });
  const { clock } = simulation.process("p").start();
  clock.after(10, () => countWork(1e9));
  await simulation.run(() => sleep(clock, 20));
  assertEquals([simulation.nowMs, clock.monotonicMs()], [20, 20]);
});
