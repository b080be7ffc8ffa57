import { assertEquals } from "@std/assert";
import { type Outcome, verdictOf } from "./outcome.ts";
import { trials } from "./trials/mod.ts";

Deno.test("bench:limits: each row of limits.md has a trial, and each trial a row", async () => {
  const page = await Deno.readTextFile(new URL("../../../docs/limits.md", import.meta.url));
  const lines = page.slice(0, page.indexOf("## Platforms")).split("\n");
  const isRule = (line = ""): boolean => line.startsWith("| -");
  const rows = lines.filter((line, at) => line.startsWith("|") && !isRule(line) && !isRule(lines[at + 1]));
  const covered = [...new Set(trials.map(({ row }) => row))];
  assertEquals(rows.map((row) => row.split("|")[1]?.trim()).sort(), covered.sort());
});

Deno.test("bench:limits: a failed check, an election, a silent node, a failed call or a lost lock fails a trial", () => {
  const calm: Outcome = {
    hasPassed: true,
    note: "",
    elections: 0,
    failedCalls: 0,
    lock: "kept",
    pauseMs: 1,
    peakMebibytes: 1,
  };
  const changes: Partial<Outcome>[] = [
    {},
    { hasPassed: false },
    { elections: 1 },
    { elections: NaN },
    { failedCalls: 1 },
    { lock: "lost" },
  ];
  const verdicts = (mayStarveOthers: boolean) =>
    changes.map((change) => verdictOf({ ...calm, ...change }, { mayStarveOthers }));
  assertEquals(verdicts(false), ["holds", "FAILS", "FAILS", "FAILS", "FAILS", "FAILS"]);
  assertEquals(verdicts(true), ["holds", "FAILS", "FAILS", "FAILS", "harms", "harms"]);
});
