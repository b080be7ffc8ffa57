/**
 * Applies committed entries to the state machine in order, and restores snapshots at their place in that order. After
 * each entry, the queue checks the clock and pauses if its time is up, because one entry can take far longer than those
 * before it. A long backlog therefore does not delay heartbeats.
 *
 * @module
 */
import { invariant } from "../core/invariant.ts";
import {
  type Configuration,
  type Entry,
  type EntryId,
  type LogIndex,
  type SnapshotMeta,
  zeroEntryId,
} from "../core/types.ts";
import { countWork } from "../common/hooks/work.ts";
import type { NodeContext } from "./context.ts";

/** Committed entries and snapshots that are not applied yet. */
export class ApplyQueue {
  readonly #node: NodeContext;
  /** Batches of entries. The first {@link #offset} entries of the first batch have already been applied. */
  #batches: (readonly Entry[])[] = [];
  #offset = 0;
  /** The snapshot to restore before any batch is applied. */
  #snapshot: SnapshotMeta | null = null;
  #restoring: Promise<void> | null = null;
  /** The last entry of the snapshot that is being restored. */
  #target: EntryId | null = null;
  #last: EntryId;
  #configuration: Configuration;
  /**
   * Whether the queue has stopped, because an entry or a snapshot needs a newer cluster version than this node
   * supports. The remaining entries stay in the log, and are applied once the node runs a newer release.
   */
  #isStopped: boolean;

  /** Creates an empty queue. It assumes that the state machine starts from the newest stored snapshot. */
  constructor(node: NodeContext) {
    this.#node = node;
    const { last, configuration } = node.storage.initial.snapshot;
    this.#isStopped = configuration.version > node.version;
    this.#last = this.#isStopped ? zeroEntryId : last;
    this.#configuration = configuration;
  }

  /**
   * The last applied entry and the configuration in effect at that entry. An entry counts as applied
   * as soon as its application begins.
   */
  get applied(): SnapshotMeta {
    return { last: this.#last, configuration: this.#configuration };
  }

  /**
   * Returns {@link applied} as the metadata of a snapshot taken now. Throws unless `index` is the last applied index.
   */
  appliedAt(index: LogIndex): SnapshotMeta {
    const { applied } = this;
    invariant(!this.isRestoring, "cannot take a snapshot while another one is being restored");
    invariant(
      applied.last.index === index,
      `cannot take a snapshot at ${index}: the last applied entry is ${applied.last.index}`,
    );
    return applied;
  }

  /** Index of the last entry applied. */
  get appliedIndex(): LogIndex {
    return this.#last.index;
  }

  /**
   * The last entry that a read will see. Reads wait for a restore, so during a restore this is the snapshot's last
   * entry.
   */
  get readable(): EntryId {
    return this.#target ?? this.#last;
  }

  /** Whether a snapshot is being restored or is about to be. The state machine must not be read during that time. */
  get isRestoring(): boolean {
    return this.#restoring !== null || this.#snapshot !== null;
  }

  /** Whether {@link run} has something to do. */
  get hasWork(): boolean {
    return this.#restoring === null && (this.#snapshot !== null || this.#batches.length > 0);
  }

  /** Queues a snapshot and committed entries. A snapshot replaces everything queued before it. */
  add(snapshot: SnapshotMeta | null, entries: readonly Entry[]): void {
    if (snapshot !== null && this.#isTooNew(snapshot.configuration)) this.#isStopped = true;
    if (this.#isStopped) return;
    if (snapshot !== null) {
      this.#snapshot = snapshot;
      this.#batches = [];
      this.#offset = 0;
    }
    const end = entries.findIndex((entry) => entry.kind === "configuration" && this.#isTooNew(entry.configuration));
    if (end >= 0) this.#isStopped = true;
    const known = end < 0 ? entries : entries.slice(0, end);
    if (known.length > 0) this.#batches.push(known);
  }

  /** Applies at least one entry. Continues until the queue is empty, a restore starts or `deadlineMs` has passed. */
  run(deadlineMs: number): void {
    while (this.#restoring === null) {
      if (this.#snapshot !== null) return this.#startRestore(this.#snapshot);
      const batch = this.#batches[0];
      const entry = batch?.[this.#offset];
      if (entry === undefined) return;
      this.#apply(entry);
      if (++this.#offset === batch?.length) {
        this.#batches.shift();
        this.#offset = 0;
      }
      const nowMs = this.#node.clock.monotonicMs();
      if (nowMs >= deadlineMs) return;
    }
  }

  /** Resolves when no restore is running. */
  async idle(): Promise<void> {
    await this.#restoring;
  }

  #isTooNew({ version }: Configuration): boolean {
    return version > this.#node.version;
  }

  #apply(entry: Entry): void {
    const { index, term } = entry;
    const previous = this.#last.index;
    invariant(index === previous + 1, () => `committed entries must be consecutive: found ${index} after ${previous}`);
    if (entry.kind === "configuration") this.#configuration = entry.configuration;
    // Copy the id, because a reference to the entry would keep its command in memory.
    this.#last = { index, term };
    countWork();
    this.#node.applier.apply([entry]);
  }

  #startRestore(snapshot: SnapshotMeta): void {
    this.#snapshot = null;
    this.#target = snapshot.last;
    const { applier, storage, wake, fail } = this.#node;
    this.#restoring = applier.restore(snapshot, storage.readSnapshot()).then(
      () => {
        this.#restoring = null;
        this.#target = null;
        this.#last = snapshot.last;
        this.#configuration = snapshot.configuration;
        wake();
      },
      (error) => {
        this.#restoring = null;
        fail(error);
      },
    );
  }
}
