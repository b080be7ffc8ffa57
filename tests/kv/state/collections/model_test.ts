import { assertEquals } from "@std/assert";
import { slow } from "../../../support/slow.ts";
import { runModel } from "./model.ts";

Deno.test("collections: each query equals a scan, in a few short runs", () => {
  for (const seed of [1, 2, 3]) runModel(seed, 150);
});

slow.test("collections: each query equals a scan, whatever writes, builds, expires or restarts", () => {
  const seen = new Map<string, number>();
  for (let seed = 4; seed < 64; seed++) runModel(seed, 400, seen);
  const refusals = ["taken", "notAnObject", "unindexable", "leased", "storeFull"];
  const wanted = [
    ...refusals,
    ...refusals.map((code) => `build: ${code}`),
    "reserved",
    "kept",
    "adopted",
    "not adopted",
  ];
  assertEquals(wanted.filter((name) => !seen.get(name)), [], "the runs never reached these");
});
