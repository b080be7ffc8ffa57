/** Tests the benchmark's charts with fixed data instead of measurements. */
import { assert, assertEquals, assertRejects, assertStringIncludes, assertThrows } from "@std/assert";
import { chartSvg, writeChart } from "./chart.ts";
import type { Chart } from "./report.ts";
import { benchArguments } from "./sizes.ts";

function chartOf(...lines: Chart["lines"]): Chart {
  return { title: "Puts", xLabel: "calls in flight", yLabel: "puts/s", lines };
}

/** Returns the coordinate of the grid line that has this label. */
function gridAt(svg: string, coordinate: "x" | "y", label: string): string | undefined {
  return svg.match(new RegExp(`<line [^>]*${coordinate}1="([\\d.]+)"[^>]*/>\\n<text[^>]*>${label}<`))?.[1];
}

Deno.test("chart: each result is drawn at the position that the axis labels indicate", async () => {
  const path = await Deno.makeTempFile({ suffix: ".svg" });
  try {
    await writeChart(
      path,
      chartOf(
        { name: "Balsa", points: [[1, 2_000], [16, 20_000], [1000, 100_000]] },
        { name: "<other> & co", points: [[1, 500], [16, NaN], [1000, 10_000]] },
      ),
    );
    const svg = await Deno.readTextFile(path);
    assertStringIncludes(svg, '<svg xmlns="http://www.w3.org/2000/svg"');
    const at = (x: string, y: string): string => `${gridAt(svg, "x", x)},${gridAt(svg, "y", y)}`;
    assertStringIncludes(svg, `points="${at("1", "2K")} ${at("16", "20K")} ${at("1,000", "100K")}"`);
    assertStringIncludes(svg, `points="${at("1", "500")} ${at("1,000", "10K")}"`);
    const [low = 0, middle = 0, high = 0] = ["1K", "10K", "100K"].map((label) => Number(gridAt(svg, "y", label)));
    assert(low > middle && Math.abs(low - middle - (middle - high)) < 0.3, "each decade rises by the same distance");
    for (const text of [">Balsa<", ">&lt;other&gt; &amp; co<"]) assertStringIncludes(svg, text);
    await assertRejects(() => writeChart(path, chartOf({ name: "a", points: [[1, 0]] })), Error, "no result above 0");
  } finally {
    await Deno.remove(path);
  }
});

Deno.test("chart: a single result gets finite coordinates, and a long name is wrapped", () => {
  const name = "hashicorp/raft (Go), called in the leader's process";
  const svg = chartSvg(chartOf({ name, points: [[1, 10]] }));
  assert(!/NaN|Infinity|undefined/.test(svg));
  const lines = [...svg.slice(svg.indexOf("<g ")).matchAll(/>([^<]+)<\/text>/g)].map(([, text]) => text);
  assertEquals([lines.length, lines.join(" ")], [2, name]);
});

Deno.test("chart: --chart needs a comparison", () => {
  assertEquals(benchArguments(["--against", "etcd", "--chart", "out.svg"]).chart, "out.svg");
  assertThrows(() => benchArguments(["--chart", "out.svg"]), Error, "add --against");
});

Deno.test("chart: twelve lines have twelve styles", () => {
  const svg = chartSvg(chartOf(...Array.from({ length: 12 }, () => ({ name: "line", points: [[1, 1]] }))));
  assertEquals(new Set(svg.replace(' main"', '"').match(/<g [^>]*>/g)).size, 12);
});
