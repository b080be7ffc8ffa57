/**
 * Runs tests against a simulated sharded store, in virtual time.
 *
 * @module
 */
import type { ShardChange } from "../../../kv/shards/config.ts";
import type { NetworkProfile, Simulation } from "../../../raft/testing/mod.ts";
import { ShardedWorld, type ShardedWorldOptions } from "../../support/sharded_world.ts";
import { simulate, started } from "../../support/simulate.ts";

/** Starts all servers, and runs a test. */
export function inWorld(
  options: ShardedWorldOptions,
  test: (world: ShardedWorld, simulation: Simulation) => Promise<void>,
  network: Partial<NetworkProfile> = {},
): Promise<void> {
  const start = (simulation: Simulation) => started(ShardedWorld)(simulation, options);
  return simulate({ start, network, limitMs: 300_000 }, test);
}

/** Returns the number of the configuration that a change has created. */
export function numberOf(change: ShardChange): number {
  if (change.kind !== "changed") throw new Error(`not changed: ${change.kind}`);
  return change.configuration.number;
}
