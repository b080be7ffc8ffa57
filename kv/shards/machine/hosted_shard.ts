/**
 * One shard: a key/value store with its own sessions and sequence numbers.
 *
 * @module
 */
import type { Outcome } from "../../state/store.ts";
import { sinceOfOutcome } from "../../state/outcome_encoding.ts";
import type { KvAnswer } from "../../operations/answers.ts";
import type { Operation } from "../../operations/mod.ts";
import type { KvQuery } from "../../operations/queries.ts";
import { KvMachine, type KvMachineOptions } from "../../machine/machine.ts";
import type { ApplyContext } from "../../../raft/rsm/machine/state_machine.ts";
import type { SessionCommand, SessionResult } from "../../../raft/rsm/service/protocol.ts";
import { Sessions } from "../../../raft/rsm/service/server/sessions.ts";
import type { SessionLimits } from "../../../raft/rsm/service/session_table.ts";
import type { SequenceScale } from "../../../raft/rsm/service/sequence.ts";

/**
 * How a shard's sequence numbers follow the wall clock; see `raft/rsm/service/sequence.ts`.
 *
 * - The rate is lower than a cluster's, because the index of a page is the sum of all shards' numbers.
 * - A recovery adds no safety margin. A shard that is later lost entirely restarts from the clock alone, and must still
 *   exceed every number that it has issued.
 */
const shardScale: SequenceScale = { numbersPerMs: 16, maxSteps: 0 };

/** How a group measures its shards against its quota. */
interface Accounting {
  /** Whether the quota counts memory usage instead of encoded size. */
  readonly countsMemory: boolean;
}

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
    this.#resultsSince = Math.max(this.#resultsSince, sinceOfOutcome(result));
  }

  protected override get sessionLimits(): SessionLimits | null {
    return this.sessionAllowance;
  }

  protected override get sequenceScale(): SequenceScale {
    return shardScale;
  }

  /** Postpones deadlines after a jump of cluster time, and passes the new time to the store. */
  override timeStepped(fromMs: number, toMs: number): void {
    super.timeStepped(fromMs, toMs);
    this.store.timeAdvanced(this.clusterTimeMs);
  }

  /** Returns the shard's size as the group's quota counts it, in bytes. */
  bytesIn({ countsMemory }: Accounting): number {
    const { store } = this.store.state;
    return countsMemory ? store.memoryBytes : store.encodedBytes;
  }

  /** Executes a command that may grow the store by at most `freeBytes`, the unused part of the group's quota. */
  applyWithin(
    group: Accounting,
    freeBytes: number,
    command: SessionCommand<Operation>,
    context: ApplyContext,
  ): SessionResult<Outcome> {
    const { store } = this.store.state;
    return store.withSharedQuota(freeBytes, group.countsMemory, () => this.apply(command, context));
  }

  /**
   * Handles a disaster recovery before cluster version 10; later versions use `recovered`. The new sequence number
   * follows the log's time instead of the recovery's, so two recoveries of one state can issue the same numbers.
   */
  recoveredByLogTime(clusterTimeMs: number): void {
    this.resumeAt(shardScale.numbersPerMs * Math.max(this.clusterTimeMs, clusterTimeMs));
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
