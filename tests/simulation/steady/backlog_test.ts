import { assertRejects } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import { drains } from "./backlog.ts";

/** Checks a backlog whose size is a function of the time. */
async function check(sizeAt: (nowMs: number) => number): Promise<void> {
  using simulation = new Simulation({ seed: 1 });
  const size = (): number => sizeAt(simulation.nowMs);
  await simulation.run(() => drains(simulation, { name: "jobs", size, tolerated: 10, withinMs: 5_000 }));
}

Deno.test("a backlog must shrink in time, and stay small", async () => {
  await check((nowMs) => 5_000 - nowMs);
  await assertRejects(() => check((nowMs) => 6_000 - nowMs), Violation, "jobs: 6000 at first, and 900 after 5100 ms");
  await assertRejects(() => check((nowMs) => nowMs % 700), Violation, "jobs");
});
