/**
 * Visualizes a history as one self-contained HTML page, without scripts or external resources.
 *
 * @module
 */
import { chooseSpecification, shorten, type Verdict } from "./checker.ts";
import type { History, Operation } from "./history.ts";
import { keyOf, type Specification } from "./model.ts";

/** Options of {@linkcode drawHistory}. */
export interface DrawOptions {
  /** The heading. Default: "History". */
  readonly title?: string;
  /** The specification that was passed to the checker, if any. */
  readonly specification?: Specification;
}

/**
 * Draws a history and its verdict, with one section per key, one lane per process and one bar per call. Bars are
 * numbered by their position in the linearization. If the history is not linearizable, only its longest linearizable
 * prefix is numbered. A red bar then marks the first call whose result cannot be explained. Throws
 * {@linkcode ModelError} in the same cases as the checker.
 *
 * @example
 * ```ts
 * import { checkLinearizability, drawHistory, HistoryRecorder } from "./mod.ts";
 *
 * const recorder = new HistoryRecorder(() => performance.now() * 1e6);
 * recorder.begin({ f: "put", key: "color", value: "blue" }).ok();
 * recorder.begin({ f: "get", key: "color" }).ok("red");
 * const history = recorder.history();
 * const page: string = drawHistory(history, checkLinearizability(history), { title: "A wrong color" });
 * console.log(page.length);
 * ```
 */
export function drawHistory(history: History, verdict: Verdict, options: DrawOptions = {}): string {
  const title = escapeHtml(options.title ?? "History");
  return `<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${title}</title>
<style>${style}</style>
</head>
<body>
<h1>${title}</h1>
<p class="verdict ${verdict.kind}">${escapeHtml(describeVerdict(history, verdict))}</p>
${legend}
${sections(history, verdict, options.specification).join("\n")}
</body>
</html>
`;
}

function describeVerdict(history: History, verdict: Verdict): string {
  if (verdict.kind !== "linearizable") return verdict.explanation;
  return `Linearizable: ${verdict.order.length} of ${history.operations.length} calls, in the order numbered, ` +
    "explain every answer.";
}

function sections(history: History, verdict: Verdict, specification: Specification | undefined): string[] {
  const partitions = new Map<string, Operation[]>();
  for (const operation of history.operations) {
    const partition = specification?.partitionKey(operation) ?? keyOf(operation);
    const members = partitions.get(partition);
    if (members === undefined) partitions.set(partition, [operation]);
    else members.push(operation);
  }
  // The indexes of the linearized calls of all partitions. A set preserves insertion order, so filtering this set by
  // partition yields that partition's linearization.
  const order = new Set(orderOf(verdict).map((operation) => operation.index));
  const wrong = verdict.kind === "linearizable" ? undefined : verdict.partition;
  const names = [...partitions.keys()].sort((left, right) => Number(right === wrong) - Number(left === wrong));
  return names.map((name) => {
    const operations = partitions.get(name) ?? [];
    const { describe } = specification ?? chooseSpecification(operations);
    const byIndex = new Map(operations.map((operation) => [operation.index, operation]));
    const lanes = drawLanes({
      operations,
      order: [...order].flatMap((index) => byIndex.get(index) ?? []),
      offending: verdict.kind === "notLinearizable" && name === wrong ? verdict.offending.index : undefined,
      describe,
    });
    return `<section>\n<h2>Key <code>${escapeHtml(name)}</code>${remark(verdict, name)}</h2>\n${lanes}\n</section>`;
  });
}

function orderOf(verdict: Verdict): readonly Operation[] {
  if (verdict.kind === "linearizable") return verdict.order;
  return verdict.kind === "notLinearizable" ? verdict.longestPartial : [];
}

function remark(verdict: Verdict, partition: string): string {
  if (verdict.kind === "linearizable") return "";
  if (partition !== verdict.partition) return ` <small>no order shown</small>`;
  if (verdict.kind === "undecided") return ` <small>not decided</small>`;
  return ` <small>not linearizable; the last explained state is ${
    escapeHtml(shorten(verdict.stateAfterPartial, 300))
  }</small>`;
}

// Draws one partition of a history as an SVG image, with one lane per process and one bar per call.

/** The input of {@linkcode drawLanes}. */
interface Lanes {
  /** The calls, in order of invocation. */
  readonly operations: readonly Operation[];
  /** The calls that took effect, in linearization order. */
  readonly order: readonly Operation[];
  /** The index of the call that cannot be explained, if there is one. */
  readonly offending: number | undefined;
  /** Formats a call for display. */
  readonly describe: (operation: Operation) => string;
}

const eventWidthPixels = 44;
const laneHeightPixels = 40;
const barHeightPixels = 20;
const gutterPixels = 90;
const characterWidthPixels = 6.7;

function drawLanes(lanes: Lanes): string {
  const columns = columnsOf(lanes.operations);
  const processes = [...new Set(lanes.operations.map((operation) => operation.process))].sort((a, b) => a - b);
  const laneOf = new Map(processes.map((process, lane) => [process, lane]));
  const width = gutterPixels + (columns.size + 2) * eventWidthPixels;
  const height = processes.length * laneHeightPixels + 12;
  const points = pointsOf(lanes.order, columns);
  const parts = processes.map((process, lane) => drawLane(process, lane, width));
  for (const operation of lanes.operations) {
    const top = (laneOf.get(operation.process) ?? 0) * laneHeightPixels;
    parts.push(drawBar(lanes, operation, columns, points.get(operation.index), top));
  }
  const offending = lanes.operations.find((operation) => operation.index === lanes.offending);
  if (offending !== undefined) {
    const x = xOf(columns.get(offending.returnLine) ?? 0);
    parts.push(`<line class="break" x1="${x}" y1="0" x2="${x}" y2="${height}"/>`);
  }
  return `<div class="lanes"><svg role="img" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}">\n` +
    `${parts.join("\n")}\n</svg></div>`;
}

/** The linearization point of a call. */
interface Point {
  /** The call's one-based position in the linearization. */
  readonly number: number;
  /** The horizontal position of the point, in columns. */
  readonly column: number;
}

/** Assigns a column to each invocation and return. The result maps the event's line in the history to its column. */
function columnsOf(operations: readonly Operation[]): Map<number, number> {
  const lines = operations.flatMap((operation) => [operation.invokeLine, operation.returnLine]);
  const sorted = lines.filter((line) => line !== Infinity).sort((left, right) => left - right);
  return new Map(sorted.map((line, column) => [line, column]));
}

/**
 * Computes the linearization points. A call's point is at its own invocation or at the point of the previous call in
 * `order`, whichever is later. If several points fall in the same column, they are spread out between that column and
 * the next.
 */
function pointsOf(order: readonly Operation[], columns: ReadonlyMap<number, number>): Map<number, Point> {
  const groups: { readonly column: number; readonly members: Operation[] }[] = [];
  for (const operation of order) {
    const column = columns.get(operation.invokeLine) ?? 0;
    const last = groups.at(-1);
    if (last !== undefined && column <= last.column) last.members.push(operation);
    else groups.push({ column, members: [operation] });
  }
  const points = new Map<number, Point>();
  for (const { column, members } of groups) {
    members.forEach((operation, place) => {
      points.set(operation.index, { number: points.size + 1, column: column + (place + 1) / (members.length + 1) });
    });
  }
  return points;
}

function xOf(column: number): number {
  return Math.round(gutterPixels + (column + 0.5) * eventWidthPixels);
}

function drawLane(process: number, lane: number, width: number): string {
  const y = (lane + 1) * laneHeightPixels - barHeightPixels / 2;
  return `<line class="lane" x1="0" y1="${y}" x2="${width}" y2="${y}"/>` +
    `<text x="6" y="${y - 4}">process ${process}</text>`;
}

function drawBar(
  lanes: Lanes,
  operation: Operation,
  columns: ReadonlyMap<number, number>,
  point: Point | undefined,
  top: number,
): string {
  const left = xOf(columns.get(operation.invokeLine) ?? 0);
  const right = operation.status === "unknown" ? xOf(columns.size + 1) : xOf(columns.get(operation.returnLine) ?? 0);
  const y = top + laneHeightPixels - barHeightPixels;
  const description = lanes.describe(operation);
  const label = shorten(description, Math.floor((right - left - 8) / characterWidthPixels));
  const parts = [
    `<title>${escapeHtml(tooltip(operation, description, point))}</title>`,
    `<rect x="${left}" y="${y}" width="${Math.max(right - left, 4)}" height="${barHeightPixels}" rx="3"/>`,
    `<text x="${left + 4}" y="${y + 14}">${escapeHtml(label)}</text>`,
  ];
  if (point !== undefined) {
    const x = xOf(point.column);
    parts.push(`<circle class="dot" cx="${x}" cy="${y}" r="3.5"/>`);
    parts.push(`<text class="number" x="${x}" y="${y - 6}">${point.number}</text>`);
  }
  return `<g class="${classesOf(lanes, operation, point)}">${parts.join("")}</g>`;
}

function classesOf(lanes: Lanes, operation: Operation, point: Point | undefined): string {
  if (operation.index === lanes.offending) return "bar offending";
  if (operation.status === "fail") return "bar failed";
  const placed = point === undefined ? "rest" : "placed";
  return operation.status === "unknown" ? `bar ${placed} unknown` : `bar ${placed}`;
}

function tooltip(operation: Operation, description: string, point: Point | undefined): string {
  const { process, status, invokeLine, returnLine, invokeTimeNanoseconds, returnTimeNanoseconds } = operation;
  const place = point === undefined ? "not in the order" : `number ${point.number} in the order`;
  const end = status === "unknown"
    ? "outcome unknown"
    : `${status} at ${returnTimeNanoseconds} ns (line ${returnLine}), after ${
      returnTimeNanoseconds - invokeTimeNanoseconds
    } ns`;
  return `${description}\nprocess ${process}, ${place}\ninvoked at ${invokeTimeNanoseconds} ns (line ${invokeLine})\n${end}`;
}

const entities: ReadonlyMap<string, string> = new Map([
  ["&", "&amp;"],
  ["<", "&lt;"],
  [">", "&gt;"],
  ['"', "&quot;"],
  ["'", "&#39;"],
]);

/** Escapes a string for use in HTML text and attribute values. */
function escapeHtml(text: string): string {
  return text.toWellFormed().replace(/[&<>"']/g, (character) => entities.get(character) ?? character);
}

const legend = `<ul class="legend">
<li><span class="swatch placed"></span>in the order; takes effect at the dot</li>
<li><span class="swatch offending"></span>cannot be explained</li>
<li><span class="swatch rest"></span>not in the order</li>
<li><span class="swatch unknown"></span>outcome unknown: may take effect later, or never</li>
<li><span class="swatch failed"></span>failed: no effect</li>
<li>The horizontal axis is the order of events, not time. Hover over a bar for its times.</li>
</ul>`;

const style = `
:root { color-scheme: light dark; --ink: #1d2430; --paper: #fff; --line: #d5dae1; --placed: #bfe3c6; --offending: #e5484d;
  --rest: #e3e7ec; --failed: #f3e3c3; --dot: #14743a; }
@media (prefers-color-scheme: dark) { :root { --ink: #e6e9ee; --paper: #14171c; --line: #39414d; --placed: #1f5130;
  --offending: #c62f35; --rest: #333b46; --failed: #54431f; --dot: #6fd68f; } }
body { margin: 1.5rem; font: 14px/1.5 system-ui, sans-serif; color: var(--ink); background: var(--paper); }
h1 { font-size: 1.4rem; } h2 { font-size: 1.05rem; margin: 1.5rem 0 .5rem; } small { font-weight: normal; opacity: .75; }
code { overflow-wrap: anywhere; }
.verdict { padding: .6rem .8rem; border-left: 4px solid var(--line); overflow-wrap: anywhere; }
.verdict.linearizable { border-color: var(--dot); } .verdict.notLinearizable { border-color: var(--offending); }
.legend { display: flex; flex-wrap: wrap; gap: .3rem 1.2rem; padding: 0; list-style: none; font-size: 12px; }
.swatch { display: inline-block; width: 1.6em; height: .9em; margin-right: .4em; border-radius: 2px; }
.swatch.placed { background: var(--placed); } .swatch.offending { background: var(--offending); }
.swatch.rest { background: var(--rest); } .swatch.failed { background: var(--failed); }
.swatch.unknown { border: 1px dashed var(--ink); box-sizing: border-box; }
.lanes { overflow-x: auto; border: 1px solid var(--line); border-radius: 4px; }
svg { display: block; font: 11px ui-monospace, monospace; }
svg text { fill: var(--ink); } .lane { stroke: var(--line); }
.placed rect { fill: var(--placed); } .rest rect { fill: var(--rest); } .failed rect { fill: var(--failed); }
.unknown rect { stroke: var(--ink); stroke-dasharray: 3 3; }
.offending rect { fill: var(--offending); } .offending text { fill: #fff; font-weight: bold; }
.dot { fill: var(--dot); } svg .number { fill: var(--dot); font-weight: bold; text-anchor: middle; }
.break { stroke: var(--offending); stroke-width: 2; stroke-dasharray: 5 3; }
`;
