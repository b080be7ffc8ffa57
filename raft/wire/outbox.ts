/**
 * The send queue for one peer. It keeps heartbeats, votes and replies from waiting behind entries and snapshots.
 *
 * A leader needs half a second to send a 1 MB value at 16 Mbit/s. Heartbeats queued behind it would arrive too late,
 * and the followers would start an election. Bytes that the operating system or a router has accepted cannot be
 * overtaken, and these buffers hold megabytes. So:
 *
 * - The bytes in flight are limited to a *window* that the link can deliver in about {@link delayMs}. The rest is
 *   queued here.
 * - Queued messages are sent in parts, and short messages are interleaved with them.
 *
 * The link's speed is estimated from numbered pings: a ping's round-trip time is the time that the link needed to
 * deliver the bytes in flight before it. This is delay-based congestion control (RFC 6817, BBR). The window never
 * shrinks below {@link minWindowBytes}, because a busy process also replies late.
 *
 * On a high-latency link most of the window is in transit, not queued. If the whole window were sent in one burst after
 * a pause, it would queue for a full round trip, which may exceed an election timeout. So such a link is paced, in
 * bursts of {@link burstMs} with heartbeats in between.
 *
 * **A heartbeat has two purposes.** It asserts leadership, which may overtake queued entries. It also states how far
 * the log has been sent, which must not: a follower that lacks the preceding entries would reject the heartbeat, and
 * the entries would be resent. So while entries are queued, a copy without a log position (like the heartbeats during a
 * snapshot) is sent immediately, and the original heartbeat stays behind the entries.
 *
 * @module
 */
import type { AppendEntries, PeerMessage } from "../core/message.ts";
import { zeroEntryId } from "../core/types.ts";
import type { Clock } from "../ports/clock.ts";
import { encodeNumberedPing, encodePart, frameHeaderBytes } from "./frame.ts";
import { encodeMessageFrame } from "./message_codec.ts";

/** Target queueing delay for a short message, in milliseconds: a sixth of the default election timeout. */
const delayMs = 50;

/** Minimum and maximum bytes in flight. The minimum takes 130 ms at 1 Mbit/s. */
const minWindowBytes = 16 * 1024;
const maxWindowBytes = 8 * 1024 * 1024;

/**
 * While there is no queueing delay, the window grows per round trip by the bytes that the link delivers in this time,
 * in milliseconds: a third of the default election timeout. Each step grows or shrinks it by at most a factor of
 * {@link maxChange}.
 */
const growthMs = 100;
const maxChange = 4;

/** The longest burst on a link whose round trip is longer than this, in milliseconds: two default heartbeat intervals. */
const burstMs = 100;
/** The pacing rate as a multiple of the link's estimated rate: above 1, so that the window can grow. */
const pacingGain = 2;

/** Number of parts per window, and the minimum size of a part. */
const partsPerWindow = 4;
const minPartBytes = 4 * 1024;

/** A ping that has not been answered yet. */
interface Ping {
  readonly number: number;
  readonly atMs: number;
  /** Bytes sent on the connection before this ping, and how many of them were in flight. */
  readonly sentBytes: number;
  readonly inFlightBytes: number;
  /** Whether the window was holding back bytes. If not, the reply does not show that a larger window would fit. */
  readonly isFull: boolean;
}

/** A queued message. */
interface QueuedMessage {
  readonly frame: Uint8Array;
  /** Bytes of its item that were sent in parts. */
  sentBytes: number;
  /** The deduplication key, which identifies a snapshot chunk or a heartbeat; otherwise empty. */
  readonly key: string;
}

const heartbeatKey = "heartbeat";

/** Sends messages on an open connection to a peer of version `partsVersion` or later. */
export class Outbox {
  readonly #write: (frame: Uint8Array) => void;
  readonly #clock: Clock;
  #waiting: QueuedMessage[] = [];
  /** Total size of the queued messages. */
  #waitingBytes = 0;
  /**
   * The highest term of any message; 0 before the first. Frames queued while dialling have unknown terms, and are kept.
   */
  #term = 0;
  #windowBytes = minWindowBytes;
  /** Bytes written, and how many of them are known to have arrived. */
  #sentBytes = 0;
  #arrivedBytes = 0;
  readonly #pings: Ping[] = [];
  #lastPing = 0;
  /** The latest ping when the window last shrank. Replies to earlier pings reflect the larger window. */
  #lastPingBeforeShrink = 0;
  /** #sentBytes at the last ping. */
  #pingedBytes = 0;
  /** The minimum round-trip time: the link's latency without queueing delay. */
  #minRoundTripMs = Infinity;
  /** Bytes of the current burst that pacing has not yet released, as of #pacedAtMs (a leaky bucket). */
  #burstBytes = 0;
  #pacedAtMs = 0;

  /** `write` sends a frame. */
  constructor(write: (frame: Uint8Array) => void, clock: Clock) {
    this.#write = write;
    this.#clock = clock;
    this.#ping();
  }

  /** Number of queued bytes. */
  get queuedBytes(): number {
    return this.#waitingBytes;
  }

  /** Sends or queues a message. `frame` is its encoding. */
  send(message: PeerMessage, frame: Uint8Array): void {
    // Queued messages from an earlier term are obsolete.
    if (this.#term > 0 && message.term > this.#term) this.#clear();
    this.#term = Math.max(this.#term, message.term);
    const key = keyOf(message);
    // Send a ping with each heartbeat, in case the ping that would open the window was lost, or its reply was.
    const isPingDue = message.type === "AppendEntries" && message.entries.length === 0 && this.#waiting.length > 0;
    if (isPingDue) this.#ping();
    if (key === null) {
      this.#send(frame);
      // Pacing has no timer: heartbeats and ping replies release the next burst.
      return this.#fillWindow();
    }
    if (key === heartbeatKey && this.#waiting.length > 0) {
      this.#send(encodeMessageFrame(withoutLogPosition(message as AppendEntries)));
      if (this.#waiting.at(-1)?.key === heartbeatKey) this.#waitingBytes -= this.#waiting.pop()?.frame.length ?? 0;
    } else if (key !== "" && this.#waiting.some((waiting) => waiting.key === key)) return;
    this.enqueue(frame, key);
  }

  /** Queues a frame behind all others. */
  enqueue(frame: Uint8Array, key = ""): void {
    this.#waiting.push({ frame, key, sentBytes: 0 });
    this.#waitingBytes += frame.length;
    this.#fillWindow();
  }

  /** Handles the reply to a numbered ping. */
  answered(number: number): void {
    const at = this.#pings.findIndex((ping) => ping.number === number);
    const ping = this.#pings[at];
    if (ping === undefined) return;
    this.#pings.splice(0, at + 1);
    this.#arrivedBytes = ping.sentBytes;
    const tookMs = this.#clock.monotonicMs() - ping.atMs;
    this.#minRoundTripMs = Math.min(this.#minRoundTripMs, tookMs);
    const goalMs = this.#minRoundTripMs + delayMs;
    if (tookMs > goalMs) {
      if (number > this.#lastPingBeforeShrink) {
        this.#windowBytes = Math.max(minWindowBytes, this.#windowBytes * Math.max(1 / maxChange, goalMs / tookMs));
        this.#lastPingBeforeShrink = this.#lastPing;
      }
    } else if (ping.isFull) {
      const fittingBytes = ping.inFlightBytes * Math.min(maxChange, (this.#minRoundTripMs + growthMs) / tookMs);
      this.#windowBytes = Math.min(maxWindowBytes, Math.max(this.#windowBytes, fittingBytes));
    }
    this.#fillWindow();
  }

  #clear(): void {
    this.#waiting = [];
    this.#waitingBytes = 0;
  }

  /** Sends queued messages, as far as the window and pacing allow. */
  #fillWindow(): void {
    if (this.#waiting.length === 0) return;
    const maxBurstBytes = this.#pace();
    const partBytes = Math.max(minPartBytes, Math.floor(Math.min(this.#windowBytes / partsPerWindow, maxBurstBytes)));
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      if (this.#sentBytes - this.#arrivedBytes >= this.#windowBytes) return;
      const item = next.frame.subarray(frameHeaderBytes);
      const isWhole = next.sentBytes === 0 && item.length <= partBytes;
      const end = isWhole ? item.length : Math.min(item.length, next.sentBytes + partBytes);
      if (this.#burstBytes + end - next.sentBytes > maxBurstBytes) return;
      const frame = isWhole ? next.frame : encodePart(item, next.sentBytes, end);
      next.sentBytes = end;
      if (end === item.length) {
        this.#waiting.shift();
        this.#waitingBytes -= next.frame.length;
      }
      this.#burstBytes += frame.length;
      this.#send(frame);
    }
  }

  /**
   * Drains the current burst by the elapsed time. Returns the maximum burst size in bytes; Infinity on a low-latency
   * link.
   */
  #pace(): number {
    if (this.#minRoundTripMs <= burstMs || this.#minRoundTripMs === Infinity) {
      this.#burstBytes = 0;
      return Infinity;
    }
    const nowMs = this.#clock.monotonicMs();
    // The window grows to at most what the link carries in this time.
    const bytesPerMs = this.#windowBytes / (this.#minRoundTripMs + growthMs);
    this.#burstBytes = Math.max(0, this.#burstBytes - pacingGain * bytesPerMs * (nowMs - this.#pacedAtMs));
    this.#pacedAtMs = nowMs;
    return Math.max(minWindowBytes, bytesPerMs * burstMs);
  }

  #send(frame: Uint8Array): void {
    this.#write(frame);
    this.#sentBytes += frame.length;
    if (this.#sentBytes - this.#pingedBytes >= this.#windowBytes / partsPerWindow) this.#ping();
  }

  #ping(): void {
    const inFlightBytes = this.#sentBytes - this.#arrivedBytes;
    const isFull = this.#waiting.length > 0;
    const number = ++this.#lastPing;
    this.#pings.push({ number, atMs: this.#clock.monotonicMs(), sentBytes: this.#sentBytes, inFlightBytes, isFull });
    this.#pingedBytes = this.#sentBytes;
    this.#write(encodeNumberedPing(number));
  }
}

/**
 * Returns null for a message that may overtake others. For a message that must stay in order, returns its deduplication
 * key: of the queued messages with the same non-empty key, only one needs to be sent.
 */
function keyOf(message: PeerMessage): string | null {
  if (message.type === "InstallSnapshot") return `${message.snapshot.last.index} ${message.offset}`;
  if (message.type !== "AppendEntries") return null;
  if (message.entries.length > 0) return "";
  return message.prevLog.index === 0 ? null : heartbeatKey;
}

/** Returns a copy of a heartbeat that does not refer to the log. */
function withoutLogPosition(heartbeat: AppendEntries): AppendEntries {
  return { ...heartbeat, prevLog: zeroEntryId, leaderCommit: 0 };
}
