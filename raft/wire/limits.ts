/**
 * All limits of the wire protocol. A test asserts how they depend on each other. Those marked "(protocol)" bind every
 * implementation.
 *
 * @module
 */

const kibibyte = 1024;
const mebibyte = 1024 * kibibyte;

/** Limits that one side of a connection enforces on the other. Times in milliseconds, sizes in bytes. */
export interface WireLimits {
  /** Longest frame between peers (protocol). Holds a snapshot chunk or a full AppendEntries with room to spare. */
  readonly maxPeerFrameBytes: number;
  /** Longest frame from a client (protocol). Greater than the largest value that the store accepts. */
  readonly maxClientFrameBytes: number;
  /** Longest reply to a client (protocol). At least maxClientFrameBytes; pages of a range are as long as peers' frames. */
  readonly maxReplyFrameBytes: number;
  /** Longest frame of the handshake, when the sender is not known yet (protocol). */
  readonly maxHelloFrameBytes: number;
  /** Longest time from the connection to the end of the handshake. */
  readonly handshakeTimeoutMs: number;
  /** Longest time from the first to the last byte of a frame that arrives more slowly than `minBytesPerMs`. */
  readonly frameTimeoutMs: number;
  /** A client's frame, or one to a client, may take as long as it needs at this pace, and frameTimeoutMs more. */
  readonly minBytesPerMs: number;
  /**
   * The same between peers. Short, because after a damaged length the following frames look like the rest of one long frame,
   * and the link is deaf for this time. Enough for the longest frame at 1.4 MB/s.
   */
  readonly peerFrameTimeoutMs: number;
  /** A client is disconnected after this time without a request. */
  readonly idleTimeoutMs: number;
  /** Clients and servers send a ping after this time without sending, and close after twice as long without receiving (protocol). */
  readonly keepaliveMs: number;
  /** The same between peers, where a dead connection must be noticed soon after a partition has healed (protocol). */
  readonly peerKeepaliveMs: number;
  /** Connections of one role from one address that is not loopback. */
  readonly connectionsPerAddress: number;
  /** Connections of clients; the same number again may be in the handshake. */
  readonly maxConnections: number;
  /** Connections of role "peer", and the same number again of role "member". They do not count as clients'. */
  readonly reservedConnections: number;
  /** Requests of one connection that wait for their reply. At the limit, the server stops reading from it. */
  readonly maxInflightRequests: number;
  /** Bytes of those requests. At the limit, the server stops reading. */
  readonly maxInflightBytes: number;
  /** Bytes of replies queued on one connection. Beyond that, replies wait unencoded and the server stops reading. */
  readonly maxQueuedReplyBytes: number;
  /** A client is disconnected after reading none of its queued replies for this time. */
  readonly stalledClientTimeoutMs: number;
  /** How often the server checks whether a slow client has caught up. */
  readonly drainPollMs: number;
  /** Messages queued while a peer is dialled. Beyond that, the oldest is dropped. */
  readonly maxQueuedPeerMessages: number;
  /** Bytes queued to a peer. Beyond that, new messages are dropped while connected, and the oldest while dialling. */
  readonly maxQueuedPeerBytes: number;
  /** Longest time for dialling a peer. */
  readonly peerConnectTimeoutMs: number;
  /** Pause after the first failed dial. It doubles with each further failure, and half of it is random. */
  readonly minReconnectMs: number;
  /** The longest such pause. */
  readonly maxReconnectMs: number;
}

/** The default limits. */
export const wireLimits: WireLimits = {
  maxPeerFrameBytes: 4 * mebibyte,
  maxClientFrameBytes: 1.5 * mebibyte,
  maxReplyFrameBytes: 8 * mebibyte,
  maxHelloFrameBytes: 4 * kibibyte,
  handshakeTimeoutMs: 5_000,
  frameTimeoutMs: 30_000,
  minBytesPerMs: 50,
  peerFrameTimeoutMs: 3_000,
  idleTimeoutMs: 600_000,
  keepaliveMs: 20_000,
  peerKeepaliveMs: 1_500,
  connectionsPerAddress: 256,
  maxConnections: 4_096,
  reservedConnections: 256,
  maxInflightRequests: 4_096,
  maxInflightBytes: 64 * mebibyte,
  maxQueuedReplyBytes: 4 * mebibyte,
  stalledClientTimeoutMs: 30_000,
  drainPollMs: 5,
  maxQueuedPeerMessages: 4_096,
  maxQueuedPeerBytes: 64 * mebibyte,
  peerConnectTimeoutMs: 2_000,
  minReconnectMs: 50,
  maxReconnectMs: 1_000,
};

/** Longest name of a cluster, in characters (protocol). */
export const maxClusterNameLength = 128;
