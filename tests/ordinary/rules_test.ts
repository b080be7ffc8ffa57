/** The rules of the matrix, and the completeness of its sample and its recorded metrics. */
import { assertEquals } from "@std/assert";
import { cells, type Metrics, nameOf } from "./cells.ts";
import { existsIn } from "./matrix.ts";
import { readRecorded, releases } from "./recorded.ts";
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
});

Deno.test("ordinary: the sample contains the cells of the known faults", () => {
  assertEquals(Object.keys(knownFaults).filter((name) => !sample.map(nameOf).includes(name)), []);
});
