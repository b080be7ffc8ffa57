/**
 * All limits of the wire protocol. A test asserts the relations between them. Limits marked "(protocol)" are binding
 * for every implementation.
 *
 * @module
 */

const kibibyte = 1024;
const mebibyte = 1024 * kibibyte;

/** Limits that one side of a connection enforces on the other. Times in milliseconds, sizes in bytes. */
export interface WireLimits {
  /** Longest frame between peers (protocol). Comfortably holds a snapshot chunk or a full AppendEntries. */
  readonly maxPeerFrameBytes: number;
  /** Longest frame from a client (protocol). Greater than the largest value that the store accepts. */
  readonly maxClientFrameBytes: number;
  /**
   * Longest reply to a client (protocol). At least maxClientFrameBytes; a page of a range can be as long as a peer
   * frame.
   */
  readonly maxReplyFrameBytes: number;
  /** Longest frame of the handshake, when the sender is not known yet (protocol). */
  readonly maxHelloFrameBytes: number;
  /** Timeout for the handshake, counted from the moment of connecting. */
  readonly handshakeTimeoutMs: number;
  /** Longest time from the first to the last byte of a frame that arrives more slowly than `minBytesPerMs`. */
  readonly frameTimeoutMs: number;
  /** A frame from or to a client may take as long as it needs at this rate, plus frameTimeoutMs. */
  readonly minBytesPerMs: number;
  /**
   * The frame timeout between peers. It is short because, after a corrupted length, the following frames look like the
   * rest of one long frame, and the link delivers nothing until the timeout. It suffices for the longest frame at 1.4
   * MB/s.
   */
  readonly peerFrameTimeoutMs: number;
  /** A client is disconnected after this time without a request. */
  readonly idleTimeoutMs: number;
  /** Clients and servers send a ping after this time without sending, and close after twice as long without receiving (protocol). */
  readonly keepaliveMs: number;
  /**
   * The keepalive interval between peers, which must detect a dead connection soon after a partition heals (protocol).
   */
  readonly peerKeepaliveMs: number;
  /** Maximum connections per role from one non-loopback address. */
  readonly connectionsPerAddress: number;
  /** Maximum client connections. The same number of connections may additionally be in the handshake. */
  readonly maxConnections: number;
  /** Maximum connections for each of the roles "peer" and "member". They do not count toward maxConnections. */
  readonly reservedConnections: number;
  /** Maximum requests in flight on one connection. At the limit, the server stops reading from it. */
  readonly maxInflightRequests: number;
  /** Maximum total size of those requests. At the limit, the server stops reading. */
  readonly maxInflightBytes: number;
  /**
   * Maximum bytes of replies queued on one connection. Beyond that, replies wait unencoded and the server stops
   * reading.
   */
  readonly maxQueuedReplyBytes: number;
  /** A client is disconnected after reading none of its queued replies for this time. */
  readonly stalledClientTimeoutMs: number;
  /** How often the server checks whether a slow client has caught up. */
  readonly drainPollMs: number;
  /** Maximum messages queued while a peer is being dialled. Beyond that, the oldest is dropped. */
  readonly maxQueuedPeerMessages: number;
  /**
   * Maximum bytes queued for a peer. Beyond that, the newest messages are dropped if connected, the oldest if dialling.
   */
  readonly maxQueuedPeerBytes: number;
  /** Timeout for dialling a peer. */
  readonly peerConnectTimeoutMs: number;
  /** Backoff after the first failed dial. It doubles with each further failure, and half of it is random jitter. */
  readonly minReconnectMs: number;
  /** Maximum backoff between dials. */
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
