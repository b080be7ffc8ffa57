/**
 * Focused runs of the sharded swarm (`deno task sim --shards --focus NAME`). A focus overrides part of a drawn plan, so
 * that a rare coincidence occurs in almost every seed. Seeds without `--focus` never draw a focus.
 *
 * @module
 */
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { drawShardPlan, type ShardPlan } from "./shard_plan.ts";

/** The scenarios that each seed runs after its main run; see `run_shard_seed.ts`. */
export const shardScenarioNames = [
  "transfers",
  "queues",
  "stops",
  "collections",
  "live",
  "order",
  "generations",
  "suspends",
  "crossings",
] as const;

/** A scenario of the sharded swarm. */
export type ShardScenario = typeof shardScenarioNames[number];

/** The values of `--focus` for the sharded swarm. */
export const shardFocusNames = ["moves", "losses", "restores", ...shardScenarioNames] as const;

/** A focus of the sharded swarm. */
export type ShardFocus = typeof shardFocusNames[number];

type PlannedFocus = Exclude<ShardFocus, ShardScenario>;

/** Whether `name` is a scenario of the sharded swarm. */
export function isShardScenario(name: string | undefined): name is ShardScenario {
  return shardScenarioNames.some((one) => one === name);
}

/** Whether `name` is a focus of the sharded swarm. */
export function isShardFocus(name: string): name is ShardFocus {
  return shardFocusNames.some((one) => one === name);
}

/** Duration of a focused run's fault phase, relative to that of an unfocused run. */
const focusedTime = 1 / 10;

/** Turns off everything that a focus does not ask for. */
const calm: Partial<ShardPlan> = {
  servers: 3,
  clumsiness: 0,
  kills: 0,
  partitions: 0,
  pauses: 0,
  blackouts: 0,
  rifts: 0,
  weather: [],
  losesController: false,
  outlivesDeadGroup: false,
  forgetsGroup: false,
  givesUpNewOwner: false,
  replacesStores: false,
};

const focuses: Readonly<Record<PlannedFocus, Partial<ShardPlan>>> = {
  // A write is proposed after the configuration that takes its shard away, but before that configuration is applied.
  // And a watch waits at a server that neither sends the moving shard nor takes a snapshot. Either would answer the
  // watch with a progress report, even if the move itself did not.
  moves: {
    groups: [1, 2],
    shardCount: 2,
    maxRaftState: 100_000,
    chunkBytes: 100_000,
    paddingBytes: 0,
    clients: 5,
    readers: 0,
    thinkMs: 5,
    changeMs: 150,
    waitsAtFollowers: true,
  },

  // Groups are given up while former owners still keep copies for them. Some of those copies are obsolete. Others are
  // the only data left, and take many chunks to reach the group that takes over.
  losses: {
    groups: [1, 2, 3],
    shardCount: 8,
    maxRaftState: 20_000,
    chunkBytes: 200,
    paddingBytes: 0,
    clients: 3,
    readers: 0,
    keys: 9,
    thinkMs: 100,
    changeMs: 500,
    clumsiness: 0.5,
    losesOwner: true,
    givesUpNewOwner: true,
  },

  // The controller is restored from an older backup, and an operator requests a change before the groups have reported
  // the configurations that the backup lacks.
  restores: {
    groups: [1, 2, 3],
    shardCount: 3,
    chunkBytes: 100_000,
    clients: 2,
    readers: 0,
    thinkMs: 100,
    changeMs: 300,
    losesController: true,
    restoresUnseen: true,
  },
};

/** Draws a plan with a focus. `chaosMs` is the mean duration of an unfocused run's fault phase. */
export function drawFocusedShardPlan(random: SeededRandom, chaosMs: number, focus: PlannedFocus): ShardPlan {
  return { ...drawShardPlan(random, chaosMs * focusedTime), ...calm, ...focuses[focus] };
}
