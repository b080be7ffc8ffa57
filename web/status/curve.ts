/// <reference lib="dom" />
/**
 * A small chart of a rate over the last two minutes.
 *
 * @module
 */
import { setAttributes, svg } from "../common/elements.ts";

const windowMs = 120_000;
/**
 * The curve has a gap wherever more than this time passed between two values, for example while the page was hidden.
 */
const gapMs = 10_000;

interface Point {
  readonly atMs: number;
  readonly value: number;
}

/** Draws the latest values into an SVG element, scaled to their maximum. */
export class Curve {
  readonly #area = svg("path", { class: "area" });
  readonly #trace = svg("path", { class: "trace" });
  #points: Point[] = [];

  constructor(element: SVGSVGElement) {
    setAttributes(element, { viewBox: "0 0 100 100", preserveAspectRatio: "none" });
    element.append(this.#area, this.#trace);
  }

  /** Adds a value at the right edge. Returns the maximum of the values shown. */
  add(nowMs: number, value: number): number {
    // Drop points that are too old, and points in the future. `nowMs` comes from the node's monotonic clock, which a
    // restart of the node resets. Points from before the restart can then lie in the future.
    this.#points = this.#points.filter(({ atMs }) => atMs < nowMs && atMs >= nowMs - windowMs);
    this.#points.push({ atMs: nowMs, value });
    const peak = Math.max(...this.#points.map((point) => point.value));
    const runs: [x: number, y: number][][] = [];
    let lastMs = -Infinity;
    for (const { atMs, value } of this.#points) {
      if (atMs - lastMs > gapMs) runs.push([]);
      runs.at(-1)?.push([100 - 100 * (nowMs - atMs) / windowMs, 100 - 100 * value / Math.max(peak, 1)]);
      lastMs = atMs;
    }
    setAttributes(this.#trace, { d: runs.map((run) => `M${run.join(" ")}`).join("") });
    setAttributes(this.#area, { d: runs.map((run) => `M${run.join(" ")}V100H${run[0]?.[0]}Z`).join("") });
    return peak;
  }
}
