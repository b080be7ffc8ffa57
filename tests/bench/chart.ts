/**
 * Draws a line chart as SVG. The chart is narrow and has its legend below, so that it is legible on a phone. It follows
 * the reader's colour scheme, and has its own background in case the page around it ignores that scheme.
 *
 * @module
 */
import { type Chart, escapeHtml, shownNumber } from "./report.ts";

/** The layout, in SVG units. On a screen that is 360 pixels wide, a unit is nearly one pixel. */
const width = 380;
const margin = 12;
const left = 62;
const right = width - 26;
const plotHeight = 250;
const lineHeight = 17;

/** The colour of each line on a light and on a dark background, and its marker for colour-blind readers. */
const pens = [
  { light: "#0b62c4", dark: "#6cb4ff", marker: "m-4 0a4 4 0 1 0 8 0a4 4 0 1 0-8 0" },
  { light: "#00838f", dark: "#4dd0d9", marker: "m-3.5-3.5h7v7h-7z" },
  { light: "#b36b00", dark: "#f0b24a", marker: "m0-5 4.5 8h-9z" },
  { light: "#8548b5", dark: "#c79bf0", marker: "m0-5 5 5-5 5-5-5z" },
  { light: "#5c636b", dark: "#aab2bb", marker: "m0 5 4.5-8h-9z" },
  { light: "#c62f3b", dark: "#ff8a8a", marker: "m-1.5-4.5h3v3h3v3h-3v3h-3v-3h-3v-3h3z" },
] as const;

function colours(scheme: "light" | "dark", ink: string, ground: string, grid: string): string {
  return `.chart{color:${ink}} .chart .ground{fill:${ground}} .chart .grid{stroke:${grid}}\n` +
    pens.map((pen, at) => `.chart .pen${at}{color:${pen[scheme]}}`).join(" ");
}

const style = `<style>
.chart text{font:13px system-ui,sans-serif;fill:currentColor} .chart .title{font-weight:600}
.chart polyline{fill:none;stroke:currentColor;stroke-width:1.5} .chart path{fill:currentColor}
.chart .main polyline{stroke-width:3.5} .chart .main text{font-weight:600}
${colours("light", "#22262b", "#ffffff", "#e2e4e7")}
@media (prefers-color-scheme:dark){${colours("dark", "#e4e6e8", "#16181b", "#34383e")}}
</style>`;

/** A logarithmic axis. */
interface Axis {
  readonly ticks: readonly number[];
  /** Returns the coordinate of a value. */
  readonly at: (value: number) => number;
}

function axis(ticks: readonly number[], from: number, to: number): Axis {
  const [first, last] = [Math.log(ticks[0] ?? 1), Math.log(ticks.at(-1) ?? 1)];
  const share = (value: number): number => first === last ? 0.5 : (Math.log(value) - first) / (last - first);
  return { ticks, at: (value) => Math.round(10 * (from + (to - from) * share(value))) / 10 };
}

/**
 * Returns round numbers that span the values: 1, 2 and 5 times the powers of ten. If that makes more than `maxCount`
 * ticks, returns only the powers of ten.
 */
function roundTicks(values: readonly number[], maxCount: number): number[] {
  const [min, max] = [Math.min(...values), Math.max(...values)];
  const spanning = (factors: readonly number[]): number[] => {
    const all: number[] = [];
    for (let power = Math.floor(Math.log10(min)); power <= Math.ceil(Math.log10(max)); power++) {
      all.push(...factors.map((factor) => Number(`${factor}e${power}`)));
    }
    return all.slice(all.findLastIndex((tick) => tick <= min), all.findIndex((tick) => tick >= max) + 1);
  };
  const fine = spanning([1, 2, 5]);
  return fine.length <= maxCount ? fine : spanning([1]);
}

/** Returns the x axis. Its ticks are the measured values, if their labels fit. */
function xAxis(values: readonly number[]): Axis {
  const measured = axis([...new Set(values)].sort((a, b) => a - b), left, right);
  const isCrowded = measured.ticks.some((tick, at, ticks) =>
    at > 0 && measured.at(tick) - measured.at(ticks[at - 1] ?? tick) < 9 * shownNumber(tick).length
  );
  return isCrowded ? axis(roundTicks(values, 5), left, right) : measured;
}

/** Breaks a string into lines at spaces, because SVG does not wrap text. */
function wrapped(text: string, maxLength: number): string[] {
  return text.match(new RegExp(`\\S.{0,${maxLength - 1}}(?=\\s|$)|\\S+`, "g")) ?? [];
}

function label(x: number, y: number, text: string, attributes = ""): string {
  return `<text x="${x}" y="${y}"${attributes}>${escapeHtml(text)}</text>`;
}

/**
 * Returns an `svg` element for an HTML page, or "" if there is nothing to draw. Both axes are logarithmic, because the
 * results span orders of magnitude. The first line is emphasized.
 */
export function chartSvg({ title, xLabel, yLabel, lines: given }: Chart): string {
  const lines = given.map(({ name, points }) => ({
    name,
    points: points.filter((point) => point.every((value) => value > 0 && value < Infinity)),
  }));
  const points = lines.flatMap((line) => line.points);
  if (points.length === 0) return "";
  let baseline = margin - 2;
  const nextLine = (gap = 0): number => baseline += lineHeight + gap;
  const parts = wrapped(title, 44).map((text) => label(margin, nextLine(), text, ' class="title"'));
  parts.push(label(margin, nextLine(2), `${yLabel}, logarithmic scale`));

  const top = nextLine();
  const bottom = baseline += plotHeight;
  const x = xAxis(points.map(([x]) => x));
  const y = axis(roundTicks(points.map(([, y]) => y), 10), bottom, top);
  const ticksBaseline = nextLine(2);
  for (const tick of x.ticks) {
    parts.push(`<line class="grid" x1="${x.at(tick)}" y1="${top}" x2="${x.at(tick)}" y2="${bottom}"/>`);
    parts.push(label(x.at(tick), ticksBaseline, shownNumber(tick), ' text-anchor="middle"'));
  }
  for (const tick of y.ticks) {
    parts.push(`<line class="grid" x1="${left}" y1="${y.at(tick)}" x2="${right}" y2="${y.at(tick)}"/>`);
    const text = tick.toLocaleString("en", { notation: "compact" });
    parts.push(label(left - 10, Math.round(y.at(tick)) + 4, text, ' text-anchor="end"'));
  }
  parts.push(label((left + right) / 2, nextLine(), xLabel, ' text-anchor="middle"'));

  baseline += 6;
  const drawn = lines.map(({ name, points }, at) => {
    const pen = at % pens.length;
    const dashes = at < pens.length ? "" : ' stroke-dasharray="3 3"';
    const marker = (point: string): string => `<path d="M${point}${pens[pen]?.marker}"/>`;
    const places = points.map((point) => `${x.at(point[0])},${y.at(point[1])}`);
    const keyY = (baseline += 3) + lineHeight - 4;
    return [
      `<g class="pen${pen}${at === 0 ? " main" : ""}"${dashes}>`,
      `<polyline points="${places.join(" ")}"/>${places.map(marker).join("")}`,
      `<polyline points="${margin},${keyY} ${margin + 24},${keyY}"/>${marker(`${margin + 12},${keyY}`)}`,
      ...wrapped(name, 46).map((text) => label(margin + 32, nextLine(), text)),
      "</g>",
    ].join("\n");
  });
  const height = baseline + margin + 2;
  return [
    `<svg class="chart" viewBox="0 0 ${width} ${height}" width="${1.25 * width}" height="${1.25 * height}" role="img">`,
    `<title>${escapeHtml(title)}</title>`,
    style,
    `<rect class="ground" width="${width}" height="${height}" rx="6"/>`,
    ...parts,
    // The first line is drawn last, on top of the others.
    ...drawn.reverse(),
    "</svg>\n",
  ].join("\n");
}

/** Writes a chart as an SVG file. */
export async function writeChart(path: string, chart: Chart): Promise<void> {
  const svg = chartSvg(chart);
  if (svg === "") throw new Error(`Cannot draw "${chart.title}": it has no result above 0`);
  // The XML comment makes `deno fmt` skip the file, so that it can be committed without reformatting.
  const start = '<!-- deno-fmt-ignore-file -->\n<svg xmlns="http://www.w3.org/2000/svg"';
  await Deno.writeTextFile(path, svg.replace("<svg", start));
}
