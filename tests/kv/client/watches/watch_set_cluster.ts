/**
 * The cluster and clients of the tests of watch sets.
 *
 * @module
 */
import type { Clerk } from "../../../../kv/client/clerk.ts";
import type { Watch } from "../../../../kv/client/watches/watch.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { nodeKey } from "../../../support/node_key.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { setThresholds } from "../../../support/thresholds.ts";

/** Runs a test with three nodes, in which even a single watch uses a set. */
export function test(
  name: string,
  run: (cluster: KvCluster, simulation: Simulation) => Promise<void>,
  thresholds = {},
): void {
  Deno.test(`watch set: ${name}`, async () => {
    using _thresholds = setThresholds({ "kvWatchSet.ownPolls": 0, ...thresholds });
    using simulation = new Simulation({ seed: 1, cost: { unitMs: 0.001, maxTurnUnits: 50_000 } });
    const cluster = new KvCluster(simulation, { nodeKey });
    await simulation.run(async () => {
      await cluster.startAll();
      await cluster.client().put("started", "");
      await run(cluster, simulation);
    }, { timeoutMs: 120_000 });
  });
}

/** Returns a client that connects to n1 first. */
export function watcherOf(cluster: KvCluster, token?: string): Clerk {
  return cluster.client("watcher", { random: { next: () => 0 }, token });
}

export async function started(clerk: Clerk, keys: readonly string[]): Promise<Watch[]> {
  const watches = keys.map((key) => clerk.watch({ key }));
  await Promise.all(watches.map(({ started }) => started));
  return watches;
}

/** Returns the next event's value, or the code of the error. */
export function nextValue(watch: Watch): Promise<unknown> {
  return watch.next().then(({ value }) => value?.kind === "put" && value.value, (error) => error.code);
}

export const keysOf = (count: number): string[] => Array.from({ length: count }, (_, at) => `k${at}`);
export const heldAt = (cluster: KvCluster): unknown => cluster.server("n1").service.status().figures.watches;
