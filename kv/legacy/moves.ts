/**
 * How the groups of earlier cluster versions moved their shards.
 *
 * @module
 */
import type { KvMachineOptions } from "../machine/machine.ts";
import type { ShardConfiguration } from "../shards/config.ts";
import type { CopyChunk } from "../shards/commands.ts";
import type { ChunkOutcome, GainingShard } from "../shards/machine/gaining_shard.ts";
import type { HostedShard } from "../shards/machine/hosted_shard.ts";
import { Moves, type MovingGroup } from "../shards/machine/moves.ts";
import type { GroupState } from "../shards/machine/state.ts";
import { keepVersions } from "./key_versions.ts";
import { convertTo, startUnder } from "./stores.ts";
import { rulesOf, type VersionRules } from "./versions.ts";
import { shardScale } from "../../raft/rsm/service/sequence.ts";

/** 2020-01-01T00:00:00Z. */
const epochMs = 1_577_836_800_000;
/** About 70 years. */
const periodMs = 2 ** 41;

/** Returns the steps of moves under these rules. */
export function movesUnder(
  rules: VersionRules,
  group: MovingGroup,
  state: GroupState,
  options: KvMachineOptions,
): Moves {
  return rules === rulesOf() ? new Moves(group, state, options) : new LegacyMoves(rules, group, state, options);
}

/** Gives a group that has applied nothing the form in which it started under these rules. */
export function startGroupUnder(rules: VersionRules, state: GroupState): void {
  state.countsMemory = rules.isCompact;
  state.keepsVersions = rules.keepsVersions;
}

/** Like `convertTo`. Only served shards are converted, because copies must never change. */
export function convertGroupTo(rules: VersionRules, state: GroupState): boolean {
  state.countsMemory ||= rules.isCompact;
  state.keepsVersions ||= rules.keepsVersions;
  return [...state.serving.values()].filter(({ store }) => convertTo(rules, store.state.store)).length > 0;
}

/** Runs the command "versions". */
export function keepGroupVersions(state: GroupState, above: number): void {
  state.keepsVersions = true;
  for (const { store } of state.serving.values()) keepVersions(store.state.store, above);
}

/** Returns the sequence number at which a new shard started before cluster version 13. */
export function firstShardSequenceBefore13(shardCount: number, clusterTimeMs: number): number {
  const numbersPerMs = Math.max(1, Math.min(16, Math.floor(4096 / shardCount)));
  return numbersPerMs * (Math.floor(Math.max(0, clusterTimeMs - epochMs)) % periodMs);
}

class LegacyMoves extends Moves {
  readonly #rules: VersionRules;

  constructor(rules: VersionRules, group: MovingGroup, state: GroupState, options: KvMachineOptions) {
    super(group, state, options);
    this.#rules = rules;
  }

  override get arrivingBytes(): number {
    return this.state.countsMemory ? super.arrivingBytes : 0;
  }

  override stepTime(fromMs: number, toMs: number): void {
    if (this.#rules.stepsShardTime) super.stepTime(fromMs, toMs);
  }

  override resumeShardsAhead(clusterTimeMs: number): void {
    if (this.#rules.hasShardTime) super.resumeShardsAhead(clusterTimeMs);
  }

  override recovered(clusterTimeMs: number, recoveredAtMs: number): void {
    // So the numbers that a leaving shard issued in the lost entries were not skipped.
    if (!this.#rules.repairsMoves) this.freezeReassigned();
    super.recovered(clusterTimeMs, recoveredAtMs);
  }

  protected override recoverUnownedCopies(clusterTimeMs: number, recoveredAtMs: number): void {
    if (this.#rules.resumesByClock) super.recoverUnownedCopies(clusterTimeMs, recoveredAtMs);
  }

  protected override register(number: number): void {
    if (this.#rules.repairsMoves) super.register(number);
  }

  /** Members of early 0.1 did not record these owners. Monotonic key versions show that none of them is left. */
  protected override nameNextOwners(frozenAt: number, next: ShardConfiguration): void {
    if (this.state.keepsVersions) super.nameNextOwners(frozenAt, next);
  }

  protected override newShard(): HostedShard {
    const hosted = super.newShard();
    startUnder(this.#rules, hosted.store.state.store, this.options.cluster);
    return hosted;
  }

  protected override firstSequence(shardCount: number, clusterTimeMs: number): number {
    if (this.#rules.startsShardsByScale) return super.firstSequence(shardCount, clusterTimeMs);
    return firstShardSequenceBefore13(shardCount, clusterTimeMs);
  }

  protected override mark({ store }: HostedShard): void {
    store.placement.isMarked = this.#rules.hasShardTime;
  }

  protected override take(incoming: GainingShard, chunk: CopyChunk): ChunkOutcome {
    const outcome = incoming.take(chunk, this.#rules.version);
    if (outcome.kind === "complete" && !this.#rules.hasLockQueues) outcome.hosted.store.state.locks.forgetQueues();
    return outcome;
  }

  /** The group ignores the copy's own setting for key versions, because older members could not read it. */
  protected override convert(hosted: HostedShard): void {
    const { store } = hosted.store.state;
    convertTo(this.#rules, store);
    if (this.state.keepsVersions) keepVersions(store, 0);
    else store.keepsVersions = false;
  }

  protected override resume(hosted: HostedShard, isRestored: boolean, clusterTimeMs: number): void {
    if (this.#rules.hasShardTime) super.resume(hosted, isRestored, clusterTimeMs);
  }

  protected override skipLostNumbers(hosted: HostedShard, clusterTimeMs: number, nowMs?: number): void {
    if (this.#rules.resumesByClock) return super.skipLostNumbers(hosted, clusterTimeMs, nowMs);
    // Two recoveries of one state could thus issue the same numbers.
    hosted.resumeAt(shardScale.numbersPerMs * Math.max(hosted.clusterTimeMs, clusterTimeMs));
  }
}
