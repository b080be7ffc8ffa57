/**
 * The interface through which a node sends and receives Raft messages.
 *
 * @module
 */
import type { PeerMessage } from "../core/message.ts";
import type { NodeId } from "../core/types.ts";
import type { ForwardChannel } from "./forward_messages.ts";

/** Carries messages between nodes. May lose, delay, duplicate and reorder them; never blocks the sender. */
export interface Transport extends AsyncDisposable {
  /**
   * Starts delivering messages for this node. It is called once. If the transport detects that a peer's process has
   * exited, it calls `gone`. This detection is optional and may have false positives.
   */
  start(deliver: (message: PeerMessage) => void, gone?: (peer: NodeId) => void): void;
  /**
   * Queues a message for `message.to`. Drops the message if that node is unknown or unreachable, or if the send queue
   * for that node is full.
   */
  send(message: PeerMessage): void;
  /**
   * Needed for `forward: true`. It is separate, so that a program's own transport never sees these messages.
   *
   * @internal
   */
  readonly forwarding?: ForwardChannel;
  /** Closes all connections. */
  [Symbol.asyncDispose](): Promise<void>;
}
