/**
 * Types that every other module uses, as the Raft paper names them: terms, indexes, entries, configurations and the state on
 * stable storage (Figure 2, "State").
 *
 * @module
 */

/**
 * A member id: 1 to 64 characters, generated when a data directory is created. The id never changes. For example,
 * `n3#x7k20dm4q9ab` identifies a data directory of the node named `n3`. If a node loses its disk, it forgets its votes
 * and its acknowledged entries, so it must rejoin with a new id.
 */
export type NodeId = string;

/** Separates the name from the random part of a {@link NodeId}; no name contains it. */
export const idMark = "#";

/** Returns the name in a member id. */
export function nameOf(id: NodeId): string {
  const mark = id.indexOf(idMark);
  return mark < 0 ? id : id.slice(0, mark);
}

/**
 * A Raft term (paper, section 5.1). It is 0 before the first election, increases with each election, and never exceeds
 * 2^52.
 */
export type Term = number;

/** Position in the log. The first entry has index 1; 0 means "before the first entry". */
export type LogIndex = number;

/** Largest term or index that a node accepts from a peer. Arithmetic on larger numbers would soon lose precision. */
export const maxTerm = 2 ** 52;

/**
 * Index and term of an entry. By Log Matching (paper, section 5.3) two entries with equal index *and* term are the same, and so
 * are all entries before them. An index alone does not identify an entry.
 */
export interface EntryId {
  /** Position in the log. */
  readonly index: LogIndex;
  /** Term of the leader that created the entry. */
  readonly term: Term;
}

/** Whether two ids identify the same entry. */
export function isSameEntry(one: EntryId, other: EntryId): boolean {
  return one.index === other.index && one.term === other.term;
}

/** The position before the first entry. */
export const zeroEntryId: EntryId = { index: 0, term: 0 };

/**
 * The members of a cluster. While `outgoing` is not empty this is the joint configuration C_old,new of thesis section 4.3:
 * every decision then needs a majority of `voters` *and* a majority of `outgoing`.
 */
export interface Configuration {
  /** The voting members, sorted and without duplicates. Empty only in a log that has no configuration yet. */
  readonly voters: readonly NodeId[];
  /** The sorted voters of C_old while a joint configuration is active. Otherwise empty. */
  readonly outgoing: readonly NodeId[];
  /** Members that receive the log but do not vote; sorted, disjoint from the voters. */
  readonly learners: readonly NodeId[];
  /** The learners that are not promoted until an operator asks for it; sorted. Absent if there are none. */
  readonly nonVoters?: readonly NodeId[];
  /** Address of each member, `HOST:PORT`. The core does not use it. */
  readonly addresses: ReadonlyMap<NodeId, string>;
  /**
   * Addresses that members no longer use, newest first. With this list, a node can detect that an address in its
   * `peers` option is outdated.
   */
  readonly formerAddresses: readonly string[];
  /** The cluster version: all members support log entries up to this version; see `version.ts`. */
  readonly version: number;
}

/** An entry of the log. */
export type Entry = CommandEntry | NoOpEntry | ConfigurationEntry;

/** The fields common to every kind of {@link Entry}. */
export interface EntryHeader extends EntryId {
  /**
   * The leader's wall-clock time when it created the entry, in milliseconds since the Unix epoch. A later entry may
   * have an earlier timestamp. The state machine therefore uses *cluster time*, the highest timestamp applied so far,
   * which never goes backwards.
   */
  readonly clusterTimeMs: number;
  /**
   * A lower bound on the time that really passed between the previous timestamp in the log and this entry's timestamp,
   * in milliseconds. Present only if the wall clock may have jumped in between, so that replicas can distinguish the
   * jump from elapsed time. Added in cluster version 7.
   */
  readonly elapsedMs?: number;
}

/** An entry that carries a command of the state machine. */
export interface CommandEntry extends EntryHeader {
  /** Discriminates the union. */
  readonly kind: "command";
  /** The command, encoded; opaque to Raft. */
  readonly data: Uint8Array;
}

/** The empty entry with which a new leader commits the entries of earlier terms (thesis section 6.4; paper section 8). */
export interface NoOpEntry extends EntryHeader {
  /** Discriminates the union. */
  readonly kind: "noop";
}

/** An entry that changes the configuration; active as soon as it is appended (thesis section 4.1). */
export interface ConfigurationEntry extends EntryHeader {
  /** Discriminates the union. */
  readonly kind: "configuration";
  /** The configuration that is active from this entry on. */
  readonly configuration: Configuration;
  /**
   * Set if disaster recovery wrote this entry. Recovery starts a new cluster from a surviving log. If the former
   * cluster had committed entries beyond the end of that log, those entries are lost.
   */
  readonly isRecovery?: true;
  /**
   * Time of the recovery according to the operator's clock, in milliseconds since the Unix epoch. Added in cluster
   * version 7.
   */
  readonly recoveredAtMs?: number;
}

/**
 * The persistent state of Figure 2 without the log. It must be durable before any message that depends on it is sent.
 */
export interface HardState {
  /** Latest term this node has seen; only grows. */
  readonly currentTerm: Term;
  /** Candidate that received this node's vote in `currentTerm`, or null. */
  readonly votedFor: NodeId | null;
}

/** Metadata of a snapshot, which covers all entries up to and including `last`. */
export interface SnapshotMeta {
  /** The last entry the snapshot replaces (the paper's lastIncludedIndex and lastIncludedTerm). */
  readonly last: EntryId;
  /** The configuration active at `last`. */
  readonly configuration: Configuration;
}

/** The role of a node. A pre-candidate (thesis section 9.6) has not raised its term; a learner is always a follower. */
export type Role = "follower" | "preCandidate" | "candidate" | "leader";
