/// <reference lib="dom" />
/**
 * Draws the log entry that is being replicated. It appears in the center of the stage (the drawing of the cluster). The
 * entry is surrounded by a ring with one segment per node, and each segment faces its node. A segment fills when its
 * node has the entry, so the user can watch the entry reach a majority.
 *
 * @module
 */
import type { Point } from "./actions.ts";
import { setAttributes, setText, svg } from "./elements.ts";
import { newestEntry, type Tape } from "./tape.ts";

const radius = 46;
/** Gap between two segments of the ring, in radians. */
const gap = 0.12;
/** The width that the ring leaves for the entry's name, in pixels, and in the narrowest characters. */
const nameWidth = 72;
const maxNameLength = 20;

/** The ring and caption of the entry that is being replicated. */
export class EntryMark {
  /** The element to add to the stage. */
  readonly group: SVGGElement;
  readonly #tape: Tape;
  readonly #parts: ReadonlyMap<string, SVGPathElement>;
  readonly #name = svg("text", { class: "name", y: -13 });
  readonly #count = svg("text", { y: 4 });
  readonly #verdict = svg("text", { class: "verdict", y: 18 });
  #shown = "";

  /** The mark stays hidden until there is an entry. */
  constructor(tape: Tape) {
    this.#tape = tape;
    this.#parts = new Map(tape.nodes.map((name, position) => {
      const middle = 2 * Math.PI * position / tape.nodes.length;
      const half = Math.PI / tape.nodes.length - gap / 2;
      const at = (angle: number): string =>
        `${(radius * Math.sin(angle)).toFixed(2)} ${(-radius * Math.cos(angle)).toFixed(2)}`;
      const arc = `A ${radius} ${radius} 0 ${half > Math.PI / 2 ? 1 : 0} 1`;
      return [name, svg("path", { class: "part", d: `M ${at(middle - half)} ${arc} ${at(middle + half)}` })];
    }));
    const ground = svg("circle", { class: "ground", r: radius + 5 });
    this.group = svg("g", {}, svg("title"), ground, ...this.#parts.values(), this.#name, this.#count, this.#verdict);
  }

  /** Positions the mark, and shrinks it on a narrow stage. */
  place({ x, y }: Point, isNarrow: boolean): void {
    setAttributes(this.group, {
      transform: `translate(${x.toFixed(1)} ${y.toFixed(1)}) scale(${isNarrow ? 0.85 : 1})`,
    });
  }

  /** Draws the state at `ms`. */
  draw(ms: number): void {
    const entry = newestEntry(this.#tape, ms);
    const label = entry === null ? undefined : this.#tape.labels[`${entry.index}.${entry.term}`];
    const key = JSON.stringify([entry, label]);
    if (key === this.#shown) return;
    this.#shown = key;
    if (entry === null) return setAttributes(this.group, { class: "entry none" });
    const { index, term, holders, isSafe } = entry;
    const all = this.#tape.nodes.length;
    setAttributes(this.group, { class: isSafe ? "entry safe" : "entry" });
    for (const [name, part] of this.#parts) {
      setAttributes(part, { class: holders.includes(name) ? "part has" : "part" });
    }
    this.#setName(label ?? `entry ${index}`);
    setText(this.#count, `on ${holders.length} of ${all}`);
    setText(this.#verdict, isSafe ? "✓ safe" : "not yet safe");
    const title = this.group.querySelector("title");
    const why = isSafe ? "a majority has it on disk: it cannot be lost" : "it can still be lost if these nodes fail";
    if (title !== null) setText(title, `Entry ${index} of term ${term} is on ${holders.join(", ")}: ${why}`);
  }

  /** Shortens the name at its start until it fits the ring. The end of a write's label is its value. */
  #setName(name: string): void {
    const characters = [...name];
    setText(this.#name, name);
    for (let kept = maxNameLength; kept > 0 && this.#name.getComputedTextLength() > nameWidth; kept--) {
      setText(this.#name, `…${characters.slice(-kept).join("")}`);
    }
  }
}
