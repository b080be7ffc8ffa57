/**
 * A shard group as a replicated state machine: its configuration, the shards that it serves, and those that it gains or has
 * lost.
 *
 * Every change of a shard is a command in the group's log, so all replicas agree on the order of client commands and moves.
 * The state tells what the group must do next, and its leader does it (see `mover.ts`). So a new leader needs nothing from a
 * crashed one.
 *
 * ```text
 *            configure n: this group owns it,         last piece installed
 *            another group has its data
 *  absent ------------------------------> gaining ------------------------------> serving
 *     |                                                                             ^ |
 *     |  configure n: this group owns it, and has its data or there is none         | | configure n: another group owns it
 *     +-----------------------------------------------------------------------------+ v
 *                                           drop, when the new owner has it         lost (frozen at n)
 * ```
 *
 * A group knows its log and the configurations up to its own number. It does not know the progress of other groups, whether
 * a silent one is dead or partitioned, or whether there is a newer configuration. Data would be lost or forked if two groups
 * served a shard, if a group continued with an old copy, or if a copy was dropped too soon. So:
 * 1. A group takes the configurations one by one, without waiting. If one of them changes the owner of a shard that the
 *    group is still fetching, only that change waits until the shard is complete. So a dead group delays only the shards
 *    that it alone has.
 * 2. A command for a shard is executed only while the group serves the shard. The configuration that takes the shard away is
 *    in the same log, so no command is executed after it.
 * 3. A lost shard never changes. The group keeps the copy, identified by the number of the configuration that took the shard
 *    away, until the new owner confirms with that number that it has the shard in its replicated state. Each owner finds in
 *    the configurations which copy it must fetch, and accepts no other one: a shard may be lost, regained and lost again in
 *    between.
 * 4. A piece is accepted only if it belongs to the expected copy and starts where the last one ended.
 *
 * A configuration can give up a group that is lost. A copy that was to come from it is replaced by the copy that the lost
 * group got the shard from, if that still exists; otherwise the shard starts without data.
 * 5. A former owner that has this configuration sends and drops that copy only for groups that have it too. So the group
 *    that was given up can no longer fetch it, and the answer "gone" stays true.
 * 6. A group that was given up may come back before it learns of it. So a group executes no command and answers no read in a
 *    term until the leader has checked, in that term, that there is no newer configuration. A group needs the controller
 *    only after an election.
 *
 * **Numbers may be used twice.** Copies are named by the numbers of configurations. A controller that was restored from an older
 * backup asks the groups what it has missed (`shards/controller/state.ts`), but one that alone knows it may be cut off:
 *
 * | | the controller | group A | B and C |
 * |---|---|---|---|
 * | 1 | has configuration 8, which gives A a shard of B | takes it, and asks B for the copy "frozen at 8" | are at 7: "behind" |
 * | 2 | loses its disks, and is restored as of 7 | is cut off from it | say that they know 7 |
 * | 3 | goes on, as A is given up, or has joined only with 8; another configuration 8 gives C the shard | asks B again | B has a copy "frozen at 8", for C |
 *
 * So that no shard gets two owners:
 * 7. The log of the former owner says who is next, and nobody else gets the copy. While a shard has no owner, its copy waits for the
 *    next configuration.
 * 8. That log does not say who takes over from a lost group. So a group that has fetched the replacement of a lost copy asks the
 *    controller, before it serves the shard, whether they still have the same configuration.
 * 9. When its controller continues an older one, each group compares its configuration with the controller's. If that is another one,
 *    it serves nothing any more. The same if the controller is another store's (`store_identity.ts`).
 *
 * One case remains: if a group is given up although it is only partitioned and has a leader, it keeps serving the clients
 * that reach it until it learns of it.
 *
 * @module
 */
import type { Outcome } from "../../state/store.ts";
import type { KvAnswer } from "../../operations/answers.ts";
import { type KvQuery } from "../../operations/queries.ts";
import type { KvMachineOptions } from "../../machine/machine.ts";
import {
  type CopyChunk,
  type CopyName,
  type CopySource,
  type GroupCommand,
  groupCommandCodec,
  isReplacement,
} from "../commands.ts";
import { groupSlices, GroupSnapshotReader } from "./snapshot.ts";
import { copyAfter, type GroupId, isGivenUp, lastGivenUpAt, noGroup, type ShardConfiguration } from "../config.ts";
import {
  copyKey,
  emptyGroupState,
  GainingShard,
  type GroupState,
  HostedShard,
  type LostShard,
  type OwnerChange,
} from "./state.ts";
import type { CopyFailure } from "../protocol.ts";
import { firstShardSequence } from "../store_identity.ts";
import { finishMix, mixWord } from "../../../raft/encoding/checksums.ts";
import {
  type ApplyContext,
  type SnapshotSource,
  sourceOf,
  type StateMachine,
} from "../../../raft/node/state_machine.ts";
import { defineThresholds } from "../../../raft/ports/thresholds.ts";
import type { SessionResult } from "../../../raft/service/protocol.ts";
import type { Refusal } from "../../../raft/service/replies.ts";

/** The command was not executed: the group does not serve the shard, as of this configuration. */
export type Elsewhere = Extract<Refusal, { readonly kind: "elsewhere" }>;

/** The result of a group's command. */
export type GroupResult =
  | SessionResult<Outcome>
  | Elsewhere
  /** The step is done, now or before. */
  | { readonly kind: "accepted" }
  /** The step does not fit the group's state, and has changed nothing. */
  | { readonly kind: "refused"; readonly reason: GroupRefusal };

/** The reasons why a step does not fit. Digests contain their positions: append only. */
const refusals = [
  /** The configuration is not the next one. */
  "notNext",
  /** The configuration is another store's. */
  "otherStore",
  /** The group does not fetch this shard, or expects another copy or another piece. */
  "notExpected",
  /** The bytes are not a valid shard. */
  "damaged",
  /** The group does not have that configuration yet. */
  "behind",
  /** The copy was meant for a group that was given up. */
  "givenUp",
  /** The term is over. */
  "late",
] as const;

/** Why a step does not fit. */
type GroupRefusal = typeof refusals[number];

/** Queries for the store of one shard. */
export interface GroupQuery {
  readonly shard: number;
  /** The queries. */
  readonly queries: readonly KvQuery[];
}

/** The answers; null if the group does not serve the shard. */
export type GroupAnswer = readonly KvAnswer[] | null;

const accepted: GroupResult = { kind: "accepted" };

/**
 * Dropped copies leave the disk with the next snapshots. Those are taken at once if the copies had this many bytes, and this many
 * for each byte that the group keeps: less after the last copy than while others wait, so that a move ends with one snapshot. So at
 * most 4 bytes are written for each one that is freed, twice.
 */
const thresholds = defineThresholds("shardGroup", { minDroppedBytes: { normal: 4096, tiny: 1 } });
const leastDroppedShare = { atLast: 1 / 4, before: 1 };

/** The replicated state of a group. */
export class ShardGroupMachine implements StateMachine<GroupCommand, GroupResult, GroupQuery, GroupAnswer> {
  /** See `shards/commands.ts`. */
  readonly commandCodec = groupCommandCodec;
  /** The group's number. */
  readonly group: GroupId;
  /** Called after commands and restores while there are leases. */
  onLeases: (() => void) | null = null;
  readonly #options: KvMachineOptions;
  readonly #onChanged: () => void;
  /** Makes digests of results, which need no state. */
  readonly #blank = new HostedShard({});
  #state: GroupState = emptyGroupState();
  /** Bytes of all keys and values, including those of lost shards. */
  #storeBytes = 0;
  /** See `StateMachine.shrunkAt`. Not part of the replicated state, like the next one. */
  shrunkAt = 0;
  /** Bytes of the copies that were dropped since then. */
  #droppedBytes = 0;
  /** Number of checks for memory errors so far; not part of the replicated state. */
  #scrubTurn = 0;

  /** `onChanged` is called when the leader may have a new step to do. Only tests give `options`. */
  constructor(group: GroupId, onChanged: () => void = () => {}, options: KvMachineOptions = {}) {
    this.group = group;
    this.#onChanged = onChanged;
    this.#options = options;
  }

  /** The state, for immediate reads. */
  get state(): Readonly<GroupState> {
    return this.#state;
  }

  /** The number of the group's configuration; 0 before the first. */
  get number(): number {
    return this.#state.configuration?.number ?? 0;
  }

  /** The number for the command "versions"; null if the group does not need it. See `Store.versionToKeep`. */
  get versionToKeep(): number | null {
    const { serving, keepsVersions } = this.#state;
    const due = [...serving.values()].map(({ store }) => store.state.store.versionToKeep).filter((one) => one !== null);
    return keepsVersions && due.length === 0 ? null : Math.max(0, ...due);
  }

  /** Returns whether the group may serve in this term: rule 6 of the module. */
  isOpenIn(term: number): boolean {
    return this.#state.openTerm === term;
  }

  /** Returns the copy that group `by` requests, or why it does not get it. Servers of the first release do not say who they are. */
  copyFor(name: CopyName, since: number, by: GroupId | null): LostShard | CopyFailure {
    const { lost, gaining, configuration } = this.#state;
    if (configuration === null || this.number < Math.max(since, name.frozenAt)) return "behind";
    const copy = lost.get(copyKey(name));
    if (copy !== undefined) {
      const { to } = copy;
      // The next configuration tells who gets it.
      if (to === noGroup && configuration.abandoned !== null) return "behind";
      if (this.#isKeptFrom(copy, since)) return "givenUp";
      return by === null || by === to || to === noGroup || isGivenUp(configuration, to) ? copy : "another";
    }
    const isToCome = gaining.get(name.shard)?.later.some((change) =>
      change.kind === "lost" && change.frozenAt === name.frozenAt
    );
    return isToCome ? "coming" : "gone";
  }

  /** Executes a command. */
  apply(command: GroupCommand, context: ApplyContext): GroupResult {
    if (command.kind === "shard") {
      const hosted = this.isOpenIn(context.term) ? this.#state.serving.get(command.shard) : undefined;
      if (hosted === undefined) return { kind: "elsewhere", number: this.number };
      const bytesBefore = hosted.bytes;
      const result = hosted.applyWithin(this.#state.quotaBytes - this.#storeBytes, command.command, context);
      this.#storeBytes += hosted.bytes - bytesBefore;
      if (this.onLeases !== null && hosted.store.nextExpiryMs(0) < Infinity) this.onLeases();
      return result;
    }
    const bytesBefore = this.#storeBytes;
    const result = this.#step(command, context);
    this.#changed();
    if (command.kind === "drop") this.#noteDropped(bytesBefore - this.#storeBytes, context.index);
    return result;
  }

  /** See `StateMachine.recovered`. Copies of lost shards never change. */
  recovered(clusterTimeMs: number): void {
    for (const hosted of this.#state.serving.values()) hosted.skipNumbers(clusterTimeMs);
  }

  /** Returns the cluster time before which no lease of a served shard expires; Infinity if there is none. */
  nextExpiryMs(nowMs: number): number {
    let firstMs = Infinity;
    for (const { store } of this.#state.serving.values()) firstMs = Math.min(firstMs, store.nextExpiryMs(nowMs));
    return firstMs;
  }

  /**
   * Returns a digest of the group's shards, and of the command numbers and contents of those that it serves. Each call also
   * checks some values of one shard for memory errors, a different shard each time, and throws if it finds one.
   */
  digest(): number {
    const { serving, lost, gaining, obligations } = this.#state;
    const shards = [...serving.keys()].sort((left, right) => left - right);
    const scrubbed = shards[this.#scrubTurn++ % Math.max(1, shards.length)];
    if (scrubbed !== undefined) serving.get(scrubbed)?.digest?.();
    let digest = mixWord(this.number, mixWord(lost.size, mixWord(gaining.size, obligations.size)));
    for (const shard of shards) {
      const hosted = serving.get(shard);
      if (hosted === undefined) continue;
      const { hash } = hosted.store.figures();
      digest = mixWord(mixWord(digest, shard), mixWord(hosted.sequence | 0, Number.parseInt(hash.slice(8), 16)));
    }
    return finishMix(digest);
  }

  /** Returns a digest of the versions that new keys begin above; 0 before the group keeps versions. */
  newerDigest(): number {
    if (!this.#state.keepsVersions) return 0;
    const shards = [...this.#state.serving].sort(([left], [right]) => left - right);
    return shards.reduce((digest, [, { store }]) => mixWord(digest, store.newerDigest()), 1);
  }

  /** Returns the digest of a result. Results of shards have their own; the others differ by kind. */
  digestOfResult(result: GroupResult): number {
    switch (result.kind) {
      case "elsewhere":
        return mixWord(-4, result.number);
      case "accepted":
        return -5;
      case "refused":
        return mixWord(-6, refusals.indexOf(result.reason));
      default:
        return this.#blank.digestOfResult(result);
    }
  }

  /** Answers queries from the present state. */
  query({ shard, queries }: GroupQuery): GroupAnswer {
    return this.#state.serving.get(shard)?.query(queries) ?? null;
  }

  /** Returns a snapshot of the present state. */
  snapshot(): SnapshotSource {
    return sourceOf(groupSlices(this.group, this.#state));
  }

  /** Replaces the state by a snapshot. Throws if the snapshot is invalid, and keeps the state. */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const reader = new GroupSnapshotReader(this.group, this.#options);
    for await (const chunk of chunks) reader.push(chunk);
    for (const { store } of this.#state.serving.values()) store.waiting.close();
    this.#state = reader.end();
    this.shrunkAt = this.#droppedBytes = 0;
    this.#changed();
  }

  #changed(): void {
    const { serving, lost } = this.#state;
    const all = [...serving.values(), ...[...lost.values()].map(({ hosted }) => hosted)];
    this.#storeBytes = all.reduce((sum, { bytes }) => sum + bytes, 0);
    this.#onChanged();
    if (this.onLeases !== null && this.nextExpiryMs(0) < Infinity) this.onLeases();
  }

  #step(
    command: Exclude<GroupCommand, { readonly kind: "shard" }>,
    { term, clusterTimeMs }: ApplyContext,
  ): GroupResult {
    switch (command.kind) {
      case "configure":
        return this.#configure(command.configuration, command.isScoped ? clusterTimeMs : null);
      case "install":
        return this.#install(command.piece, clusterTimeMs);
      case "drop":
        return this.#drop(command, command.since);
      case "confirmed":
        this.#state.obligations.delete(copyKey(command));
        return accepted;
      case "replace":
        return this.#replace(command, command.source, clusterTimeMs);
      case "open":
        if (command.term !== term) return { kind: "refused", reason: "late" };
        this.#state.openTerm = term;
        this.#state.quotaBytes = command.quotaBytes;
        return accepted;
      case "close":
        this.#state.openTerm = 0;
        for (const { store } of this.#state.serving.values()) store.waiting.close();
        return accepted;
      case "versions":
        this.#state.keepsVersions = true;
        // A lost shard never changes.
        for (const { store } of this.#state.serving.values()) store.state.store.keepVersions(command.above);
        return accepted;
    }
  }

  /** `startMs` is the time from which new shards derive their first sequence number; with null they begin at 0. */
  #configure(next: ShardConfiguration, startMs: number | null): GroupResult {
    const state = this.#state;
    const before = state.configuration;
    if (next.number !== (before === null ? 0 : before.number + 1)) return { kind: "refused", reason: "notNext" };
    if (before !== null && (next.store !== before.store || next.shards.length !== before.shards.length)) {
      return { kind: "refused", reason: "otherStore" };
    }
    state.configuration = next;
    if (before !== null && before.abandoned !== null && state.keepsVersions) this.#nameNextOwners(before.number, next);
    for (const [shard, owner] of next.shards.entries()) {
      const wasMine = before?.shards[shard] === this.group;
      if (before === null || wasMine === (owner === this.group)) continue;
      if (wasMine) this.#change(shard, { kind: "lost", frozenAt: next.number, to: owner });
      else {
        const copy = copyAfter(before, shard);
        this.#change(shard, { kind: "gained", source: copy === null ? null : { ...copy, since: copy.frozenAt } });
        if (copy !== null || startMs === null) continue;
        state.serving.get(shard)?.startAt(firstShardSequence(next.shards.length, startMs));
      }
    }
    for (const [key, { group }] of state.obligations) if (isGivenUp(next, group)) state.obligations.delete(key);
    return accepted;
  }

  /**
   * Shards that had no owner since configuration `frozenAt` have one again: rule 7. Members of the first release do not note it; once
   * the group keeps versions it has none of those.
   */
  #nameNextOwners(frozenAt: number, { shards }: ShardConfiguration): void {
    const { lost, gaining } = this.#state;
    for (const [shard, to] of shards.entries()) {
      const key = copyKey({ shard, frozenAt });
      const copy = lost.get(key);
      if (copy !== undefined) lost.set(key, { ...copy, to });
      const later = gaining.get(shard)?.later ?? [];
      const last = later.at(-1);
      if (last?.kind === "lost" && last.frozenAt === frozenAt) later[later.length - 1] = { ...last, to };
    }
  }

  /** Applies a change of ownership; for a shard that is still fetched, only when it is complete. */
  #change(shard: number, change: OwnerChange): void {
    const { serving, gaining, lost } = this.#state;
    const coming = gaining.get(shard);
    if (coming !== undefined) {
      coming.later.push(change);
    } else if (change.kind === "gained") {
      this.#gain(shard, change.source);
    } else {
      const hosted = serving.get(shard);
      if (hosted === undefined) throw new Error(`shard ${shard} should be served here, but it is missing`);
      serving.delete(shard);
      hosted.store.waiting.close();
      lost.set(copyKey({ shard, ...change }), { shard, frozenAt: change.frozenAt, to: change.to, hosted });
    }
  }

  #gain(shard: number, source: CopySource | null): void {
    if (source === null) return this.#arrived(shard, new HostedShard(this.#options), []);
    if (source.group !== this.group) {
      this.#state.gaining.set(shard, new GainingShard(source, [], this.#options));
      return;
    }
    // The shard had no owner in between, so no other group can have fetched and dropped the copy.
    const hosted = this.#restoreLost(shard, source);
    if (hosted === null) throw new Error(`the copy of shard ${shard} frozen at ${source.frozenAt} is missing`);
    this.#arrived(shard, hosted, []);
  }

  /** Removes a lost shard's copy and returns it, to be served by this group again. */
  #restoreLost(shard: number, { frozenAt }: CopySource): HostedShard | null {
    const { lost } = this.#state;
    const key = copyKey({ shard, frozenAt });
    const copy = lost.get(key);
    lost.delete(key);
    return copy?.hosted ?? null;
  }

  #arrived(shard: number, hosted: HostedShard, later: readonly OwnerChange[]): void {
    const { store } = hosted.store.state;
    if (this.#state.keepsVersions) store.keepVersions(0);
    else store.forgetVersions();
    this.#state.gaining.delete(shard);
    this.#state.serving.set(shard, hosted);
    for (const change of later) this.#change(shard, change);
  }

  #install(piece: CopyChunk, clusterTimeMs: number): GroupResult {
    const { gaining, obligations, configuration } = this.#state;
    const { shard, frozenAt } = piece;
    const coming = gaining.get(shard);
    if (coming === undefined || frozenAt !== coming.source.frozenAt) return { kind: "refused", reason: "notExpected" };
    const outcome = coming.take(piece);
    switch (outcome.kind) {
      case "more":
        return accepted;
      case "misplaced":
        return { kind: "refused", reason: "notExpected" };
      case "damaged":
        return { kind: "refused", reason: "damaged" };
      case "complete": {
        const { source, later } = coming;
        if (isReplacement(source)) outcome.hosted.skipNumbers(clusterTimeMs);
        if (configuration === null || !isGivenUp(configuration, source.group)) {
          obligations.set(copyKey(piece), { shard, ...source });
        }
        this.#arrived(shard, outcome.hosted, later);
        return accepted;
      }
    }
  }

  #drop(name: CopyName, since: number): GroupResult {
    // A missing copy was dropped before, unless this group does not have the configuration yet that makes it.
    if (this.number < Math.max(since, name.frozenAt)) return { kind: "refused", reason: "behind" };
    const copy = this.#state.lost.get(copyKey(name));
    if (copy !== undefined && this.#isKeptFrom(copy, since)) return { kind: "refused", reason: "givenUp" };
    this.#state.lost.delete(copyKey(name));
    return accepted;
  }

  #noteDropped(bytes: number, index: number): void {
    this.#droppedBytes += bytes;
    const share = leastDroppedShare[this.#state.lost.size === 0 ? "atLast" : "before"];
    if (this.#droppedBytes < Math.max(thresholds.minDroppedBytes, share * this.#storeBytes)) return;
    this.shrunkAt = index;
    this.#droppedBytes = 0;
  }

  /**
   * Returns whether the copy was meant for a group that was given up, and the requesting group may be such a group too,
   * because it does not have the latest configuration that gave a group up. Any later owner may have started to fetch this
   * copy before it was given up.
   */
  #isKeptFrom({ to }: LostShard, since: number): boolean {
    const { configuration } = this.#state;
    return configuration !== null && isGivenUp(configuration, to) && since < lastGivenUpAt(configuration);
  }

  #replace({ shard, frozenAt }: CopyName, source: CopySource | null, clusterTimeMs: number): GroupResult {
    const { gaining, configuration } = this.#state;
    const coming = gaining.get(shard);
    const isLost = coming !== undefined && configuration !== null &&
      (isGivenUp(configuration, coming.source.group) || isReplacement(coming.source));
    if (!isLost || coming.source.frozenAt !== frozenAt) return { kind: "refused", reason: "notExpected" };
    if (source !== null && source.group !== this.group) {
      gaining.set(shard, new GainingShard(source, coming.later, this.#options));
      return accepted;
    }
    const own = source === null ? null : this.#restoreLost(shard, source);
    const hosted = own ?? new HostedShard(this.#options);
    hosted.skipNumbers(clusterTimeMs);
    this.#arrived(shard, hosted, coming.later);
    return accepted;
  }
}
