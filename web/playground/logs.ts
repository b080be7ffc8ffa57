/// <reference lib="dom" />
/**
 * Draws the logs of all nodes at one moment: one row per node, one column per index.
 *
 * @module
 */
import { html, setAttributes, setText } from "../common/elements.ts";
import { describeRole, termClass } from "../common/stage.ts";
import { latest, type NodeFrame, type Tape, termAt } from "../common/tape.ts";

/** Width of a column including its gap, in pixels. */
const columnPixels = 46;

interface Row {
  readonly state: HTMLElement;
  readonly log: HTMLElement;
}

/** Shortens the label of a write to fit a cell: "color=red" to "red", "color+=dish" to "+dish", "del color" to "del". */
function abbreviate(label: string): string {
  if (label.startsWith("del ")) return "del";
  return label.length <= 7 ? label : label.replace(/^.*?(\+?)=/, "$1");
}

export class Logs {
  readonly #tape: Tape;
  readonly #indexes = html("div", { class: "cells" });
  readonly #rows = new Map<string, Row>();
  /** A fingerprint of what is currently drawn, used to skip redundant redraws. */
  #shown = "";

  readonly #marked: number | null;

  /** Renders into the table `element`, and highlights the column of the log index `marked`. */
  constructor(element: HTMLTableElement, tape: Tape, marked: number | null) {
    this.#tape = tape;
    this.#marked = marked;
    const head = html("tr", {}, html("th", { scope: "col" }, "Node"), html("th", { scope: "col" }, this.#indexes));
    const rows = tape.nodes.map((name) => {
      const row: Row = { state: html("span", { class: "state" }), log: html("div", { class: "cells" }) };
      this.#rows.set(name, row);
      return html("tr", {}, html("th", { scope: "row" }, html("b", {}, name), " ", row.state), html("td", {}, row.log));
    });
    element.replaceChildren(html("thead", {}, head), html("tbody", {}, ...rows));
  }

  /** Shows the logs as they were at `ms`. */
  draw(ms: number): void {
    const frames = this.#tape.nodes.map((name) => [name, latest(this.#tape.frames[name] ?? [], ms)] as const);
    const columns = Math.max(3, Math.floor(this.#indexes.clientWidth / columnPixels));
    const last = Math.max(...frames.map(([, frame]) => frame?.last ?? 0));
    const first = Math.max(1, last - columns + 1);
    const key = JSON.stringify([
      frames.map(([, frame]) => frame?.atMs),
      columns,
      Object.keys(this.#tape.labels).length,
    ]);
    if (key === this.#shown) return;
    this.#shown = key;
    const indexes = Array.from({ length: Math.min(columns, last - first + 1) }, (_, position) => first + position);
    this.#indexes.replaceChildren(
      ...indexes.map((index) =>
        html("span", { class: index === this.#marked ? "cell index marked" : "cell index" }, String(index))
      ),
    );
    for (const [name, frame] of frames) {
      const row = this.#rows.get(name);
      if (row === undefined || frame === undefined) continue;
      setText(row.state, `${describeRole(frame)}${frame.votedFor === null ? "" : `, vote for ${frame.votedFor}`}`);
      const cells = indexes.map((index) => this.#cell(frame, index));
      if (frame.last < first) cells[0]?.append(`← ${frame.last}`);
      row.log.replaceChildren(...cells);
    }
  }

  #cell(frame: NodeFrame, index: number): HTMLElement {
    const cell = html("span", { class: "cell" });
    if (index <= frame.snapshot) {
      setAttributes(cell, { class: "cell snapshot", title: `Entry ${index} is in the snapshot` });
      return cell;
    }
    const term = termAt(frame, index);
    if (term === null) return cell;
    const isCommitted = index <= frame.commit;
    const label = this.#tape.labels[`${index}.${term}`];
    setText(cell, label === undefined ? `t${term}` : abbreviate(label));
    const what = label === undefined ? "" : `, ${label}`;
    setAttributes(cell, {
      class: `cell ${termClass(term)} ${isCommitted ? "committed" : "open"}`,
      title: `Entry ${index} of term ${term}${what}: ${isCommitted ? "committed" : "not known to be committed"}`,
    });
    return cell;
  }
}
