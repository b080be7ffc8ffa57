/**
 * The interfaces between a node and its membership logic in `raft/members/`.
 *
 * @module
 */
import type { Membership } from "../core/configuration.ts";
import type { Configuration, ConfigurationEntry, Entry, EntryId, LogIndex, NodeId, Term } from "../core/types.ts";
import type { ProposeCallback } from "./commands.ts";
import type { ReadIndexCallback } from "./reads.ts";
import type { NodeStatus } from "./status.ts";

/** The cluster as a node sees it. */
export interface ClusterView {
  /** The leader that the node follows, possibly itself; null if there is none. */
  readonly leader: NodeId | null;
  /** The latest configuration in its log. */
  readonly configuration: Configuration;
}

/** A running node, as its membership logic sees it. */
export interface ManagedNode {
  /** Its member id. */
  readonly id: NodeId;
  /** The part of its log that other nodes may read. */
  readonly readableState: ReadableState;
  /** Its status. */
  status(): NodeStatus;
  /** See `RaftNode.hasCaughtUp`. */
  readonly hasCaughtUp: boolean;
  /** See `RaftNode.changeConfiguration`. */
  changeConfiguration(membership: Membership, callback: ProposeCallback): void;
  /** See `RaftNode.transferLeadership`. */
  transferLeadership(to: NodeId): void;
  /** See `RaftNode.handOver`. */
  handOver(): Promise<void>;
  /** See `RaftNode.readIndex`. */
  readIndex(callback: ReadIndexCallback, timeoutMs: number): void;
}

/** What other nodes may read of a running node's log. It changes while the node runs. */
export interface ReadableState {
  /** Latest term the node has seen. */
  readonly currentTerm: Term;
  /** Its log. */
  readonly log: {
    /** Index of the first entry that is not compacted away. */
    readonly firstIndex: LogIndex;
    /** The last entry. */
    readonly last: EntryId;
    /** Term of the entry at `index`; undefined if it is compacted away or does not exist yet. */
    termAt(index: LogIndex): Term | undefined;
    /** Entries from index `from` on. */
    slice(from: LogIndex, maxEntries: number, maxBytes: number): readonly Entry[];
  };
}

/** Decides whether a node takes part, and with which member id; see `raft/members/`. */
export interface MembersPort {
  /**
   * Resolves when the node belongs to a cluster: to the cluster's first entry if the node's log may lack it. Before,
   * the node receives and sends nothing. Rejects with the error that stops the node.
   */
  readonly entered: Promise<ConfigurationEntry | null>;
  /** What the node waits for and what to do next, as text for operators; empty for a member in service. */
  readonly waiting: string;
  /** Whether another cluster continues this one: the node serves nothing. */
  readonly isContinued?: boolean;
  /** Called once with the node, before it runs. */
  attach(node: ManagedNode): void;
  /** Called when the leader or the configuration has changed. */
  changed(view: ClusterView): void;
  /** Called once per election timeout. */
  tick(): void;
  /**
   * Raises the cluster's version if all members understand it, and were found to at each call of the last
   * `understoodForMs`, 0 unless given. Resolves to the obstacle, or null. See `core/version.ts`.
   */
  raiseVersion(version: number, understoodForMs?: number): Promise<VersionObstacle | null>;
}

/**
 * How long all members must have understood a version before a leader raises the cluster's to it unasked, in milliseconds: the time in
 * which an operator may find out that the older release was better.
 */
export const defaultUpgradeAfterMs: number = 10 * 60 * 1000;

/** Why a cluster's version cannot be raised. */
export type VersionObstacle = "notUnderstood" | "notLeader" | "configurationChangeInProgress";
