/**
 * The cluster and clients of the tests of watch sets.
 *
 * @module
 */
import type { Clerk } from "../../../../kv/client/clerk.ts";
import type { Watch } from "../../../../kv/client/watches/watch.ts";
import { nodeKey } from "../../../support/node_key.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import type { KvCluster } from "../../../support/simulated_cluster.ts";

/** Runs a test with three nodes, in which even a single watch uses a set. */
export const test = simulatedTests({
  topic: "watch set",
  nodeKey,
  thresholds: { "kvWatchSet.ownPolls": 0 },
  cost: { unitMs: 0.001, maxTurnUnits: 50_000 },
  limitMs: 120_000,
  prepare: (cluster) => cluster.client().put("started", ""),
});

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
