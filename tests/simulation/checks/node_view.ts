/**
 * The monitor's record of a node: its current incarnation (one run of its process, from start to exit), and the
 * promises (votes and acknowledged entries) that it made in all its incarnations.
 *
 * @module
 */
import type { RaftState } from "../../../raft/core/state.ts";
import {
  type ConfigurationEntry,
  type Entry,
  type EntryId,
  nameOf,
  type NodeId,
  type Term,
} from "../../../raft/core/types.ts";
import type { Storage } from "../../../raft/storage/storage.ts";
import { capture, type StateCapture } from "../invariants/core_invariants.ts";
import { DurableRecord } from "./durable_record.ts";

/** What a node has promised to others, which must outlive every crash. */
export class NodePromises {
  /** The candidate that the node voted for in each term, according to the messages it sent. */
  readonly votes: Map<Term, NodeId> = new Map();
  /** The latest term in which the node sent a vote. */
  votedTerm: Term = 0;
  /**
   * The last entry that the node acknowledged to others, or that it counted as durable. A log truncation moves it back.
   */
  durable: EntryId = { index: 0, term: 0 };
}

/** A change of a node's log since the last check. */
export interface LogChange {
  /** Truncated entries. */
  readonly removed: readonly EntryId[];
  /** Entries appended after the truncation. */
  readonly added: readonly Entry[];
}

type Configured = Pick<ConfigurationEntry, "index" | "configuration">;

/** One incarnation of a node, as an observer sees it. */
export class NodeView {
  /** The member id. A node gets a new one when it rejoins as a new member, for example after losing its disk. */
  readonly id: NodeId;
  /**
   * The node's name. Unlike the member id, it never changes. It also names the simulated machine that the node runs on.
   */
  readonly name: string;
  /** The member id and the incarnation number, for example `n1#k3#2` for the second incarnation. */
  readonly label: string;
  /** The core's state. */
  readonly state: RaftState;
  /** What the node has promised in this incarnation and in all earlier ones. */
  readonly promises: NodePromises;
  /** The entries that are certainly durable on the node's disk. */
  readonly disk: DurableRecord;
  /** The node's storage, or null until the node has written something in this incarnation. */
  storage: Pick<Storage, "status"> | null = null;
  /** The core's state before the current step. A step is the handling of one input, such as a message or a tick. */
  before: StateCapture;
  /** Whether the last log change truncated entries without a conflict. */
  wasShortened = false;
  /** Whether, before the current step, reads were waiting for a quorum to confirm this node's leadership. */
  hadReads = false;
  /** The terms of all entries seen in this incarnation, by index. Entries stay here after log compaction. */
  readonly #terms = new Map<number, Term>();
  #last: EntryId;
  /** The configurations seen in the log, which may since have left memory. */
  #configurations: Configured[] = [];

  constructor(id: NodeId, label: string, state: RaftState, promises: NodePromises) {
    this.id = id;
    this.name = nameOf(id);
    this.label = label;
    this.state = state;
    this.promises = promises;
    this.before = capture(state);
    const { log } = state;
    const evicted: EntryId[] = [];
    for (let index = log.snapshot.last.index + 1; index < log.firstIndex; index++) {
      evicted.push({ index, term: log.termAt(index) ?? 0 });
      const configuration = log.configurationAt(index);
      if (configuration !== log.configurationAt(index - 1)) this.#configurations.push({ index, configuration });
    }
    this.disk = new DurableRecord(log.snapshot.last.index, [
      ...evicted,
      ...log.slice(log.firstIndex, Infinity, Infinity),
    ]);
    this.#last = evicted.at(-1) ?? log.snapshot.last;
    for (const { index, term } of [log.snapshot.last, ...evicted]) this.#terms.set(index, term);
  }

  /** Returns the configurations of the entries after `index`, oldest first. */
  configurationsAfter(index: number): Configured[] {
    const { log } = this.state;
    const evicted = this.#configurations.filter((entry) => entry.index < log.firstIndex);
    const inMemory = log.slice(log.firstIndex, Infinity, Infinity).filter((entry) => entry.kind === "configuration");
    return [...evicted, ...inMemory].filter((entry) => entry.index > index);
  }

  /**
   * Returns the log's changes since the last call, or null if there are none. The first call reports all entries in
   * memory as added.
   */
  takeLogChange(): LogChange | null {
    const { log } = this.state;
    const { last } = log;
    const seen = this.#last;
    if (last.index === seen.index && last.term === seen.term) return null;
    let common = Math.min(seen.index, last.index);
    while (common > log.base.index && this.#terms.get(common) !== log.termAt(common)) common--;
    const removed: EntryId[] = [];
    for (let index = common + 1; index <= seen.index; index++) {
      const term = this.#terms.get(index);
      if (term !== undefined) removed.push({ index, term });
      this.#terms.delete(index);
    }
    this.wasShortened = removed.length > 0 && common === last.index && this.#terms.get(common) === last.term;
    const added = log.slice(Math.max(common + 1, log.firstIndex), Infinity, Infinity);
    for (const { index, term } of added) this.#terms.set(index, term);
    this.#configurations = this.#configurations.filter(({ index }) => index <= common)
      .concat(added.filter((entry) => entry.kind === "configuration"));
    this.#terms.set(last.index, last.term);
    this.#last = { index: last.index, term: last.term };
    return { removed, added };
  }

  /** Whether the node holds this entry, durably. */
  holdsDurably(id: EntryId): boolean {
    const { log } = this.state;
    if (!log.contains(id) || log.persistedIndex < id.index) return false;
    return id.index <= log.snapshot.last.index || this.disk.holds(id);
  }
}
