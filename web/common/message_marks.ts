/// <reference lib="dom" />
/**
 * Draws messages in flight as marks (small shapes) that move along the links between nodes. Each kind of message has
 * its own shape, and replies are drawn as outlines. The user can drag a message. When released near its link, the
 * message travels on from there. When released far from its link, the message is dropped, as if the network had lost
 * it.
 *
 * @module
 */
import type { Point, StageActions } from "./actions.ts";
import { setAttributes, svg } from "./elements.ts";
import { countUntil, type Flight, flightsAt, type Tape } from "./tape.ts";

/** Distance in pixels between a link's line and the lane on which messages travel. Each direction has its own lane. */
const laneOffset = 5;
/** A dragged message is lost if the user releases it more than this many pixels away from its link. */
const lostBeyond = 45;
/** How long a lost message stays visible, in simulated milliseconds. */
const lossShownMs = 40;

/** Returns the kind of a message, which determines its shape and color. */
export function kindOf({ type, entries }: Pick<Flight, "type" | "entries">): string {
  if (type.includes("Vote")) return "vote";
  if (type.startsWith("InstallSnapshot")) return "snapshot";
  if (type.startsWith("ReadIndex")) return "read";
  if (type === "AppendEntries") return entries > 0 ? "append" : "heartbeat";
  return type === "AppendEntriesReply" ? "append" : "other";
}

/** Returns the shape for a kind of message, centered on the origin. */
export function shapeOf(kind: string, isReply: boolean): SVGElement {
  const name = `shape ${kind}${isReply ? " reply" : ""}`;
  switch (kind) {
    case "append":
      return isReply
        ? svg("circle", { class: name, r: 3.5 })
        : svg("rect", { class: name, x: -7, y: -7, width: 14, height: 14, rx: 3 });
    case "snapshot":
      return svg("rect", { class: name, x: -10, y: -7, width: 20, height: 14, rx: 3 });
    case "vote":
      return svg("circle", { class: name, r: 7 });
    default:
      return svg("circle", { class: name, r: 3.5 });
  }
}

interface Mark {
  readonly group: SVGGElement;
  flight: Flight;
}

export class MessageMarks {
  /** The SVG group that contains all marks. */
  readonly group: SVGGElement = svg("g");
  readonly #actions: StageActions | null;
  readonly #place: (name: string) => Point;
  readonly #marks = new Map<number, Mark>();
  /** The message being dragged and its position, or null. */
  #held: { readonly id: number; at: Point } | null = null;
  #nowMs = 0;

  /** `place` returns the position of a node. */
  constructor(actions: StageActions | null, place: (name: string) => Point) {
    this.#actions = actions;
    this.#place = place;
  }

  /** Draws the messages in flight at `ms`. */
  draw(tape: Tape, ms: number): void {
    this.#nowMs = ms;
    const flights = [...flightsAt(tape, ms), ...this.#recentlyLost(tape, ms)];
    const shown = new Set(flights.map(({ id }) => id));
    for (const [id, { group }] of this.#marks) {
      if (shown.has(id)) continue;
      group.remove();
      this.#marks.delete(id);
    }
    for (const flight of flights) {
      const { group } = this.#marks.get(flight.id) ?? this.#make(flight);
      const { x, y } = this.#held?.id === flight.id ? this.#held.at : this.#pointOf(flight, ms);
      setAttributes(group, {
        transform: `translate(${x.toFixed(1)} ${y.toFixed(1)})`,
        class: flight.isLost && flight.endMs <= ms ? "message lost" : "message",
      });
    }
  }

  /** Messages that were lost a moment ago. */
  #recentlyLost({ flights }: Tape, ms: number): Flight[] {
    const recent = flights.slice(
      countUntil(flights, ({ sentMs }) => sentMs, ms - 500),
      countUntil(flights, ({ sentMs }) => sentMs, ms),
    );
    return recent.filter(({ isLost, endMs }) => isLost && endMs <= ms && endMs > ms - lossShownMs);
  }

  #pointOf({ from, to, sentMs, endMs, isLost }: Flight, ms: number): Point {
    const start = this.#place(from);
    const end = this.#place(to);
    const dx = end.x - start.x;
    const dy = end.y - start.y;
    const length = Math.hypot(dx, dy) || 1;
    const progress = Math.min(1, (ms - sentMs) / Math.max(endMs - sentMs, 1e-9));
    // A lost message only gets halfway.
    const share = isLost ? progress / 2 : progress;
    return { x: start.x + dx * share + laneOffset * dy / length, y: start.y + dy * share - laneOffset * dx / length };
  }

  #make(flight: Flight): Mark {
    const group = svg(
      "g",
      {},
      svg("title", {}, `${flight.from} to ${flight.to}, ${flight.type}: ${flight.text}`),
      svg("circle", { class: "handle", r: 14 }),
      shapeOf(kindOf(flight), flight.type.endsWith("Reply")),
      svg("path", { class: "cross", d: "M-6 -6L6 6M-6 6L6 -6" }),
    );
    const mark: Mark = { group, flight };
    this.#marks.set(flight.id, mark);
    this.group.append(group);
    if (this.#actions !== null) this.#makeDraggable(mark, this.#actions);
    return mark;
  }

  #makeDraggable({ group, flight }: Mark, actions: StageActions): void {
    const pointOf = (event: PointerEvent): Point => {
      const box = this.group.ownerSVGElement?.getBoundingClientRect();
      return { x: event.clientX - (box?.left ?? 0), y: event.clientY - (box?.top ?? 0) };
    };
    group.addEventListener("pointerdown", (event) => {
      if (flight.endMs <= this.#nowMs) return;
      event.preventDefault();
      group.setPointerCapture(event.pointerId);
      this.#held = { id: flight.id, at: pointOf(event) };
    });
    group.addEventListener("pointermove", (event) => {
      if (this.#held?.id === flight.id) this.#held.at = pointOf(event);
    });
    const release = (event: PointerEvent): void => {
      if (this.#held?.id !== flight.id) return;
      this.#held = null;
      this.#drop(flight, pointOf(event), actions);
    };
    group.addEventListener("pointerup", release);
    group.addEventListener("pointercancel", release);
  }

  /**
   * Handles the release of a dragged message. The message is lost if it is far from its link. Otherwise it continues
   * from the nearest point on the link.
   */
  #drop({ id, from, to, sentMs, endMs }: Flight, at: Point, actions: StageActions): void {
    const start = this.#place(from);
    const end = this.#place(to);
    const dx = end.x - start.x;
    const dy = end.y - start.y;
    const length = Math.hypot(dx, dy) || 1;
    const away = Math.abs((at.x - start.x) * dy - (at.y - start.y) * dx) / length;
    if (away > lostBeyond) return actions.lose(id);
    const share = ((at.x - start.x) * dx + (at.y - start.y) * dy) / length ** 2;
    const progress = Math.min(0.98, Math.max(0.02, share));
    actions.delay(id, sentMs + (this.#nowMs - sentMs) / progress - endMs);
  }
}
