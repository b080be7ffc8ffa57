/** The rules of the matrix, and the completeness of its sample and its baseline. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { readBaseline } from "./baseline.ts";
import { capacityCells } from "./capacity/cells.ts";
import { cells, type Metrics, nameOf } from "./cells.ts";
import { cellsWith, exceptions } from "./exceptions.ts";
import { Matrix } from "./matrix.ts";
import { compare, compareWithBaseline, concernsBaseline, fails, medianOf, violationsOf } from "./rules.ts";
import { knownFaults, sample } from "./sample.ts";

const measured = (whole: Metrics) => Promise.resolve({ whole, before: {}, after: {}, failures: [] });

function failing(metrics: Metrics, accepted: Metrics, spreads?: Metrics): string[] {
  return compareWithBaseline(metrics, accepted, spreads).filter(fails).map(({ name }) => name);
}

Deno.test("ordinary: a twin's bytes and latency may be a quarter higher, latency also 20 ms, and failures not", () => {
  const reference: Metrics = { failed: 8, reordered: 0, bytes: 40, "p99 get": 2, "p99 put": 400 };
  assertEquals(compare("twin", reference, reference).map(({ limit }) => limit), [8, 0, 50, 22, 500]);
});

Deno.test("ordinary: a loss against the baseline fails, and so does a gain", () => {
  const accepted = { failed: 8, bytes: 120, "p99 get": 2, "p50 put": 120 };
  const all = (rule: string) => Object.keys(accepted).map((metric) => `${rule} ${metric}`);
  assertEquals(failing({ failed: 8, bytes: 150, "p99 get": 3, "p50 put": 150 }, accepted), []);
  assertEquals(failing({ failed: 9, bytes: 151, "p99 get": 4, "p50 put": 151 }, accepted), all("baseline"));
  assertEquals(failing({ failed: 8, bytes: 100, "p99 get": 1, "p50 put": 100 }, accepted), []);
  assertEquals(failing({ failed: 7, bytes: 99, "p99 get": 0, "p50 put": 99 }, accepted), all("outdated"));
});

Deno.test("ordinary: of two latencies that pass one baseline, none is more than half higher, or 2 ms", () => {
  for (const accepted of [...Array(60).keys(), 1_000]) {
    const passing = [...Array(3 * accepted + 30).keys()]
      .filter((ms) => failing({ "p99 put": ms }, { "p99 put": accepted }).length === 0);
    const [lowest, highest] = [passing[0]!, passing.at(-1)!];
    assert(highest <= Math.max(1.5 * lowest, lowest + 2), `${lowest} and ${highest} ms both pass ${accepted} ms`);
  }
});

Deno.test("ordinary: every latency of the baseline fails if it grows by more than half, also under an exception", async () => {
  const baseline = readBaseline();
  const latenciesOf = (name: string) => Object.entries(baseline.get(name) ?? {}).filter(([key]) => /^p\d/.test(key));
  const grown = (name: string) =>
    Object.fromEntries(latenciesOf(name).map(([metric, ms]) => [metric, Math.max(Math.floor(1.5 * ms) + 1, ms + 2)]));
  const matrix = new Matrix((cell) => measured(grown(nameOf(cell))), baseline);
  assert(exceptions.flatMap(cellsWith).length > 0);
  for (const cell of cells) {
    const noticed = (await matrix.violations(cell)).filter(concernsBaseline);
    assert(noticed.length > 0 && noticed.length === latenciesOf(nameOf(cell)).length, `${nameOf(cell)}: ${noticed}`);
  }
});

Deno.test("ordinary: an overload may differ from its baseline by 2 points, or by its spread", () => {
  const check = (unused: number, unknown: number) =>
    failing({ unused, unknown }, { unused: 5, unknown: 20 }, { unknown: 9 });
  assertEquals([check(7, 29), check(3, 11)], [[], []]);
  assertEquals(check(8, 30), ["baseline unused", "baseline unknown"]);
  assertEquals(check(2, 10), ["outdated unused", "outdated unknown"]);
});

Deno.test("ordinary: a cell passes with its median as its baseline, and fails without a baseline", async () => {
  const cell = cells.find((cell) => nameOf(cell) === "pool/stall/Clerk/1s")!;
  const values = [2, 3, 4, 100, 101, 200];
  for (const seeds of values.flatMap((a) => values.flatMap((b) => values.map((c) => [a, b, c])))) {
    for (const metric of ["failed", "p99 put"]) {
      const baseline = new Map();
      const matrix = new Matrix((_, seed) => measured({ [metric]: seeds[seed - 1]! }), baseline);
      await assertRejects(() => matrix.violations(cell), Error, "--accept");
      baseline.set(nameOf(cell), await matrix.median(cell));
      assertEquals(await matrix.violations(cell), [], `${metric} ${seeds}`);
    }
  }
});

Deno.test("ordinary: an exception is needed only if one of its checks fails in one of its cells", async () => {
  const matrix = new Matrix(
    ({ condition, client }) => measured({ failed: condition === "distant" && client === "ShardClerk" ? 1 : 0 }),
    new Map(cells.map((cell) => [nameOf(cell), {}])),
  );
  const needs = (cells: RegExp, checks: RegExp) => matrix.needs({ cells, checks, factor: 2, reason: "" });
  assertEquals(await needs(/^pool\//, /failed/), true);
  assertEquals(await needs(/^pool\//, /bytes/), false);
  assertEquals(await needs(/^pool\/lan\//, /failed/), false);
  assertEquals(await needs(/^gone\//, /failed/), false);
});

Deno.test("ordinary: the median decides, and the third seed runs only if it matters", async () => {
  for (let pattern = 0; pattern < 8; pattern++) {
    const seeds = [0, 1, 2].map((bit) => ({ failed: pattern >> bit & 1 }));
    let runs = 0;
    const violations = await violationsOf(() => Promise.resolve(compare("healthy", seeds[runs++]!, { failed: 0 })));
    assertEquals(violations.length, medianOf(seeds).failed);
    assertEquals(runs, seeds[0]!.failed === seeds[1]!.failed ? 2 : 3);
  }
});

Deno.test("ordinary: the baseline has every cell, and no other", () => {
  const expected = [...cells.map(nameOf), ...capacityCells];
  assertEquals([...readBaseline().keys()].sort(), expected.sort(), "Run: deno task test:ordinary CELL --accept");
});

Deno.test("ordinary: the sample contains the cells of the known faults", () => {
  assertEquals(Object.keys(knownFaults).filter((name) => !sample.map(nameOf).includes(name)), []);
});
