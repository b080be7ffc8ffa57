/** The rules of the matrix, and the completeness of its sample and its recorded metrics. */
import { assertEquals } from "@std/assert";
import { capacityCells, capacityFileOf, hasCapacityCells } from "./capacity/cells.ts";
import { cells, type Metrics, nameOf } from "./cells.ts";
import { existsIn, Matrix } from "./matrix.ts";
import { readRecorded, releases, releasesBefore } from "./recorded.ts";
import { bestOf, compare, medianOf, violationsOf } from "./rules.ts";
import { knownFaults, sample } from "./sample.ts";

Deno.test("ordinary: bytes and latency may grow by a quarter, latency also by 20 ms, and failures not at all", () => {
  const reference: Metrics = { failed: 8, reordered: 0, bytes: 40, "p99 get": 2, "p99 put": 400 };
  assertEquals(compare("release", reference, reference).map(({ limit }) => limit), [8, 0, 50, 22, 500]);
});

Deno.test("ordinary: a release that fails more calls sets no limit", () => {
  const releases = [{ failed: 0, bytes: 9 }, { failed: 5, bytes: 1 }, { failed: 0, bytes: 7 }];
  assertEquals(bestOf(releases), { failed: 0, bytes: 7 });
});

Deno.test("ordinary: an overload may be worse than its best metrics by 2 points, or by their spread", () => {
  const best = bestOf([{ unused: 1, unknown: 30 }, { unused: 3, unknown: 20 }]);
  assertEquals(compare("release", best, best, { unknown: 9 }).map(({ limit }) => limit), [3, 29]);
});

Deno.test("ordinary: a release is recorded against the earlier ones", () => {
  assertEquals(releasesBefore("0.4.0"), ["0.2.0", "0.3.0"]);
  assertEquals(releasesBefore("99.0.0"), releases);
});

Deno.test("ordinary: an exception is needed only if one of its checks fails in one of its cells", async () => {
  const matrix = new Matrix(({ condition }) => {
    const whole = { failed: condition === "distant" ? 1 : 0 };
    return Promise.resolve({ whole, before: {}, after: {}, failures: [] });
  }, []);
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

Deno.test("ordinary: every cell is recorded for each release that has its calls", () => {
  for (const release of releases) {
    const expected = cells.filter((cell) => existsIn(release, cell)).map(nameOf);
    assertEquals([...readRecorded(release).keys()].sort(), expected.sort());
  }
  for (const release of releases.filter(hasCapacityCells)) {
    assertEquals([...readRecorded(capacityFileOf(release)).keys()].sort(), capacityCells.toSorted());
  }
});

Deno.test("ordinary: every recording sets limits", () => {
  const files = Array.from(Deno.readDirSync(new URL("recorded", import.meta.url)), ({ name }) => name);
  const used = [...releases, ...releases.filter(hasCapacityCells).map(capacityFileOf)].map((name) => `${name}.jsonl`);
  assertEquals(files.filter((name) => name.endsWith(".jsonl")).sort(), used.sort(), "update the list of releases");
});

Deno.test("ordinary: the sample contains the cells of the known faults", () => {
  assertEquals(Object.keys(knownFaults).filter((name) => !sample.map(nameOf).includes(name)), []);
});
