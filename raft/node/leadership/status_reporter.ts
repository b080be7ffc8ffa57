/**
 * Notices changes of a node's role, term, leader and configuration, and reports each once.
 *
 * @module
 */
import type { NodeId, Role, Term } from "../../core/types.ts";
import type { NodeContext } from "../contracts/context.ts";
import type { HandOver } from "./hand_over.ts";
import type { LeaderContact } from "./leader_contact.ts";
import type { ClusterView } from "../contracts/members_port.ts";
import type { Reads } from "../pending/reads.ts";

/** Those who must learn of a change, besides the membership logic. */
interface Listeners {
  readonly contact: LeaderContact;
  readonly handOver: HandOver;
  readonly reads: Reads;
  /** Calls the program's `onStatus`. */
  readonly onStatus: () => void;
}

/** Compares the core's state with what was last reported. */
export class StatusReporter {
  readonly #node: NodeContext;
  readonly #listeners: Listeners;
  /** The view last reported to `members`. */
  #view: ClusterView | null = null;
  /** The status last reported to `onStatus`. */
  #status: { readonly role: Role; readonly term: Term; readonly leader: NodeId | null; readonly isRemoved: boolean };

  constructor(node: NodeContext, listeners: Listeners) {
    this.#node = node;
    this.#listeners = listeners;
    this.#status = {
      role: "follower",
      term: node.storage.initial.hardState.currentTerm,
      leader: null,
      isRemoved: false,
    };
  }

  /** The leader as last reported. */
  get leader(): NodeId | null {
    return this.#status.leader;
  }

  /** Called at the end of each turn. */
  report(): void {
    const { raft, members, wake } = this.#node;
    const { contact, handOver, reads, onStatus } = this.#listeners;
    const { role, currentTerm: term, leader, log: { configuration } } = raft;
    if (leader !== this.#view?.leader || configuration !== this.#view.configuration) {
      this.#view = { leader, configuration };
      members?.changed(this.#view);
    }
    if (role !== "leader" && leader !== null) handOver.endWait();
    const last = this.#status;
    const isRemoved = members?.isRemoved === true;
    if (role === last.role && term === last.term && leader === last.leader && isRemoved === last.isRemoved) return;
    this.#status = { role, term, leader, isRemoved };
    if (role === "leader") contact.heard(raft.firstIndexOfTerm ?? 0, term);
    if (leader !== null && leader !== last.leader) {
      reads.restart();
      if (reads.hasWaiting) wake();
    }
    onStatus();
  }

  /** A stopped node knows no leader. If it was the leader, the program must end what only a leader may do. */
  reportStop(): void {
    const { role } = this.#status;
    this.#status = { ...this.#status, role: "follower", leader: null };
    try {
      if (role === "leader") this.#listeners.onStatus();
    } catch {
      // An exception of this callback stops the node, which has happened already.
    }
  }
}
