/**
 * All limits of the wire protocol. A test asserts the relations between them. Limits marked "(protocol)" are part of
 * the protocol, so every implementation must use the same values.
 *
 * @module
 */

const kibibyte = 1024;
const mebibyte = 1024 * kibibyte;

/** Limits that one side of a connection enforces on the other. Times are in milliseconds and sizes are in bytes. */
export interface WireLimits {
  /** Maximum size of a frame between peers (protocol). A snapshot chunk or a full AppendEntries fits comfortably. */
  readonly maxPeerFrameBytes: number;
  /** Maximum size of a frame from a client (protocol). It is greater than the largest value that the store accepts. */
  readonly maxClientFrameBytes: number;
  /**
   * Maximum size of a reply to a client (protocol). It is at least `maxClientFrameBytes`, and must also be large enough
   * for one page of a range query. Such a page can be as large as a peer frame.
   */
  readonly maxReplyFrameBytes: number;
  /** Maximum size of a handshake frame (protocol). It applies until the handshake has identified the sender. */
  readonly maxHelloFrameBytes: number;
  /** Timeout for the handshake, counted from the moment of connecting. */
  readonly handshakeTimeoutMs: number;
  /**
   * Timeout from the first to the last byte of a frame. The timeout is extended as the frame's bytes arrive; see
   * `minBytesPerMs`.
   */
  readonly frameTimeoutMs: number;
  /**
   * Minimum transfer rate for frames from or to a client. Every `minBytesPerMs` bytes that arrive extend the frame's
   * timeout by 1 ms, so a frame that arrives at this rate never times out.
   */
  readonly minBytesPerMs: number;
  /**
   * The frame timeout between peers. It is short, to limit the delay that a corrupted length prefix can cause. If a
   * length prefix is too large, the receiver mistakes the following frames for the rest of one long frame. It then
   * delivers no message until the timeout expires. The timeout is still long enough to transfer the largest frame at
   * 1.4 MB/s.
   */
  readonly peerFrameTimeoutMs: number;
  /** Idle timeout. The server disconnects a client that has sent no request for this long. */
  readonly idleTimeoutMs: number;
  /**
   * Keepalive interval between clients and servers (protocol). Each side pings if it has sent nothing for this long,
   * and closes the connection if it has received nothing for twice this long.
   */
  readonly keepaliveMs: number;
  /**
   * Keepalive interval between peers (protocol). It is short, because peers must detect a dead connection soon after a
   * partition heals.
   */
  readonly peerKeepaliveMs: number;
  /**
   * Maximum number of client connections. Connections that are still in the handshake are counted separately. Their
   * limit is at most this number, and is lower while most client slots are in use (see `connection_slots.ts`).
   */
  readonly maxConnections: number;
  /**
   * The fraction of `maxConnections` that one non-loopback address may use, so that one host cannot lock out the
   * others.
   */
  readonly addressShare: number;
  /**
   * The number of sockets that the port may have open in addition to `maxConnections`. These sockets are for members,
   * and for connections that are in the handshake or closing. The number is at least four times `reservedConnections`.
   */
  readonly extraConnections: number;
  /**
   * Maximum number of connections with the role "peer", which carry Raft messages. The same limit applies separately to
   * connections with the role "member", which carry requests about members and their logs. These connections do not
   * count toward `maxConnections`.
   */
  readonly reservedConnections: number;
  /** Maximum requests in flight on one connection. At the limit, the server stops reading from that connection. */
  readonly maxInflightRequests: number;
  /** Maximum total size of the requests in flight on one connection. At the limit, the server stops reading. */
  readonly maxInflightBytes: number;
  /**
   * Maximum size of the encoded replies queued on one connection. Above this limit, the server queues further replies
   * without encoding them, and stops reading.
   */
  readonly maxQueuedReplyBytes: number;
  /**
   * Timeout for stalled clients. The server disconnects a client that has read none of its queued replies for this
   * long.
   */
  readonly stalledClientTimeoutMs: number;
  /**
   * Polling interval for a slow client. At each poll, the server sends further replies if the client has read enough of
   * the earlier ones.
   */
  readonly drainPollMs: number;
  /** Maximum messages queued while a peer is being dialled. Beyond this limit, the oldest message is dropped. */
  readonly maxQueuedPeerMessages: number;
  /**
   * Maximum bytes queued for a peer. Above this limit, a connected link drops new messages, and a link that is still
   * dialling drops the oldest messages.
   */
  readonly maxQueuedPeerBytes: number;
  /** Initial timeout for dialling a peer. The timeout grows if dials keep timing out. */
  readonly peerConnectTimeoutMs: number;
  /**
   * Backoff after the first failed dial. The backoff doubles with each further failure. Half of each backoff is random
   * jitter.
   */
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
  maxConnections: 4_096,
  addressShare: 3 / 4,
  extraConnections: 16_384,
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

/** The longest round-trip time at which the default settings work, in milliseconds. */
export const maxRoundTripMs = 600;

/** The default timeout for one round trip, in milliseconds: a step of a dial, or a request that needs no disk access. */
export const roundTripTimeoutMs = maxRoundTripMs + 400;

/** Maximum length of a cluster name, in characters (protocol). */
export const maxClusterNameLength = 128;

/** A cluster may have any number of non-voters, but a handshake lists at most this many (protocol). */
export const maxListedNonVoters = 16;

/** Below this size, a list of addresses leaves space for one more, however long the other fields of the reply are. */
const shortListBytes = 1_536;

/** Whether a handshake reply certainly lists all members, because its list is within the limits of count and size. */
export function listsAllMembers(
  { addresses, nonVoterCount = 0 }: {
    readonly addresses: readonly string[];
    readonly nonVoterCount?: number | undefined;
  },
): boolean {
  const listBytes = new TextEncoder().encode(addresses.join()).length;
  return nonVoterCount < maxListedNonVoters && listBytes < shortListBytes;
}
