/**
 * How a shard moves from one group to another. `state.ts` defines the terms *gaining* and *copy*.
 *
 * Every change of a shard is a command in the group's log, so all replicas agree on the order of client commands and
 * moves. A move consists of *steps*, such as installing a chunk or dropping a copy. The leader derives the next step
 * from the replicated state alone, and submits it as a command (see `shards/server/mover.ts`). So a new leader needs no
 * information from a leader that has crashed.
 *
 * ```text
 *            configure n: this group owns it,         last chunk installed
 *            another group has its data
 *  absent ------------------------------> gaining ------------------------------> serving
 *     |                                                                             ^ |
 *     |  configure n: this group owns it, and has its data or there is none         | | configure n: another group owns it,
 *     |                                                                             | | and then freeze (rule 10)
 *     +-----------------------------------------------------------------------------+ v
 *                                           drop, when the new owner has it         lost (frozen at n)
 * ```
 *
 * A group knows only its log and the configurations that it has applied. It does not know the progress of other groups,
 * whether an unreachable group is dead or partitioned, or whether there is a newer configuration. Data would be lost or
 * forked if two groups served a shard, if a group continued with an old copy, or if a copy was dropped too soon. Hence
 * these rules:
 * 1. A group applies the configurations one by one, without waiting for moves to finish. A configuration may reassign a
 *    shard that the group is still fetching. The group defers that one reassignment until the shard is complete, and
 *    applies the rest of the configuration immediately. So a dead group delays only the shards that must be fetched
 *    from it.
 * 2. A command for a shard is executed only while the group serves the shard. Client commands and configurations are in
 *    the same log. Once the shard is frozen, all later commands for it are refused.
 * 3. A shard that is reassigned to another group (state "lost") is frozen. The group keeps the copy, identified by the
 *    number of the configuration that took the shard away. Once the new owner has the shard in its replicated state, it
 *    sends a drop request with that number, and the group drops the copy. A shard may leave a group, return and leave
 *    again, so a group may have several copies of it. The new owner therefore derives from the configurations which
 *    copy it must fetch, and accepts no other copy.
 * 4. A chunk is accepted only if it belongs to the expected copy and starts where the previous chunk ended.
 *
 * A configuration can *give up* a group, which declares that the group has failed permanently. The copies that the
 * failed group holds are then unavailable. A group that needs such a copy fetches a *replacement*. For example, a shard
 * is assigned to group H, then to G, then to N, and G is given up. N then fetches the older copy that H kept for G. If
 * that older copy no longer exists, the shard starts empty.
 * 5. Once H has applied the configuration that gives up G, it accepts fetch and drop requests for the copy only from
 *    groups that have also applied that configuration. So G can no longer fetch the copy. If H replies that the copy is
 *    "gone", that reply is final.
 * 6. A group that was given up may come back without knowing that it was given up. So in each term, a group executes
 *    no command and serves no read until its leader has checked that there is no newer configuration. To keep
 *    serving, a group therefore needs the controller only after an election.
 *
 * **Configuration numbers may be reused.** Copies are identified by configuration numbers. A controller that was
 * restored from an older backup queries the groups for the configurations that it has missed
 * (`shards/controller/state.ts`). But a missed configuration may exist in only one group, and that group may be
 * partitioned. The controller then creates a different configuration with the same number. For example:
 *
 * | step | the controller | group A | groups B and C |
 * |---|---|---|---|
 * | 1 | has configuration 8, which moves a shard from B to A | applies configuration 8, and asks B for the copy "frozen at 8" | are still at configuration 7, so B replies "behind" |
 * | 2 | loses its disks, and is restored to configuration 7 | is partitioned from the controller | report that they have configuration 7 |
 * | 3 | accepts changes again, because A is given up, or is unknown (A joined in configuration 8). A different configuration 8 moves the shard to C | asks B again | B has a copy "frozen at 8", but it is meant for C |
 *
 * These rules prevent a shard from getting two owners:
 * 7. The former owner's log records the next owner, and no other group gets the copy. While a shard has no owner, its
 *    copy is withheld until the next configuration assigns one.
 * 8. Rule 7 cannot protect a replacement. In the example of rule 5, H's log names G as the next owner, and does not
 *    record that N takes over from G. So before a group serves a shard from a replacement, it checks that the
 *    controller still has the same configuration as the group.
 * 9. When the controller has been restored or recovered, each group compares its configuration with the controller's,
 *    and stops serving if they differ. It also stops if the controller belongs to another store
 *    (`shards/store_identity.ts`).
 *
 * **Shards are frozen on demand.** If a configuration froze all the shards that it
 * reassigns, the last of them would be unavailable until all the others had moved.
 * 10. A reassigned shard is *leaving*: the group serves it until the next owner first asks for its copy. The leader
 *    then submits "freeze". No byte of a copy is sent before that command is applied, so no two groups serve the shard.
 *    The shard is frozen at once if it has no next owner, or if the group is given up. It is also frozen by a disaster
 *    recovery, which may have lost the "freeze" command, or even the arrival, of a shard that has since moved on.
 *
 * **A recovered or adopted group is a new cluster**, and the servers of the former cluster may return.
 * 11. Before the new cluster serves, it *registers*: it writes a configuration with its cluster id. The former cluster
 *    refuses that configuration, so by rule 6 it never serves again.
 * 12. The lost entries may have installed a copy, changed the shard, and had the copy dropped. So at its registration,
 *    the group turns every copy that it still awaits into a replacement. If that is gone, it uses its own older copy.
 *
 * The rules leave one case open. An operator may give up or recover a group that is only partitioned and still has a
 * leader. Until that leader reaches the controller, it keeps serving the clients that can reach it.
 *
 * @module
 */
import type { KvMachineOptions } from "../../machine/machine.ts";
import { convertTo } from "../../legacy/stores.ts";
import { rulesOf } from "../../legacy/versions.ts";
import { type CopyChunk, type CopyName, type CopySource, isReplacement } from "../commands.ts";
import { accepted, type GroupResult } from "./results.ts";
import type { FormerHistories } from "./former_histories.ts";
import {
  backupGroup,
  copyAfter,
  type GroupId,
  isGivenUp,
  isSameStore,
  lastGivenUpAt,
  noGroup,
  type ShardConfiguration,
} from "../config.ts";
import { copyKey, type FrozenCopy, type GroupState, type LeavingShard } from "./state.ts";
import { type ChunkOutcome, GainingShard, type OwnerChange } from "./gaining_shard.ts";
import { HostedShard } from "./hosted_shard.ts";
import type { CopyFailure } from "../protocol.ts";
import { firstSequence, shardScale } from "../../../raft/rsm/service/sequence.ts";

/** The group whose shards move. */
export interface MovingGroup {
  readonly group: GroupId;
  readonly histories: FormerHistories;
}

/**
 * Executes the steps of moves on a group's state. It is created for one call, because a snapshot replaces the state.
 * `kv/legacy/moves.ts` overrides the steps in which earlier cluster versions differ.
 */
export class Moves {
  protected readonly state: GroupState;
  protected readonly options: KvMachineOptions;
  readonly #group: GroupId;
  readonly #histories: FormerHistories;

  constructor({ group, histories }: MovingGroup, state: GroupState, options: KvMachineOptions) {
    this.#group = group;
    this.#histories = histories;
    this.state = state;
    this.options = options;
  }

  /** The memory of the shards that are still arriving. */
  get arrivingBytes(): number {
    return this.state.gaining.values().reduce((sum, { memoryBytes }) => sum + memoryBytes, 0);
  }

  /** Passes a jump of cluster time on to the served shards. */
  stepTime(fromMs: number, toMs: number): void {
    for (const hosted of this.state.serving.values()) hosted.timeStepped(fromMs, toMs);
  }

  /** See `HostedShard.resumeTimeIfAhead`. */
  resumeShardsAhead(clusterTimeMs: number): void {
    for (const hosted of this.state.serving.values()) hosted.resumeTimeIfAhead(clusterTimeMs);
  }

  get #number(): number {
    return this.state.configuration?.number ?? 0;
  }

  /**
   * Returns the copy that group `by` requests, or the reason for refusing the request. If the result is a
   * {@link LeavingShard}, the request is valid, but the shard must be frozen first.
   */
  copyFor(name: CopyName, since: number, by: GroupId): FrozenCopy | LeavingShard | CopyFailure {
    const { gaining, configuration } = this.state;
    if (configuration === null || this.#number < Math.max(since, name.frozenAt)) return "behind";
    const copy = this.#reassigned(name);
    if (copy !== undefined) {
      const { to } = copy;
      // The next configuration determines who gets the copy.
      if (to === noGroup && configuration.abandoned !== null) return "behind";
      if (this.#isWithheld(copy, since)) return "givenUp";
      const isUnclaimed = to === noGroup || isGivenUp(configuration, to);
      return by === to || isUnclaimed ? copy : "another";
    }
    const isPending = gaining.get(name.shard)?.later.some((change) =>
      change.kind === "reassigned" && change.frozenAt === name.frozenAt
    );
    return isPending ? "coming" : "gone";
  }

  #reassigned(name: CopyName): FrozenCopy | LeavingShard | undefined {
    const leaving = this.state.leaving.get(name.shard);
    return leaving?.frozenAt === name.frozenAt ? leaving : this.state.frozen.get(copyKey(name));
  }

  /**
   * Applies the next configuration. New shards derive their first sequence number from the time `startMs`, or start at
   * 0 if it is null.
   */
  configure(next: ShardConfiguration, startMs: number | null, isGradual = false): GroupResult {
    const state = this.state;
    const before = state.configuration;
    if (next.number !== (before === null ? 0 : before.number + 1)) return { kind: "refused", reason: "notNext" };
    if (before !== null && !isSameStore(before, next)) {
      return { kind: "refused", reason: "otherStore" };
    }
    state.configuration = next;
    const isRegistration = before?.known[this.#group]?.clusterId !== next.known[this.#group]?.clusterId;
    if (isRegistration) this.register(next.number);
    if (before !== null && before.abandoned !== null) this.nameNextOwners(before.number, next);
    if (before !== null) this.#changeOwners(before, next, startMs, isGradual);
    if (isGivenUp(next, this.#group)) {
      for (const leaving of state.leaving.values()) this.freeze(leaving);
    }
    for (const [key, { group }] of state.obligations) if (isGivenUp(next, group)) state.obligations.delete(key);
    return accepted;
  }

  /** Repairs the moves whose entries a recovery may have lost (rule 12). */
  protected register(number: number): void {
    this.freezeReassigned();
    for (const incoming of this.state.gaining.values()) incoming.expectReplacements(number);
  }

  /** Gains or reassigns each shard that `next` gives to this group or takes from it; see {@link configure}. */
  #changeOwners(
    before: ShardConfiguration,
    next: ShardConfiguration,
    startMs: number | null,
    isGradual: boolean,
  ): void {
    for (const [shard, owner] of next.shards.entries()) {
      const wasMine = before.shards[shard] === this.#group;
      const isMine = owner === this.#group;
      if (wasMine === isMine) continue;
      if (wasMine) {
        const change = { kind: "reassigned", frozenAt: next.number, to: owner } as const;
        this.#change(shard, isGradual && owner !== noGroup ? { ...change, isGradual } : change);
      } else {
        const copy = copyAfter(before, shard);
        this.#change(shard, { kind: "gained", source: copy === null ? null : { ...copy, since: copy.frozenAt } });
        if (copy !== null || startMs === null) continue;
        this.state.serving.get(shard)?.startAt(this.firstSequence(next.shards.length, startMs));
      }
    }
  }

  protected firstSequence(_shardCount: number, clusterTimeMs: number): number {
    return firstSequence(clusterTimeMs, shardScale);
  }

  /** Records the next owner of each copy that was frozen when the last group left, in configuration `frozenAt` (rule 7). */
  protected nameNextOwners(frozenAt: number, { shards }: ShardConfiguration): void {
    const { frozen, gaining } = this.state;
    for (const [shard, to] of shards.entries()) {
      const key = copyKey({ shard, frozenAt });
      const copy = frozen.get(key);
      if (copy !== undefined) frozen.set(key, { ...copy, to });
      const later = gaining.get(shard)?.later ?? [];
      const last = later.at(-1);
      if (last?.kind === "reassigned" && last.frozenAt === frozenAt) later[later.length - 1] = { ...last, to };
    }
  }

  /** Applies a change of ownership, or defers it if the shard is still being fetched. */
  #change(shard: number, change: OwnerChange): void {
    const { leaving, gaining } = this.state;
    const incoming = gaining.get(shard);
    if (incoming !== undefined) {
      incoming.later.push(change);
    } else if (change.kind === "gained") {
      this.#gain(shard, change.source);
    } else {
      const copy = { shard, frozenAt: change.frozenAt, to: change.to };
      leaving.set(shard, copy);
      if (!change.isGradual) this.freeze(copy);
    }
  }

  /** Stops serving a leaving shard, and keeps its copy. Does nothing if the named copy is already frozen or gone. */
  freeze({ shard, frozenAt }: CopyName): void {
    const { serving, leaving, frozen } = this.state;
    const copy = leaving.get(shard);
    if (copy?.frozenAt !== frozenAt) return;
    const hosted = serving.get(shard);
    if (hosted === undefined) throw new Error(`shard ${shard} should be served here, but it is missing`);
    leaving.delete(shard);
    serving.delete(shard);
    hosted.store.waiting.close();
    this.mark(hosted);
    frozen.set(copyKey(copy), { ...copy, hosted });
  }

  /** Marks a copy as one that keeps its own time; see `hosted_shard.ts`. */
  protected mark({ store }: HostedShard): void {
    store.placement.isMarked = true;
  }

  protected newShard(): HostedShard {
    return new HostedShard(this.options);
  }

  #gain(shard: number, source: CopySource | null): void {
    if (source === null) return this.#arrived(shard, this.newShard(), []);
    if (source.group !== this.#group) {
      this.state.gaining.set(shard, new GainingShard(source, [], this.options));
      return;
    }
    // This group was also the shard's last owner. The shard had no owner in between, so no other group can have fetched
    // the copy and asked for it to be dropped.
    const hosted = this.#unfreeze(shard, source);
    if (hosted === null) throw new Error(`the copy of shard ${shard} frozen at ${source.frozenAt} is missing`);
    this.#arrived(shard, hosted, []);
  }

  /** Removes a reassigned shard's copy from `frozen` and returns it. */
  #unfreeze(shard: number, { frozenAt }: Pick<CopyName, "frozenAt">): HostedShard | null {
    const { frozen } = this.state;
    this.freeze({ shard, frozenAt });
    const key = copyKey({ shard, frozenAt });
    const copy = frozen.get(key);
    frozen.delete(key);
    return copy?.hosted ?? null;
  }

  #arrived(shard: number, hosted: HostedShard, later: readonly OwnerChange[]): void {
    // A shard that starts empty after a loss supersedes the data that this group kept for the lost group.
    const superseded = this.state.leaving.get(shard);
    if (superseded !== undefined) this.freeze(superseded);
    hosted.store.placement.isMarked = false;
    this.convert(hosted);
    this.state.gaining.delete(shard);
    this.state.serving.set(shard, hosted);
    for (const change of later) this.#change(shard, change);
  }

  /** A copy never changes, so it may have the form of an earlier cluster version. */
  protected convert({ store }: HostedShard): void {
    convertTo(rulesOf(), store.state.store);
  }

  protected take(incoming: GainingShard, chunk: CopyChunk): ChunkOutcome {
    return incoming.take(chunk);
  }

  /** Adds a chunk to a shard that is being fetched (rule 4), and serves the shard once it is complete. */
  install(chunk: CopyChunk, clusterTimeMs: number): GroupResult {
    const { gaining, obligations, configuration } = this.state;
    const { shard, frozenAt } = chunk;
    const incoming = gaining.get(shard);
    if (incoming === undefined || frozenAt !== incoming.source.frozenAt) {
      return { kind: "refused", reason: "notExpected" };
    }
    const outcome = this.take(incoming, chunk);
    switch (outcome.kind) {
      case "more":
        return accepted;
      case "misplaced":
        return { kind: "refused", reason: "notExpected" };
      case "damaged":
        return { kind: "refused", reason: "damaged" };
      case "complete": {
        const { source, later } = incoming;
        if (isReplacement(source)) this.skipLostNumbers(outcome.hosted, clusterTimeMs);
        this.resume(outcome.hosted, source.group === backupGroup, clusterTimeMs);
        if (configuration === null || !isGivenUp(configuration, source.group)) {
          obligations.set(copyKey(chunk), { shard, ...source });
        }
        this.#arrived(shard, outcome.hosted, later);
        return accepted;
      }
    }
  }

  /**
   * Starts the time of an arriving shard, before a deferred change can freeze it again. A restored shard has skipped its
   * lost sequence numbers, and now skips the lost key versions.
   */
  protected resume(hosted: HostedShard, isRestored: boolean, clusterTimeMs: number): void {
    if (isRestored) hosted.store.skipped(hosted.sequence);
    else hosted.resumeTime(clusterTimeMs);
    hosted.timeStepped(0, clusterTimeMs);
  }

  /** Drops a copy that its next owner has installed (rule 3). */
  drop(name: CopyName, since: number): GroupResult {
    // A group that is behind may not have created the copy yet. In any other group, a missing copy was already dropped.
    if (this.#number < Math.max(since, name.frozenAt)) return { kind: "refused", reason: "behind" };
    const copy = this.#reassigned(name);
    if (copy !== undefined && this.#isWithheld(copy, since)) return { kind: "refused", reason: "givenUp" };
    const dropped = this.#unfreeze(name.shard, name);
    if (dropped !== null) this.#histories.keep(name.shard, dropped.store.history);
    return accepted;
  }

  /**
   * Returns whether the copy must be withheld from a requester that has applied configuration `since` (rule 5). A copy
   * is withheld only if its next owner, `to`, was given up. Another group may then have started to fetch the copy as a
   * replacement, and may have been given up too. To exclude that group as well, the requester must have applied the
   * latest configuration that gave up any group.
   */
  #isWithheld({ to }: LeavingShard, since: number): boolean {
    const { configuration } = this.state;
    return configuration !== null && isGivenUp(configuration, to) && since < lastGivenUpAt(configuration);
  }

  /** Gives up a copy that is lost, and takes the shard from `source` instead. If that is null, the shard starts empty. */
  replace({ shard, frozenAt }: CopyName, source: CopySource | null, clusterTimeMs: number): GroupResult {
    const { gaining, configuration } = this.state;
    const incoming = gaining.get(shard);
    if (configuration === null || incoming?.source.frozenAt !== frozenAt) {
      return { kind: "refused", reason: "notExpected" };
    }
    const mayBeLost = isGivenUp(configuration, incoming.source.group) || isReplacement(incoming.source);
    if (!mayBeLost) return { kind: "refused", reason: "notExpected" };
    if (source !== null && source.group !== this.#group) {
      gaining.set(shard, new GainingShard(source, incoming.later, this.options));
      return accepted;
    }
    const own = source === null ? null : this.#unfreeze(shard, source);
    const hosted = own ?? this.newShard();
    this.skipLostNumbers(hosted, clusterTimeMs);
    this.resume(hosted, true, clusterTimeMs);
    this.#arrived(shard, hosted, incoming.later);
    return accepted;
  }

  /** Handles a disaster recovery (rule 10). A copy that has a next owner is unaffected, because it never changes. */
  recovered(clusterTimeMs: number, recoveredAtMs: number): void {
    // A leaving shard may have issued numbers in the lost entries too.
    for (const hosted of this.state.serving.values()) this.skipLostNumbers(hosted, clusterTimeMs, recoveredAtMs);
    this.freezeReassigned();
    this.recoverUnownedCopies(clusterTimeMs, recoveredAtMs);
  }

  /** The last group to leave may have rejoined in the lost entries, and served its copies again. */
  protected recoverUnownedCopies(clusterTimeMs: number, recoveredAtMs: number): void {
    for (const { to, hosted } of this.state.frozen.values()) {
      if (to !== noGroup) continue;
      hosted.recovered(clusterTimeMs, recoveredAtMs);
      this.mark(hosted);
    }
  }

  /** Skips the sequence numbers that a shard's lost commands may have used, and forces its watches to restart. */
  protected skipLostNumbers(hosted: HostedShard, clusterTimeMs: number, nowMs: number = clusterTimeMs): void {
    hosted.recovered(clusterTimeMs, nowMs);
  }

  protected freezeReassigned(): void {
    for (const leaving of this.state.leaving.values()) this.freeze(leaving);
    for (const incoming of this.state.gaining.values()) incoming.freezeOnArrival();
  }
}
