/** A small swarm of sharded stores, to be run on every change. `deno task sim --shards` runs a large swarm. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import { runShardSeed } from "./run_shard_seed.ts";
import { isShardScenario, type ShardFocus, shardFocusNames, type ShardScenario } from "./shard_focuses.ts";
import { comeToRest, maxStepMs } from "./shard_healing.ts";
import { shardCounted } from "./shard_nemesis.ts";
import { drawShardPlan } from "./shard_plan.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";

/** Duration of the fault phase in these runs, in milliseconds of virtual time. */
const chaosMs = 12_000;

Deno.test("a small swarm of sharded stores finds no violation, while shards move and servers die", async () => {
  const counts = new Map<string, number>();
  // The last three seeds add a lost disk and several operator mistakes.
  for (const seed of [1, 2, 3, 4, 5, 6, 7, 8, 10, 14, 19]) {
    const report = await runShardSeed(seed, { chaosMs });
    assertEquals(report.violation, null, `replay: deno task sim --shards --seed ${seed} --trace --chaos ${chaosMs}`);
    assert(report.answered > 0);
    for (const [name, count] of Object.entries(report.counts)) counts.set(name, (counts.get(name) ?? 0) + count);
  }
  assertEquals([...counts.keys()].sort(), [...shardCounted.faults, ...shardCounted.rare].sort());
  for (const [name, count] of counts) assert(count > 0 || name === "blackouts", `never happened: ${name}`);
});

Deno.test("a focused run of a sharded store injects the faults of its focus, and passes", async () => {
  const expected: Readonly<Record<Exclude<ShardFocus, ShardScenario>, string>> = {
    moves: "changes of the configuration",
    losses: "lost groups",
    restores: "restored controllers",
  };
  for (const focus of shardFocusNames) {
    const { violation, counts } = await runShardSeed(1, { focus });
    assertEquals(violation, null, `replay: deno task sim --shards --seed 1 --trace --focus ${focus}`);
    if (!isShardScenario(focus)) assert((counts[expected[focus]] ?? 0) > 0, `never happened: ${expected[focus]}`);
  }
});

Deno.test("a sharded store: the same seed gives the same run, with and without a readable trace", async () => {
  const first = await runShardSeed(3, { chaosMs: 5_000 });
  const second = await runShardSeed(3, { chaosMs: 5_000, record: true });
  assertEquals(second.traceHash, first.traceHash);
  assert(second.trace.length > 0);
});

Deno.test("a sharded store may take long to settle, but must keep making progress", async () => {
  using simulation = new Simulation({ seed: 1 });
  const plan = { ...drawShardPlan(simulation.random.stream("plan"), 0), groups: [1, 2], servers: 1, shardCount: 1 };
  const world = new ShardedWorld(simulation, { ...plan, chunkBytes: 64, maxRaftState: 100_000 });
  await simulation.run(async () => {
    world.startAll();
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerk = world.clerk();
    await clerk.put("key", "x".repeat(50_000));
    // Reassign the shard faster than it can move.
    for (let turn = 0; turn < 12; turn++) await controller.move(0, 1 + turn % 2);
    const number = (await controller.query())?.number ?? 0;
    const startedMs = simulation.nowMs;
    await comeToRest({ simulation, world }, number);
    assert(simulation.nowMs > startedMs + maxStepMs, `${simulation.nowMs - startedMs} ms`);
    world.kill("g2-1");
    await controller.move(0, 1);
    const error = await assertRejects(() => comeToRest({ simulation, world }, number + 1), Violation);
    assertEquals(error.check, "liveness");
  });
});
