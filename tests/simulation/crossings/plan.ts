/**
 * The features of one run of the crossings scenario. Each is drawn from its own random stream, so all combinations
 * occur, and a new feature leaves the others of a seed as they are.
 *
 * The features are: shards, non-voters, prefix tokens, idempotency keys, a full quota or full idempotency records, a
 * preferred leader, slow loading of snapshots, an unreachable controller, repeated recovery or adoption, and handles
 * that are closed or aborted at any moment. Shards move during outages and recoveries, unless the controller may fail.
 * No client uses HTTP.
 *
 * @module
 */
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { drawNonVoters } from "../non_voters/draw.ts";

export interface CrossingsPlan {
  readonly isSharded: boolean;
  /** The number of nodes in the cluster, or in the shard group, that suffers the faults. */
  readonly nodes: number;
  /** The number of further nodes, which join it as non-voters. */
  readonly nonVoters: number;
  /** Whether the application's clients have an access token with a prefix. */
  readonly hasTokens: boolean;
  readonly hasIdempotencyKeys: boolean;
  /** What runs out in some rounds: the quota, or the share of it that idempotency records may use. */
  readonly fills: "nothing" | "quota" | "records";
  readonly hasPreferredLeader: boolean;
  /** Whether a returning node may be slow to load the snapshot that it receives. */
  readonly hasSlowRestores: boolean;
  /** Whether the controller may be down, or unreachable for a returning node. Has no effect without shards. */
  readonly losesController: boolean;
  /** Whether the nodes may be lost, and copies of their directories be recovered or adopted. */
  readonly hasDisasters: boolean;
  /** Whether watches, locks and other handles are closed or aborted at random moments. */
  readonly closesHandles: boolean;
  /** The number of keys that have a watch of their own. Many watches share a poll, and a few do not. */
  readonly watchedKeys: number;
}

/** Draws a plan. */
export function drawCrossings(random: SeededRandom, hasNonVoters: boolean): CrossingsPlan {
  const has = (feature: string): boolean => random.stream(feature).chance(0.5);
  return {
    isSharded: has("shards"),
    nodes: random.stream("nodes").pick([1, 3, 3, 3]),
    nonVoters: drawNonVoters(random, hasNonVoters, 0.5),
    hasTokens: has("tokens"),
    hasIdempotencyKeys: has("idempotency keys"),
    fills: random.stream("fills").pick(["nothing", "nothing", "quota", "records"] as const),
    hasPreferredLeader: has("preferred leader"),
    hasSlowRestores: has("slow restores"),
    losesController: has("controller"),
    hasDisasters: has("disasters"),
    closesHandles: has("handles"),
    watchedKeys: random.stream("watches").pick([2, 12]),
  };
}
