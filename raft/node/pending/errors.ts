/**
 * A command can fail in two ways. If it was *not done*, it can safely be retried on any node. If its outcome is
 * *unknown*, it may have been executed already, or may be executed later.
 *
 * A node stops with an error if it has lost acknowledged data, or has diverged from the other replicas
 * (`replica_check.ts`).
 *
 * @module
 */
import { rejoinAdvice } from "../../common/errors/advice.ts";
import { nameOf, type NodeId } from "../../core/types.ts";
import type { RefusalReason } from "../../core/message.ts";
import { shareAcrossCopies } from "../../common/errors/errors.ts";

/** Why a command was not executed, or a read not served. */
export type NotDoneReason =
  /** "notLeader", "overloaded", "transferringLeadership": the leader did not append the command. */
  | RefusalReason
  /** Not all members support the command yet: the cluster is being upgraded. */
  | "unsupportedVersion"
  /** Another leader's entry was committed in the command's place. */
  | "slotLost"
  /** The command is larger than `maxCommandBytes`. */
  | "tooLarge"
  /**
   * The leader's disk is full. Commands are accepted again once the disk has free space or another node is the leader.
   */
  | "diskFull"
  /** A stale read was refused because the node is not a member, or has not caught up with a leader since it started. */
  | "notCaughtUp"
  /** The node has stopped. */
  | "stopped"
  /** The caller's signal was aborted before the command was proposed. */
  | "aborted"
  /** No leader was found, or no leader confirmed the read, before the caller's timeout. */
  | "timeout";

/** Why it is unknown whether a command was executed. */
export type UnknownReason =
  /** The caller's timeout expired before the node learned whether the command's entry was committed. */
  | "timeout"
  /**
   * Contact with the leader was lost while the command was being forwarded. Also reported by `submitDecoded` when the
   * leader loses its quorum. `submit` and `propose` keep waiting then, because the next leader may reveal the outcome.
   */
  | "noQuorum"
  /** The node stopped before it learned the outcome. */
  | "stopped"
  /** A snapshot from another node replaced the part of the log that contained the command. */
  | "compacted"
  /** The caller's signal was aborted after the command had been proposed. */
  | "aborted";

/** The outcome of a command. */
export type SubmitOutcome<Result> =
  /** The command was committed, and executed on this node. */
  | { readonly kind: "done"; readonly result: Result }
  /** The command was not executed and never will be. It can be retried at `leader`. */
  | { readonly kind: "notDone"; readonly reason: NotDoneReason; readonly leader: NodeId | null }
  /** The command may have been executed already, or may be executed later. */
  | { readonly kind: "unknown"; readonly reason: UnknownReason };

/** The outcome of a read. */
export type ReadOutcome<Answer> =
  /** The machine's answer. */
  | { readonly kind: "done"; readonly answer: Answer }
  /** The machine's `query` threw. */
  | { readonly kind: "failed"; readonly error: unknown }
  /** The read was not served. It is safe to retry on this node or on `leader`. */
  | { readonly kind: "notDone"; readonly reason: NotDoneReason; readonly leader: NodeId | null };

const notDoneMessages: Readonly<Record<NotDoneReason, string>> = {
  notLeader: "this node is not the leader",
  overloaded: "too many commands are waiting to be committed or applied; try again later",
  transferringLeadership: "leadership is being transferred; try again soon",
  configurationChangeInProgress: "another configuration change is in progress; try again later",
  unsupportedVersion: "not all members support the command; upgrade all members to the newest version",
  slotLost: "this node lost leadership, and another entry took the command's place; submit it again",
  tooLarge: "the command is larger than maxCommandBytes",
  diskFull:
    "the leader's disk is full, or its data directory is gone; see its log, or try again when another node leads",
  notCaughtUp: "this node is not a member, or has not heard from a leader since it started; ask another node",
  stopped: "this node has stopped",
  aborted: "the signal was aborted before the command was proposed",
  timeout: "no leader confirmed the request in time; try again or ask another node",
};

const unknownMessages: Readonly<Record<UnknownReason, string>> = {
  timeout: "it was proposed, but the timeout expired before its outcome was known",
  noQuorum: "the leader that proposed it lost its quorum, or its answer did not reach this node",
  stopped: "this node stopped before the outcome was known",
  compacted: "a snapshot from the leader replaced that part of the log",
  aborted: "the signal was aborted after the command had been proposed",
};

/** The command was not executed and never will be, or the read was not served. Retrying is safe. */
export class NotDoneError extends Error {
  /** The class name, for logs. */
  override readonly name = "NotDoneError";
  /** Why the command was not executed. */
  readonly reason: NotDoneReason;
  /** The leader, if known. The command can be retried there. */
  readonly leader: NodeId | null;

  /** Created by the replicated state machine. */
  constructor(reason: NotDoneReason, leader: NodeId | null, options?: ErrorOptions) {
    const leaderless = reason === "notLeader"
      ? ", and knows of no leader; check that a majority of the nodes is running"
      : "";
    const hint = leader === null ? leaderless : `; the leader is ${leader}`;
    super(`Not done: ${notDoneMessages[reason]}${hint}`, options);
    this.reason = reason;
    this.leader = leader;
  }

  static {
    shareAcrossCopies(this, "NotDoneError");
  }
}

/** The command may have been executed already, or may be executed later. Retrying may execute it twice. */
export class UnknownOutcomeError extends Error {
  /** The class name, for logs. */
  override readonly name = "UnknownOutcomeError";
  /** Why the outcome is unknown. */
  readonly reason: UnknownReason;

  /** Created by the replicated state machine. */
  constructor(reason: UnknownReason, options?: ErrorOptions) {
    super(`Cannot tell whether the command was executed: ${unknownMessages[reason]}`, options);
    this.reason = reason;
  }

  static {
    shareAcrossCopies(this, "UnknownOutcomeError");
  }
}

/**
 * The node's data directory lacks entries or votes that the node has acknowledged. Either the directory is an older
 * copy, or the disk has lost data that it reported as durable. The node stops, because acknowledged writes could
 * otherwise be lost. It does not modify the directory.
 */
export class LostDataError extends Error {
  /** The class name, for logs. */
  override readonly name = "LostDataError";

  /** Creates the error for member `id`; `reason` describes how the loss was detected. */
  constructor(id: NodeId, reason: string) {
    const name = nameOf(id);
    super(
      `Cannot continue as ${name}: its data directory lacks data that it has acknowledged (${reason}). ` +
        `If the cluster still has a leader, and thus all writes, ${rejoinAdvice({ name })}. It then catches up.`,
    );
  }

  static {
    shareAcrossCopies(this, "LostDataError");
  }
}
