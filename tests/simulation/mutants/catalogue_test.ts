/**
 * The catalogue matches the current sources: every patch applies. `catalogue_long_test.ts` checks that the patched
 * sources compile.
 */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { itemsOf, seedsOf } from "../../support/test_shard.ts";
import { parseArguments } from "./arguments.ts";
import { catalogue } from "./catalogue.ts";
import { checkNames, exemptChecks } from "./checks.ts";
import { isInCore } from "./exploration.ts";
import { knownBugs } from "./known_bugs.ts";
import { formatCatches, parseCatches, readCatches } from "./last_catches.ts";
import { editsOf, locate, patched, trialName } from "./mutant.ts";
import { verdictOf } from "./trial.ts";
import { sourcesOf } from "./scratch_copy.ts";

Deno.test("each mutant has a unique name that --filter can take", () => {
  assertEquals(new Set(catalogue.map(({ name }) => name)).size, catalogue.length);
  for (const { name } of catalogue) assert(/^[a-z]+(-[a-z]+)*$/.test(name), name);
});

Deno.test("every known bug of other Raft systems has a mutant", () => {
  const covered = new Set(catalogue.map(({ knownBug }) => knownBug));
  assertEquals(Object.keys(knownBugs).filter((number) => !covered.has(Number(number))), []);
});

Deno.test("every mutant of the core names a scenario of the explorer, or says why none exposes it", () => {
  const isSettled = ({ exploredIn, beyondExplorer }) => (exploredIn === undefined) !== (beyondExplorer === undefined);
  assertEquals(catalogue.filter((mutant) => isInCore(mutant) && !isSettled(mutant)).map(({ name }) => name), []);
});

Deno.test("every check that a mutant names exists", () => {
  for (const { name, provokes = [] } of catalogue) {
    for (const check of provokes) assert(checkNames.includes(check), `${name}: ${check}`);
  }
});

Deno.test("every check is tried alone on a mutant, so that a run in shards finds a check that catches none", () => {
  const provoked = new Set(catalogue.flatMap(({ provokes = [] }) => provokes));
  assertEquals(checkNames.filter((check) => !provoked.has(check) && !exemptChecks.has(check)), []);
});

Deno.test("the shards together try each mutant and each control seed once", () => {
  const parts = [1, 2, 3].map((number) => parseArguments([`--shard=${number}/3`, "--shards"]).part);
  const names = catalogue.map(({ name }) => name);
  assertEquals(parts.flatMap((part) => itemsOf(part, names)).sort(), names.toSorted());
  assertEquals(parts.map((part) => seedsOf(part, 1, 25)), [
    { firstSeed: 1, seeds: 8 },
    { firstSeed: 9, seeds: 8 },
    { firstSeed: 17, seeds: 9 },
  ]);
  assertThrows(() => parseArguments(["--shard=4/3"]), RangeError, "--shard=2/3");
});

Deno.test("every patch finds its text exactly once, and changes it", async () => {
  const sources = await sourcesOf(catalogue);
  const problems: string[] = [];
  for (const mutant of catalogue) {
    for (const edit of editsOf(mutant)) {
      assert(edit.find !== edit.replace, mutant.name);
      try {
        locate(sources.get(edit.file) ?? "", edit);
      } catch (error) {
        problems.push(`${mutant.name}: ${error}`);
      }
    }
  }
  assertEquals(problems, []);
});

Deno.test("a patch is rejected if its text is missing or occurs twice", () => {
  const edit = { file: "a.ts", find: "one", replace: "two" };
  assertEquals(patched("zero one", edit), "zero two");
  assertThrows(() => patched("zero", edit), Error, "does not contain");
  assertThrows(() => patched("one one", edit), Error, "more than once");
});

Deno.test("the output of a swarm is parsed into a verdict", () => {
  const line = JSON.stringify({ seed: 7, check: "liveness", message: "no" });
  const caught = { kind: "caught", check: "liveness", message: "no", seed: 7, seeds: 3, isAgain: false } as const;
  assertEquals(verdictOf(1, `${line}\n`, "", { firstSeed: 5 }), caught);
  assertEquals(verdictOf(0, "", "", { firstSeed: 5 }), { kind: "passed" });
  assertEquals(verdictOf(1, "", "SyntaxError", { firstSeed: 5 }), { kind: "broken", message: "SyntaxError" });
});

Deno.test("recorded catches refer to trials that need a seed, and invalid records are rejected", async () => {
  const names = new Set([
    ...catalogue.filter(({ exploredIn }) => exploredIn === undefined).map((mutant) => trialName(mutant, null)),
    ...catalogue.flatMap((mutant) => (mutant.provokes ?? []).map((only) => trialName(mutant, only))),
  ]);
  const catches = await readCatches();
  assertEquals([...catches.keys()].filter((name) => !names.has(name)), []);
  assertEquals(parseCatches(formatCatches(catches)), catches);
  assertThrows(() => parseCatches('{ "a": { "seed": -1 } }'), RangeError, "recorded catch of a");
  assertThrows(() => parseCatches('{ "a": { "seed": 1, "focus": "nothing" } }'), RangeError, "recorded catch of a");
});
