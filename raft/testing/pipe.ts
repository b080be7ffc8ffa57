/**
 * One direction of a simulated connection: a TCP stream with fault injection. Bytes written in one turn of the event
 * loop arrive together and in order. Individual frames may be lost, corrupted, duplicated or delayed.
 *
 * @module
 */
import type { ConnectionRole } from "../wire/hello.ts";
import {
  deliverPlainly,
  type FrameKind,
  FrameSplitter,
  type FrameVerdict,
  type HeldFrame,
  kindOfFrame,
  randomVerdict,
  roleOfHello,
} from "./frame_faults.ts";
import type { Incarnation } from "./incarnation.ts";
import type { BlockMode, NetworkCore, NetworkLink, OpenPipe } from "./network_links.ts";

/** Maximum delay of a duplicate, in milliseconds. */
const duplicateSpreadMs = 50;

/** Size of the parts in which unframed bytes cross a link of limited bandwidth. */
const segmentBytes = 8 * 1024;

/** State shared by the two directions. */
export interface ConnectionState {
  /** A small integer that identifies the connection in the trace. */
  readonly number: number;
  /** The role announced in the connection's first frame (the "hello"), or null before that frame has been sent. */
  role: ConnectionRole | null;
}

/** A unit of transmission: a frame, a chunk of unframed bytes, or null for the end of the stream. */
export type Unit = Uint8Array | null;

/** A socket at the end of a pipe. */
export interface PipeEnd {
  /** The process that owns the socket. */
  readonly incarnation: Incarnation;
  /** Whether this side of the connection is closed. */
  readonly isOver: boolean;
  /** Receives units. Called only while the process is running. */
  receive(units: readonly Unit[]): void;
  /** Breaks the connection. `isFinished` means that a middlebox closed the connection gracefully. */
  break(reason: string, isFinished?: boolean): void;
}

/** One direction of a connection. */
export class Pipe implements OpenPipe {
  /** The link that the pipe uses. */
  readonly link: NetworkLink;
  readonly #core: NetworkCore;
  readonly #state: ConnectionState;
  readonly #isFromInitiator: boolean;
  readonly #sender: PipeEnd;
  readonly #receiver: PipeEnd;
  readonly #splitter: FrameSplitter;
  #frames = 0;
  /** Number of written bytes that have been neither read nor lost. */
  #unreadBytes = 0;
  /** Number of bytes written in the event loop turn whose number is `#writeTurn`. */
  #turnBytes = 0;
  #writeTurn = -1;
  /** Arrival time of the last units that were sent in order. Later in-order units cannot arrive before this time. */
  #lastArrivalMs: number;
  /** The units sent in turn `#batchTurn`, which arrive together. */
  #batch: Unit[] = [];
  #batchTurn = -1;
  /**
   * The units that arrived while the link was blocked in `hold` mode, oldest first. Until they are delivered, later
   * units are queued here too, which preserves the order.
   */
  #held: Unit[] = [];
  #isReleasing = false;
  /** Set when a fault has cut the stream in the middle of a frame. All further bytes are lost. */
  #isCut = false;

  /** Used by `connectSockets`. */
  constructor(
    core: NetworkCore,
    state: ConnectionState,
    link: NetworkLink,
    sender: PipeEnd,
    receiver: PipeEnd,
    isFromInitiator: boolean,
    notBeforeMs: number,
  ) {
    this.#core = core;
    this.#state = state;
    this.link = link;
    this.#sender = sender;
    this.#receiver = receiver;
    this.#isFromInitiator = isFromInitiator;
    this.#splitter = new FrameSplitter(core.profile.framing);
    this.#lastArrivalMs = notBeforeMs;
  }

  /** Bytes written in the current turn. */
  get bytesOfThisTurn(): number {
    return this.#writeTurn === this.#core.scheduler.eventsRun ? this.#turnBytes : 0;
  }

  /**
   * Number of bytes that are in transit, held back by a blocked link, or received but not read yet. An incomplete frame
   * does not count: it is sent only when it is complete, so a writer that waited for it to drain would wait for ever.
   */
  get unreadBytes(): number {
    return this.#unreadBytes - this.#splitter.pendingBytes;
  }

  get #block(): BlockMode | null {
    return this.link.blockOf(this.#isFromInitiator);
  }

  /** Records that the receiver has read `bytes` bytes. */
  hasBeenRead(bytes: number): void {
    this.#unreadBytes -= bytes;
  }

  /** Sends bytes. */
  write(bytes: Uint8Array): void {
    const turn = this.#core.scheduler.eventsRun;
    this.#turnBytes = (this.#writeTurn === turn ? this.#turnBytes : 0) + bytes.length;
    this.#writeTurn = turn;
    this.#unreadBytes += bytes.length;
    this.#splitter.push(bytes, this.#sendUnit);
  }

  /** Ends the stream. If `flush` is false, bytes written in this turn are lost. */
  end(flush: boolean): void {
    const partial = this.#splitter.takePartial();
    if (flush && partial.length > 0) this.#sendInOrder(partial);
    if (!flush && this.#batchTurn === this.#core.scheduler.eventsRun) this.#batch.length = 0;
    this.#sendInOrder(null);
  }

  /** Called when the link was blocked or unblocked. */
  linkChanged(): void {
    const block = this.#block;
    if (block === "reset") this.#breakBoth("connection reset: the link is cut");
    if (block === "finish") this.#breakBoth("closed by the other side", true);
    if (block !== null || this.#held.length === 0 || this.#isReleasing) return;
    this.#isReleasing = true;
    this.#core.scheduler.after(this.#core.latencyMs(this.link), () => this.#release());
  }

  /** Delivers the held units. */
  #release(): void {
    this.#isReleasing = false;
    if (this.#block !== null) return;
    const held = this.#held;
    this.#held = [];
    this.#core.holdingPipes.delete(this);
    this.#arrive(held);
  }

  readonly #sendUnit = (unit: Uint8Array, isFrame: boolean): void => {
    if (this.#isCut) return this.#lose(unit);
    const core = this.#core;
    core.counters.bytes += unit.length;
    this.link.sentBytes += unit.length;
    if (!isFrame) return this.#sendInSegments(unit);
    const isHandshake = this.#frames++ === 0;
    if (isHandshake) {
      if (this.#isFromInitiator) this.#state.role = roleOfHello(unit);
      return this.#sendInOrder(unit);
    }
    const kind = kindOfFrame(unit, this.#state.role, this.#isFromInitiator);
    this.#count(kind);
    const verdict = this.#chooseVerdict(unit, kind);
    if (verdict === deliverPlainly) this.#sendInOrder(unit);
    else this.#sendWithFaults(unit, verdict);
  };

  /** On a link of limited bandwidth, the first bytes of a large write arrive long before the last. */
  #sendInSegments(bytes: Uint8Array): void {
    const isLimited = (this.link.bytesPerSecond ?? this.#core.profile.bytesPerSecond) < Infinity;
    if (!isLimited) return this.#sendInOrder(bytes);
    for (let at = 0; at < bytes.length; at += segmentBytes) this.#sendInOrder(bytes.subarray(at, at + segmentBytes));
  }

  #count(kind: FrameKind): void {
    if (kind === "request") {
      this.#core.counters.requests++;
      this.link.to.requestsTo++;
    } else if (kind === "reply") this.#core.counters.replies++;
  }

  #chooseVerdict(unit: Uint8Array, kind: FrameKind): FrameVerdict | HeldFrame {
    const core = this.#core;
    if (core.interceptor !== null) {
      const intercepted = core.interceptor({
        from: this.link.from.name,
        to: this.link.to.name,
        role: this.#state.role,
        kind,
        bytes: unit,
      });
      if (intercepted !== null) return intercepted;
    }
    const { faults } = core;
    return faults === null ? deliverPlainly : randomVerdict(faults, kind, core.random);
  }

  #sendWithFaults(unit: Uint8Array, verdict: FrameVerdict | HeldFrame): void {
    const { counters, random } = this.#core;
    if (verdict.kind === "drop") {
      counters.dropped++;
      this.#lose(unit);
      return;
    }
    if (verdict.kind === "held") return verdict.take(() => this.#arrive([unit]));
    if (verdict.kind === "cut") {
      counters.cut++;
      this.#lose(unit);
      const part = unit.slice(0, random.integer(unit.length));
      this.#unreadBytes += part.length;
      this.#sendInOrder(part);
      this.#isCut = true;
      this.#core.scheduler.at(this.#lastArrivalMs, () => this.#breakBoth("connection reset within a frame"));
      return;
    }
    const delivered = verdict.corrupt ? this.#flipBit(unit) : unit;
    if (verdict.duplicate) {
      counters.duplicated++;
      this.#unreadBytes += unit.length;
      this.#sendAlone(unit, random.next() * duplicateSpreadMs);
    }
    if (verdict.extraDelayMs > 0) {
      counters.delayed++;
      this.#sendAlone(delivered, verdict.extraDelayMs);
    } else this.#sendInOrder(delivered);
  }

  #flipBit(unit: Uint8Array): Uint8Array {
    const damaged = unit.slice();
    const at = this.#core.random.integer(damaged.length);
    damaged[at] = (damaged[at] ?? 0) ^ (1 << this.#core.random.integer(8));
    this.#core.counters.corrupted++;
    return damaged;
  }

  #lose(unit: Unit): void {
    if (unit !== null) this.#unreadBytes -= unit.length;
  }

  #sendAlone(unit: Uint8Array, extraDelayMs: number): void {
    if (this.#isLostAtBlock([unit])) return;
    const delayMs = this.#core.departureMs(this.link, unit.length) + this.#core.latencyMs(this.link) + extraDelayMs;
    this.#core.scheduler.after(delayMs, () => this.#arrive([unit]));
  }

  #sendInOrder(unit: Unit): void {
    const { scheduler } = this.#core;
    if (this.#isLostAtBlock([unit])) return;
    const departureMs = this.#core.departureMs(this.link, unit?.length ?? 0);
    if (departureMs === 0 && this.#batchTurn === scheduler.eventsRun && this.#batch.length > 0) {
      this.#batch.push(unit);
      return;
    }
    const batch: Unit[] = [unit];
    this.#batch = batch;
    this.#batchTurn = scheduler.eventsRun;
    this.#lastArrivalMs = Math.max(
      this.#lastArrivalMs,
      scheduler.nowMs + this.#sender.incarnation.aheadMs + departureMs + this.#core.latencyMs(this.link),
    );
    scheduler.at(this.#lastArrivalMs, () => {
      if (this.#batch === batch) this.#batch = [];
      this.#arrive(batch);
    });
  }

  /**
   * Drops the units if the link is blocked, and returns whether they were dropped. A link in `hold` mode drops nothing:
   * `#isHeldAtBlock` queues the units when they arrive.
   */
  #isLostAtBlock(units: readonly Unit[]): boolean {
    const block = this.#block;
    if (block === null || block === "hold") return false;
    this.#core.counters.blocked += units.length;
    for (const unit of units) this.#lose(unit);
    return true;
  }

  #isHeldAtBlock(units: readonly Unit[]): boolean {
    if (this.#block !== "hold" && this.#held.length === 0) return false;
    this.#core.counters.blocked += units.length;
    this.#held.push(...units);
    this.#core.holdingPipes.add(this);
    return true;
  }

  #arrive(units: readonly Unit[]): void {
    const { trace } = this.#core;
    if (units.length === 0 || this.#isLostAtBlock(units) || this.#isHeldAtBlock(units)) return;
    if (this.#receiver.isOver) {
      for (const unit of units) this.#lose(unit);
      if (units.some((unit) => unit !== null)) this.#bounce();
      return;
    }
    trace.mix(this.#state.number * 2 + (this.#isFromInitiator ? 0 : 1));
    for (const unit of units) if (unit !== null) trace.mixBytes(unit);
    if (trace.recording) this.#recordArrival(units);
    this.#receiver.incarnation.deliverAfterPoll(() => this.#receiver.receive(units));
  }

  #recordArrival(units: readonly Unit[]): void {
    const what = units.map((unit) => (unit === null ? "end" : `${unit.length} B`)).join(", ");
    const { from, to } = this.link;
    this.#core.trace.line(this.#core.scheduler.nowMs, `${from.name} -> ${to.name} #${this.#state.number}: ${what}`);
  }

  /**
   * Sends a reset back to the sender, as TCP does when data arrives at a closed socket. A machine without power sends
   * nothing.
   */
  #bounce(): void {
    const back = this.#core.links.link(this.link.to.name, this.link.from.name);
    if (this.link.to.isDown || back.block !== null) return;
    this.#core.scheduler.after(
      this.#core.latencyMs(back),
      () => this.#sender.break("connection reset by the other side"),
    );
  }

  #breakBoth(reason: string, isFinished = false): void {
    this.#sender.break(reason, isFinished);
    this.#receiver.break(reason, isFinished);
  }
}
