/**
 * End-to-end tests of the production server in the simulator. They check that a simulated cluster is correct,
 * deterministic and fast.
 *
 * @module
 */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { runCluster } from "./cluster_scenario.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import process from "node:process";

Deno.test("a cluster neither loses nor duplicates a write under leader kills, partitions and an unreliable network", async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const { values, expected, simulation } = await runCluster(seed);
    for (const value of values) assertEquals(value, expected, `seed ${seed}`);
    const { counters } = simulation.network;
    assert(
      counters.dropped > 0 && counters.delayed > 0 && counters.blocked > 0,
      `seed ${seed}: the faults did not happen`,
    );
  }
});

Deno.test("the same seed gives the same trace with or without recording, and another seed gives a different trace", async () => {
  const first = await runCluster(11);
  const second = await runCluster(11, { record: true });
  assertEquals(second.hash, first.hash);
  assertEquals(second.simulation.nowMs, first.simulation.nowMs);
  assert(second.simulation.trace.lines.length > 1_000);
  assertNotEquals((await runCluster(12)).hash, first.hash);
});

Deno.test("the same seed gives the same trace in another process", async () => {
  const { hash } = await runCluster(13);
  const script = new URL("./cluster_scenario.ts", import.meta.url);
  const output = await new Deno.Command(Deno.execPath(), { args: ["run", "--no-lock", script.href, "13"] }).output();
  assertEquals(new TextDecoder().decode(output.stdout).trim(), hash, new TextDecoder().decode(output.stderr));
});

Deno.test("five idle nodes need little processor time for a simulated minute", async () => {
  const simulation = new Simulation({ seed: 1 });
  const cluster = new KvCluster(simulation, { size: 5, maxRaftState: 20_000 });
  await simulation.run(() => cluster.startAll());
  await simulation.runUntil(() => cluster.leader() !== null, 10_000);
  const before = process.threadCpuUsage();
  await simulation.runFor(60_000);
  const ratio = 60_000 / (process.threadCpuUsage(before).user / 1000);
  // The ratio exceeds 500. The asserted bound is much lower, to allow for a slow processor.
  assert(ratio > 20, `only ${ratio.toFixed(0)} times real time`);
  assert(cluster.leader() !== null);
});
