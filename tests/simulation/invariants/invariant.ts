/**
 * The interface of a safety check. It is notified of every event on every node, and returns a description of the
 * problem, or null.
 *
 * @module
 */
import type { Message } from "../../../raft/core/message.ts";
import type { Entry, EntryId } from "../../../raft/core/types.ts";
import type { ApplyContext } from "../../../raft/rsm/machine/state_machine.ts";
import type { StateCapture } from "./core_invariants.ts";
import type { NodeView } from "../checks/node_view.ts";
import type { KvCommand, KvResult } from "../checks/observation.ts";

/** A command that a replica has just executed. */
export interface Execution {
  /** The replica's label: its member id, followed by how often its process has started. Example: `n2#k3#2`. */
  readonly replica: string;
  /**
   * Index of the previous command on the same replica. It is null for the first command after a start or after a
   * snapshot was restored.
   */
  readonly previousIndex: number | null;
  readonly command: KvCommand;
  /** The index, term and timestamp (cluster time) of the command's log entry. */
  readonly context: ApplyContext;
  /** The command's result. */
  readonly result: KvResult;
  /**
   * Hash of the state before the command. It is null for the first command after a start or after a snapshot was
   * restored.
   */
  readonly hashBefore: string | null;
  /** Hash of the state after the command. */
  readonly hashAfter: string;
}

/** One property that must never be violated. Each hook returns what is wrong, or null. */
export interface Invariant {
  /** The name used in reports. */
  readonly name: string;
  /** A node has started, and its Raft core was restored from disk. */
  started?(node: NodeView): string | null;
  /** A node's Raft core has taken a step: it has handled one input, such as a message, a tick or a proposal. */
  stepped?(node: NodeView, before: StateCapture): string | null;
  /** A step has changed the log: `removed` was truncated, then `added` was appended. Called before `stepped`. */
  logChanged?(node: NodeView, removed: readonly EntryId[], added: readonly Entry[]): string | null;
  /** A node hands a message to its transport. */
  sent?(node: NodeView, message: Message): string | null;
  /** A core has handled a message. */
  received?(node: NodeView, message: Message): string | null;
  /** A leader has answered a read under its lease, without contacting a quorum. */
  readByLease?(node: NodeView): string | null;
  /** A replica has executed a command. */
  executed?(execution: Execution): string | null;
}
