/**
 * Crash tests in which all nodes of a cluster lose power simultaneously. The power fails just before or just after an
 * operation on any of their disks. Depending on the crash policy, the disks keep all unsynced writes, none of them, a
 * prefix, or a random subset. A client appends throughout, and no acknowledged append may be lost.
 *
 * @module
 */
import type { CrashPolicy } from "../../../../raft/testing/mod.ts";
import { MembersWorld } from "../world.ts";

const policies: readonly CrashPolicy[] = ["none", "all", "prefix", "random"];

/** The outcome of the crashes. */
export interface ClusterCrashTally {
  /** How often all nodes lost power simultaneously. */
  readonly crashes: number;
  /** Number of acknowledged appends. */
  readonly appends: number;
  /**
   * What was lost, or why the cluster did not recover. Only the first failing crash is reported, because later crashes
   * start from the state that it left behind.
   */
  readonly violations: readonly string[];
}

/** Cuts the power of all nodes after `operations` phases of disk operations, counted across all nodes. */
function cutPowerAfter(world: MembersWorld, operations: number, policy: CrashPolicy): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const disks = world.names.map((id) => world.simulation.process(id).disk);
  // Each operation has two phases: before it starts, and after it has completed but before its caller is notified.
  let left = operations;
  for (const disk of disks) {
    disk.observer = () => {
      if (left-- !== 0) return;
      for (const id of world.names) world.kill(id, "power", policy);
      resolve();
    };
  }
  return promise.finally(() => {
    for (const disk of disks) disk.observer = null;
  });
}

/**
 * Cuts the power of all nodes `count` times. Each time, the nodes run a little longer before the cut. The first cut
 * comes after `from` phases of disk operations, the second after `from + step` phases, and so on, wrapping around at
 * `period`.
 */
export async function runClusterCrashes(
  count: number,
  { seed = 1, from = 1, step = 1, period = 200 }: {
    readonly seed?: number;
    readonly from?: number;
    readonly step?: number;
    readonly period?: number;
  } = {},
): Promise<ClusterCrashTally> {
  const world = new MembersWorld(seed);
  let crashes = 0;
  let appends = 0;
  let expected = "";
  const violations: string[] = [];
  const runUntilCrash = async (operations: number, policy: CrashPolicy): Promise<void> => {
    const crashed = cutPowerAfter(world, operations, policy);
    let isDone = false;
    const client = (async () => {
      await using clerk = world.clerk();
      while (!isDone) {
        await clerk.append("log", `${appends} `);
        expected += `${appends++} `;
        // Without requests, the disk would never reach the operation at which the power fails.
        await world.simulation.sleep(1);
      }
    })();
    void world.startAll();
    await crashed;
    crashes++;
    // Also kill the nodes that were about to start when the power failed.
    for (const id of world.names) world.kill(id, "power", policy);
    await world.startAll();
    isDone = true;
    await client;
  };
  await world.simulation.run(async () => {
    await world.bootstrap();
    for (const id of world.names) world.kill(id);
    for (let at = 0; at < count; at++) {
      const operations = from + (at * step) % period;
      const policy = policies[at % policies.length] ?? "random";
      await runUntilCrash(operations, policy);
      await using clerk = world.clerk();
      const found = String(await clerk.get("log"));
      const what = `crash ${at}, after ${operations} operations, with crash policy "${policy}"`;
      if (found !== expected) violations.push(`${what}: found "${found}", expected "${expected}"`);
      const damaged = world.reports.find((line) => line.includes("is damaged at offset"));
      if (damaged !== undefined) violations.push(`${what}: ${damaged}`);
      for (const [id, { message }] of world.refusals) violations.push(`${what}: ${id} was refused: ${message}`);
      if (violations.length > 0) return;
      for (const id of world.names) world.kill(id, "power", policy);
    }
  }, { timeoutMs: 24 * 3_600_000 }).catch((error) => {
    violations.push(`crash ${crashes} of seed ${seed}: ${error instanceof Error ? error.message : error}`);
  });
  return { crashes, appends, violations };
}
