/**
 * One shard: a key/value store with its own sessions, sequence numbers and time.
 *
 * Groups have different clocks. So all times inside a shard are in *shard time*, which is its group's cluster time plus
 * an offset: those of TTLs, locks, waiters, leases, idempotency records and sessions. A move changes only the offset.
 * Claims of jobs depend on locks. The due times of jobs follow the clients' clocks, which a move does not affect.
 *
 * Invariants:
 * 1. **Shard time never goes backwards**, so what has expired stays expired.
 * 2. **It never stands still while the shard is served.** A shard that is ahead when it arrives gets a higher offset.
 * 3. **A move keeps every remaining time.** The shard resumes at the time of its freeze, because a receiver cannot tell
 *    the time in transit from a difference of clocks. So no lock or lease ends early.
 * 4. **A restore or a recovery is downtime:** TTLs count it, and locks and leases are postponed. So a shard from a
 *    backup, or a group's own former copy, keeps its offset unless it is ahead.
 * 5. **A shard that is frozen at version 11 is *marked*,** and only a group at that version takes it. Older members
 *    would ignore its offset and its indexes, but they refuse the mark, so all replicas agree. The mark is set at the
 *    freeze, because a copy's bytes must not change if its group switches during a fetch. A served shard has no mark,
 *    so that older clients can read the group's snapshots.
 *
 * @module
 */
import type { Outcome } from "../../state/store.ts";
import { versionOfResult } from "../../legacy/copies.ts";
import type { KvAnswer } from "../../operations/answers.ts";
import type { Operation } from "../../operations/mod.ts";
import type { KvQuery } from "../../operations/queries.ts";
import { KvMachine, type KvMachineOptions } from "../../machine/machine.ts";
import type { ApplyContext } from "../../../raft/rsm/machine/state_machine.ts";
import type { SessionCommand, SessionResult } from "../../../raft/rsm/service/protocol.ts";
import { Sessions } from "../../../raft/rsm/service/server/sessions.ts";
import type { SessionLimits } from "../../../raft/rsm/service/session_table.ts";
import { sequenceAfterLoss, shardScale } from "../../../raft/rsm/service/sequence.ts";

/** A shard whose data this group holds. Its sessions move with it, so retries are deduplicated after a move. */
export class HostedShard extends Sessions<Operation, Outcome, KvQuery, KvAnswer> {
  /** The shard's key/value store. */
  readonly store: KvMachine;
  /** The memory limits of the shard's sessions. The group sets it before each command. */
  sessionAllowance: SessionLimits | null = null;

  /** The minimum cluster version that can decode the results in the restored sessions. */
  #resultsSince = 0;

  /** Creates an empty shard. */
  constructor(options: KvMachineOptions) {
    const store = new KvMachine({ ...options, isShard: true });
    super(store);
    this.store = store;
  }

  /** The minimum cluster version that a group needs to receive this shard, given the data restored so far. */
  get restoredSince(): number {
    return Math.max(this.#resultsSince, this.store.restoredSince);
  }

  protected override restoredResult(result: Outcome): void {
    this.#resultsSince = Math.max(this.#resultsSince, versionOfResult(result));
  }

  protected override get sessionLimits(): SessionLimits | null {
    return this.sessionAllowance;
  }

  protected override sequenceAfterRecovery(savedMs: number, nowMs: number): number {
    return sequenceAfterLoss(this.sequence, savedMs, nowMs, shardScale);
  }

  /** Shard time minus the group's cluster time. The methods here take the latter; `clusterTimeMs` is the former. */
  get offsetMs(): number {
    return this.store.placement.offsetMs;
  }

  /** Continues at the time of the freeze; see invariant 3. */
  resumeTime(groupTimeMs: number): void {
    // A shard that was frozen by the command that created it has no time yet.
    if (this.clusterTimeMs > 0) this.store.placement.offsetMs = this.clusterTimeMs - groupTimeMs;
  }

  /** Keeps the time running if it is ahead; see invariant 2. */
  resumeTimeIfAhead(groupTimeMs: number): void {
    if (this.clusterTimeMs > groupTimeMs + this.offsetMs) this.resumeTime(groupTimeMs);
  }

  /** See `KvMachine.nextExpiryMs`. */
  nextExpiryMs(groupTimeMs: number): number {
    return this.store.nextExpiryMs(groupTimeMs + this.offsetMs) - this.offsetMs;
  }

  protected override advanceTime(groupTimeMs: number): number {
    return super.advanceTime(groupTimeMs + this.offsetMs);
  }

  /** Postpones deadlines after a jump of cluster time, and passes the new time to the store. */
  override timeStepped(fromMs: number, toMs: number): void {
    super.timeStepped(fromMs + this.offsetMs, toMs + this.offsetMs);
    this.store.timeAdvanced(this.clusterTimeMs);
  }

  /** The shard's size as the group's quota counts it, in bytes. */
  get bytes(): number {
    return this.store.state.store.bytes;
  }

  /** Executes a command that may grow the store by at most `freeBytes`, the unused part of the group's quota. */
  applyWithin(freeBytes: number, command: SessionCommand<Operation>, context: ApplyContext): SessionResult<Outcome> {
    return this.store.state.store.withSharedQuota(freeBytes, () => this.apply(command, context));
  }

  /**
   * Sets the first sequence number of a new shard. Unlike {@link resumeAt}, this does not mark the earlier numbers as
   * compacted, so a watch from index 1 still gets every change.
   */
  startAt(sequence: number): void {
    this.skipTo(sequence);
    this.store.history.begin(this.sequence);
  }

  /**
   * Skips the sequence numbers that lost commands may have used. A watch from an earlier position gets the reply
   * "compacted".
   */
  resumeAt(sequence: number): void {
    this.skipTo(sequence);
    this.store.history.restart(this.sequence);
  }
}
