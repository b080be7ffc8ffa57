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
 * A shard takes no steps ahead of the clock: if it is lost entirely, the clock alone must lead to a number above all
 * that it has issued. Its rate is lower than a cluster's, because the index of a page is the sum over all shards.
 */
const shardScale: SequenceScale = { numbersPerMs: 16, maxSteps: 0 };

/** What a group's quota counts. */
interface Accounting {
  /** See `GroupState.countsMemory`. */
  readonly countsMemory: boolean;
}

/** A shard with its data. */
export class HostedShard extends Sessions<Operation, Outcome, KvQuery, KvAnswer> {
  /** The shard's key/value store. */
  readonly store: KvMachine;
  /** How much memory the shard's sessions may use, in bytes. The group sets it before each command. */
  sessionAllowance: SessionLimits | null = null;

  /** The first cluster version whose members can decode the results in the restored sessions. */
  #resultsSince = 0;

  /** Creates an empty shard. */
  constructor(options: KvMachineOptions) {
    const store = new KvMachine({ ...options, isShard: true });
    super(store);
    this.store = store;
  }

  /** The first cluster version whose members can read what has been restored so far. */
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

  /** See `Sessions.timeStepped`. */
  override timeStepped(fromMs: number, toMs: number): void {
    super.timeStepped(fromMs, toMs);
    this.store.timeAdvanced(this.clusterTimeMs);
  }

  /** Returns the shard's size as the group's quota counts it, in bytes. */
  bytesIn({ countsMemory }: Accounting): number {
    const { store } = this.store.state;
    return countsMemory ? store.memoryBytes : store.encodedBytes;
  }

  /** Executes a command that may add at most `freeBytes`. */
  applyWithin(
    group: Accounting,
    freeBytes: number,
    command: SessionCommand<Operation>,
    context: ApplyContext,
  ): SessionResult<Outcome> {
    const { store } = this.store.state;
    return store.withSharedQuota(freeBytes, group.countsMemory, () => this.apply(command, context));
  }

  /** Stands in for `recovered` in logs before cluster version 10. It can resume twice at the same number. */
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
