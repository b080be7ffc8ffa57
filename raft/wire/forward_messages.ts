/**
 * The messages with which a member passes commands to the leader (`node/proposals/forwarder.ts`), or slows them down
 * (`node/proposals/follower_limits.ts`). They are not part of Raft, and the core never sees them. `message_codec.ts` has the format.
 *
 * @module
 */
import type { MessageHeader, PeerMessage } from "../core/message.ts";
import type { EntryId, LogIndex, NodeId } from "../core/types.ts";

/** Why a leader does not append a command. */
export const refusals = [
  "notLeader",
  "transferringLeadership",
  "overloaded",
  "configurationChangeInProgress",
  "stopped",
  "diskFull",
  "tooLarge",
] as const;

/** One of the {@link refusals}. */
export type Refusal = (typeof refusals)[number];

/** A command on its way to the leader. */
export interface ForwardedCommand {
  /** The remaining time of the call, in whole milliseconds. */
  readonly timeoutMs: number;
  readonly data: Uint8Array;
}

/** Passes commands to the leader of `term`. Without commands it is a *poll*, which only asks for a reply. */
export interface Forward extends MessageHeader {
  readonly type: "Forward";
  /** A random number that identifies the sender's process. */
  readonly run: number;
  /** The stream that the leader has granted; 0 asks for one. */
  readonly stream: number;
  /** The sequence number of the first command, or of the next one if there is none. A process uses each number once. */
  readonly first: number;
  readonly commands: readonly ForwardedCommand[];
}

/** What the leader did with one command. */
export type ForwardAnswer =
  | { readonly kind: "accepted"; readonly sequence: number; readonly entry: EntryId }
  | { readonly kind: "refused"; readonly sequence: number; readonly reason: Refusal };

/** Grants a stream, and answers its commands. `term` is the term in which the stream was granted. */
export interface ForwardReply extends MessageHeader {
  readonly type: "ForwardReply";
  /** Echo of {@link Forward.run}. */
  readonly run: number;
  /** The number of the stream. Numbers start at 1, and ascend within a term. */
  readonly stream: number;
  /** No later reply answers a command with a lower sequence number. It is 0 until the stream is used. */
  readonly settledBelow: number;
  readonly answers: readonly ForwardAnswer[];
}

/** The progress of a follower's state machine. Sent to the leader of `term` while the machine is behind. */
export interface ApplyReport extends MessageHeader {
  readonly type: "ApplyReport";
  readonly appliedIndex: LogIndex;
  /** The machine's recent time per entry, in whole nanoseconds; 0 if it has caught up, or its pace is unknown. */
  readonly paceNs: number;
}

/** Converts {@link ApplyReport.paceNs}. */
export const nsPerMs = 1e6;

/** Any message of a {@link ForwardChannel}. */
export type ForwardMessage = Forward | ForwardReply | ApplyReport;

/** Whether a message belongs to a {@link ForwardChannel}. */
export function isForwardMessage(message: PeerMessage | ForwardMessage): message is ForwardMessage {
  return message.type === "Forward" || message.type === "ForwardReply" || message.type === "ApplyReport";
}

/** Carries these messages on the links of a transport. Like Raft's messages, they may be lost, delayed or repeated. */
export interface ForwardChannel {
  /** Starts delivering messages. Until then, they are dropped. */
  start(deliver: (message: ForwardMessage) => void): void;
  send(message: ForwardMessage): void;
  /** Whether the link to a member is open. */
  isConnected(member: NodeId): boolean;
}
