/**
 * What is on its way to one peer, so that heartbeats, votes and answers need not wait behind entries and snapshots.
 *
 * A leader that sends a value of 1 MB over 16 Mbit/s needs half a second for it. Heartbeats behind it would come too late, and
 * each follower would look for another leader. And what the operating system or a router has taken cannot be overtaken: they
 * store megabytes. So:
 *
 * - Only so much may be on the way that the line needs some {@link delayMs} for it: the *window*. The rest waits here.
 * - What waits is sent in parts, and short messages go in between.
 *
 * How fast the line is, the answers to numbered pings tell: what was on the way before a ping took as long as its answer. The
 * idea is that of congestion control by delay (RFC 6817, BBR). The window never falls below {@link minWindowBytes}, because a
 * busy process answers late, too.
 *
 * On a long link most of the window is in transit, not queued. Sent at once after a pause, it would queue for a whole round trip,
 * which may exceed an election timeout. So such a link is paced, in bursts of {@link burstMs} with heartbeats in between.
 *
 * **A heartbeat says two things**: "I lead", which may go ahead, and "my log was sent up to here", which may not: a follower
 * that lacks the entries before would refuse it, and they would be sent again. So while entries wait, a copy goes ahead that
 * names no entry, like the heartbeats during a snapshot, and the heartbeat itself stays behind the entries.
 *
 * @module
 */
import type { AppendEntries, PeerMessage } from "../core/message.ts";
import { zeroEntryId } from "../core/types.ts";
import type { Clock } from "../ports/clock.ts";
import { encodeNumberedPing, encodePart, frameHeaderBytes } from "./frame.ts";
import { encodeMessageFrame } from "./message_codec.ts";

/** How long a short message may wait for what is on the way, in milliseconds: a sixth of the default election timeout. */
const delayMs = 50;

/** Least and most bytes on the way. The least take 130 ms at 1 Mbit/s. */
const minWindowBytes = 16 * 1024;
const maxWindowBytes = 8 * 1024 * 1024;

/**
 * While nothing queues, the window grows in the time of an answer by what may then queue for this time, in milliseconds: a third of the
 * default election timeout. At most {@link maxChange} times; and it falls by no more.
 */
const growthMs = 100;
const maxChange = 4;

/** The longest burst on a link whose round trip is longer than this, in milliseconds: two default heartbeat intervals. */
const burstMs = 100;
/** The pacing rate as a multiple of the link's estimated rate: above 1, so that the window can grow. */
const pacingGain = 2;

/** Windows have so many parts, and parts at least so many bytes. */
const partsPerWindow = 4;
const minPartBytes = 4 * 1024;

/** A ping whose answer has not come. */
interface Ping {
  readonly number: number;
  readonly atMs: number;
  /** Bytes sent before it since the connection began, and how many of them were on the way. */
  readonly sentBytes: number;
  readonly inFlightBytes: number;
  /** Whether the window held back other bytes. Otherwise its answer does not show that more would fit. */
  readonly isFull: boolean;
}

/** A message that waits. */
interface Waiting {
  readonly frame: Uint8Array;
  /** Bytes of its item that were sent in parts. */
  sentBytes: number;
  /** Says which chunk of which snapshot it is, or that it is a heartbeat; otherwise empty. */
  readonly key: string;
}

const heartbeatKey = "heartbeat";

/** Sends messages on an open connection to a peer of version `partsVersion` or later. */
export class Outbox {
  readonly #write: (frame: Uint8Array) => void;
  readonly #clock: Clock;
  #waiting: Waiting[] = [];
  /** Bytes of those messages. */
  #waitingBytes = 0;
  /** The latest term of a message; 0 before the first. Frames from before the connection have unknown terms, and stay. */
  #term = 0;
  #windowBytes = minWindowBytes;
  /** Bytes written, and how many of them have arrived for certain. */
  #sentBytes = 0;
  #arrivedBytes = 0;
  readonly #pings: Ping[] = [];
  #lastPing = 0;
  /** The latest ping when the window last fell. Answers to earlier ones are about the larger window. */
  #lastPingBeforeFall = 0;
  /** #sentBytes at the last ping. */
  #pingedBytes = 0;
  /** The shortest time of an answer: that of the line without what this side sends. */
  #leastMs = Infinity;
  /** Bytes of the current burst that pacing has not yet released, as of #pacedAtMs (a leaky bucket). */
  #burstBytes = 0;
  #pacedAtMs = 0;

  /** `write` sends a frame. */
  constructor(write: (frame: Uint8Array) => void, clock: Clock) {
    this.#write = write;
    this.#clock = clock;
    this.#ping();
  }

  /** Bytes that wait here. */
  get queuedBytes(): number {
    return this.#waitingBytes;
  }

  /** Sends a message, whose frame is `frame`, now or in its turn. */
  send(message: PeerMessage, frame: Uint8Array): void {
    // What a former leader had to say is of no use in a later term.
    if (this.#term > 0 && message.term > this.#term) this.#clear();
    this.#term = Math.max(this.#term, message.term);
    const key = keyOf(message);
    // A ping with each heartbeat, in case the one that would open the window was lost, or its answer.
    const isPingDue = message.type === "AppendEntries" && message.entries.length === 0 && this.#waiting.length > 0;
    if (isPingDue) this.#ping();
    if (key === null) {
      this.#send(frame);
      // Pacing has no timer: heartbeats and answers release the next burst.
      return this.#fillWindow();
    }
    if (key === heartbeatKey && this.#waiting.length > 0) {
      this.#send(encodeMessageFrame(aheadOfEntries(message as AppendEntries)));
      if (this.#waiting.at(-1)?.key === heartbeatKey) this.#waitingBytes -= this.#waiting.pop()?.frame.length ?? 0;
    } else if (key !== "" && this.#waiting.some((waiting) => waiting.key === key)) return;
    this.enqueue(frame, key);
  }

  /** Sends a frame behind all that waits. */
  enqueue(frame: Uint8Array, key = ""): void {
    this.#waiting.push({ frame, key, sentBytes: 0 });
    this.#waitingBytes += frame.length;
    this.#fillWindow();
  }

  /** Handles the answer to a numbered ping. */
  answered(number: number): void {
    const at = this.#pings.findIndex((ping) => ping.number === number);
    const ping = this.#pings[at];
    if (ping === undefined) return;
    this.#pings.splice(0, at + 1);
    this.#arrivedBytes = ping.sentBytes;
    const tookMs = this.#clock.monotonicMs() - ping.atMs;
    this.#leastMs = Math.min(this.#leastMs, tookMs);
    const goalMs = this.#leastMs + delayMs;
    if (tookMs > goalMs) {
      if (number > this.#lastPingBeforeFall) {
        this.#windowBytes = Math.max(minWindowBytes, this.#windowBytes * Math.max(1 / maxChange, goalMs / tookMs));
        this.#lastPingBeforeFall = this.#lastPing;
      }
    } else if (ping.isFull) {
      const fittingBytes = ping.inFlightBytes * Math.min(maxChange, (this.#leastMs + growthMs) / tookMs);
      this.#windowBytes = Math.min(maxWindowBytes, Math.max(this.#windowBytes, fittingBytes));
    }
    this.#fillWindow();
  }

  #clear(): void {
    this.#waiting = [];
    this.#waitingBytes = 0;
  }

  /** Sends what waits, as far as the window and pacing allow. */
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

  /** Drains the current burst by the time that has passed. Returns the maximum bytes of a burst; Infinity on a short link. */
  #pace(): number {
    if (this.#leastMs <= burstMs || this.#leastMs === Infinity) {
      this.#burstBytes = 0;
      return Infinity;
    }
    const nowMs = this.#clock.monotonicMs();
    // The window grows to at most what the link carries in this time.
    const bytesPerMs = this.#windowBytes / (this.#leastMs + growthMs);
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
 * Returns null for a message that may go ahead of others. For one that must stay in order, returns a text that is the same for
 * messages of which only one need be sent, or an empty one.
 */
function keyOf(message: PeerMessage): string | null {
  if (message.type === "InstallSnapshot") return `${message.snapshot.last.index} ${message.offset}`;
  if (message.type !== "AppendEntries") return null;
  if (message.entries.length > 0) return "";
  return message.prevLog.index === 0 ? null : heartbeatKey;
}

/** Returns what a heartbeat says apart from the log. */
function aheadOfEntries(heartbeat: AppendEntries): AppendEntries {
  return { ...heartbeat, prevLog: zeroEntryId, leaderCommit: 0 };
}
