/**
 * Per-frame network faults.
 *
 * The bytes written to a simulated connection are split into frames, and a frame's first bytes identify it as a request
 * or a reply. Like the network in the tests of MIT 6.5840, the simulated network counts requests and replies separately
 * and applies different faults to them. The frame formats are defined in `wire/hello.ts`, `wire/message_codec.ts` and
 * `wire/rpc.ts`.
 *
 * @module
 */
import { type ConnectionRole, decodeHello } from "../wire/hello.ts";
import type { SeededRandom } from "./seeded_random.ts";

/** The kind of a frame. Handshakes, keepalive pings and unknown frames are `other`. */
export type FrameKind = "request" | "reply" | "other";

/** A delay for individual frames. Later frames may overtake a delayed frame. */
export interface FrameDelay {
  /** Probability that a frame is delayed, in [0, 1]. */
  readonly probability: number;
  /** Minimum delay in milliseconds, in addition to the link's latency. */
  readonly minMs: number;
  /** Range of the delay above `minMs`, in milliseconds. */
  readonly spreadMs: number;
  /**
   * Distribution of the delay. `uniform` is uniform over `spreadMs`. `low` favours short delays: it first draws a
   * uniform upper bound, and then a uniform delay below that bound.
   */
  readonly shape?: "uniform" | "low";
}

/** Faults for one kind of frame. The probabilities are independent, lie in [0, 1], and default to 0. */
export interface KindFaults {
  /** The frame is lost. */
  readonly drop?: number;
  /** The frame is delayed without holding back later frames. */
  readonly delay?: FrameDelay;
  /** The frame arrives a second time, up to 50 ms later. */
  readonly duplicate?: number;
  /** One bit is flipped in the frame or its length prefix. */
  readonly corrupt?: number;
  /** Only a part of the frame arrives, and the connection breaks. */
  readonly cut?: number;
}

/** Faults for each kind of frame. Handshakes and keepalive pings are never affected. */
export interface FrameFaults {
  /** Faults for client requests, and for those peer messages that expect a reply. */
  readonly request?: KindFaults;
  /** Faults for replies. */
  readonly reply?: KindFaults;
}

/** What the network does with one frame. */
export type FrameVerdict =
  | { readonly kind: "drop" }
  /** Part of the frame arrives, then the connection breaks. */
  | { readonly kind: "cut" }
  | {
    readonly kind: "deliver";
    /** Extra delay for this frame alone, in milliseconds; 0 for none. */
    readonly extraDelayMs: number;
    /** Whether the frame arrives a second time. */
    readonly duplicate: boolean;
    /** Whether a bit is flipped. */
    readonly corrupt: boolean;
  };

/**
 * Holds a frame back until the test delivers it. A test's `FrameInterceptor` may return this instead of a verdict.
 */
export interface HeldFrame {
  /** Distinguishes a held frame from a {@link FrameVerdict}. */
  readonly kind: "held";
  /** The network calls this immediately. The test keeps `deliver`, and calls it later to deliver the frame. */
  readonly take: (deliver: () => void) => void;
}

/** The verdict for a frame without faults. */
export const deliverPlainly: Extract<FrameVerdict, { readonly kind: "deliver" }> = {
  kind: "deliver",
  extraDelayMs: 0,
  duplicate: false,
  corrupt: false,
};

/** Randomly picks the faults of a frame. */
export function randomVerdict(
  faults: FrameFaults,
  kind: FrameKind,
  random: SeededRandom,
): Exclude<FrameVerdict, { readonly kind: "held" }> {
  const own = kind === "request" ? faults.request : kind === "reply" ? faults.reply : undefined;
  if (own === undefined) return deliverPlainly;
  if (random.chance(own.drop ?? 0)) return { kind: "drop" };
  if (random.chance(own.cut ?? 0)) return { kind: "cut" };
  return {
    kind: "deliver",
    extraDelayMs: own.delay === undefined ? 0 : drawDelay(own.delay, random),
    duplicate: random.chance(own.duplicate ?? 0),
    corrupt: random.chance(own.corrupt ?? 0),
  };
}

function drawDelay(delay: FrameDelay, random: SeededRandom): number {
  if (!random.chance(delay.probability)) return 0;
  const spreadMs = delay.shape === "low" ? random.next() * delay.spreadMs : delay.spreadMs;
  return delay.minMs + random.next() * spreadMs;
}

/** Size of the length prefix of a frame. */
const headerBytes = 4;

/** First byte of an empty CBOR array, which is how a keepalive ping is encoded. */
const emptyArray = 0x80;

/**
 * First byte of a CBOR array with one element. Numbered pings between peers, and the replies to those pings, are
 * encoded as such arrays (`wire/frame.ts`).
 */
const arrayOfOne = 0x81;

/** Type codes of replies (`wire/message_codec.ts`): PreVoteReply, RequestVoteReply, … */
const replyCodes: ReadonlySet<number> = new Set([2, 4, 6, 8, 11]);

/**
 * Reads the connection's role (such as `peer`) from its first frame. Returns null if that frame is not a `Hello`
 * handshake message.
 */
export function roleOfHello(frame: Uint8Array): ConnectionRole | null {
  const outcome = decodeHello(frame.subarray(headerBytes));
  return outcome.kind === "ok" ? outcome.hello.role : null;
}

/**
 * Classifies a frame sent after the handshake. `isFromInitiator` is true if the frame was sent by the side that opened
 * the connection.
 */
export function kindOfFrame(frame: Uint8Array, role: ConnectionRole | null, isFromInitiator: boolean): FrameKind {
  if (role === null || frame.length <= headerBytes || frame[headerBytes] === emptyArray) return "other";
  if (role !== "peer" || frame[headerBytes] === arrayOfOne) return isFromInitiator ? "request" : "reply";
  return replyCodes.has(frame[headerBytes + 1] ?? 0) ? "reply" : "request";
}

/**
 * Maximum plausible frame length. A larger length prefix means that the stream is not framed, so the rest of the stream
 * is passed through unchanged.
 */
const maxPlausibleLength = 64 * 1024 * 1024;

const noBytes: Uint8Array = new Uint8Array(0);

/** Receives either a whole frame, including its header, or unframed bytes. */
type UnitReceiver = (unit: Uint8Array, isFrame: boolean) => void;

/** Collects bytes until a frame is complete. A frame that is contained in a single write is not copied. */
export class FrameSplitter {
  #partial: Uint8Array = noBytes;
  #isRaw: boolean;

  /** If `framing` is false, each write is passed on unchanged. */
  constructor(framing: boolean) {
    this.#isRaw = !framing;
  }

  /** Number of buffered bytes that belong to an incomplete frame. */
  get pendingBytes(): number {
    return this.#partial.length;
  }

  /** Processes written bytes, and calls `receive` with each complete frame or chunk of unframed bytes. */
  push(written: Uint8Array, receive: UnitReceiver): void {
    if (this.#isRaw) return receive(written, false);
    let bytes = written;
    if (this.#partial.length > 0) {
      bytes = new Uint8Array(this.#partial.length + written.length);
      bytes.set(this.#partial);
      bytes.set(written, this.#partial.length);
      this.#partial = noBytes;
    }
    let start = 0;
    while (bytes.length - start >= headerBytes) {
      const length = readLength(bytes, start);
      if (length > maxPlausibleLength) {
        this.#isRaw = true;
        return receive(bytes.subarray(start), false);
      }
      const end = start + headerBytes + length;
      if (end > bytes.length) break;
      receive(start === 0 && end === bytes.length ? bytes : bytes.subarray(start, end), true);
      start = end;
    }
    if (start < bytes.length) this.#partial = bytes.subarray(start);
  }

  /** Removes and returns the bytes of an incomplete frame. */
  takePartial(): Uint8Array {
    const partial = this.#partial;
    this.#partial = noBytes;
    return partial;
  }
}

function readLength(bytes: Uint8Array, at: number): number {
  return (bytes[at] ?? 0) * 0x1000000 + ((bytes[at + 1] ?? 0) << 16) + ((bytes[at + 2] ?? 0) << 8) +
    (bytes[at + 3] ?? 0);
}
