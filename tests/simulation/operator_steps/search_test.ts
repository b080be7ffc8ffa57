/** The search finds deliberate faults, and shrinks them. Today's code passes the sequences that once failed. */
import { assert, assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { importLastRelease } from "../../support/last_release.ts";
import { bootstrapsAlone, givesNoAdvice, givesWay } from "./faulty_libraries.ts";
import { runSequence } from "./run_sequence.ts";
import { describeFault, findRegressions, shrink } from "./search.ts";
import { allPairs, formatSequence, parseSequence } from "./sequences.ts";

/** Each violated an invariant in 0.7.0. */
const formerFaults = [
  "peers store: lose all, start all, restore n1",
  "grown store: stop all, lose n1, start n1",
  "peers store: damage n1, recover n1",
  "peers store: restore n1",
  "grown store: close n3, restore n3 as n1",
  "peers store: close n3, restore n3 as n1",
  "peers machine: import n1",
  "grown store: stop all, recover n2, start n2, stop n2, recover n3, start n3",
  "grown machine: lose n2, import n1",
  "single store: restore n1, damage n1",
  "grown store: revert all, adopt n3, obey all, lose all",
];

for (const text of formerFaults) {
  slow.test(`operator steps: ${text}`, async () => {
    assertEquals((await runSequence(parseSequence(text)))?.message, undefined);
  });
}

for (
  const [check, faulty, text] of [
    ["two-clusters", bootstrapsAlone, "peers store: lose n1"],
    ["replaced", givesWay, "peers store: lose n1"],
    ["advice", givesNoAdvice, "peers store: restore n1"],
  ] as const
) {
  slow.test(`operator steps: the check "${check}" finds its fault`, async () => {
    const library = faulty();
    assertEquals((await runSequence(parseSequence(text), { libraryOf: () => library }))?.check, check);
    assertEquals((await runSequence(parseSequence(text)))?.message, undefined);
  });
}

slow.test("operator steps: former members say what to do once their successor is lost", async () => {
  const sequence = parseSequence("peers machine: recover n1, stop all, start n1, start all, lose n1");
  assertEquals((await runSequence(sequence))?.message, undefined);
});

slow.test("operator steps: the advice leads back to the data, although an empty node has begun to serve", async () => {
  for (const change of ["adopt all", "revert n2"]) {
    const sequence = parseSequence(`grown machine: lose n1, stop all, start n1, ${change}`);
    assertEquals((await runSequence(sequence))?.message, undefined);
  }
});

slow.test("operator steps: a new node says what to do about a lost member at its address", async () => {
  const steps = "start all, close n3, restore n3 as n2, start n3, start n2, obey all, lose n3, start all";
  assertEquals((await runSequence(parseSequence(`peers store: ${steps}`)))?.message, undefined);
});

slow.test("operator steps: a fault shrinks to the steps that it needs", async () => {
  const options = { libraryOf: bootstrapsAlone };
  const sequence = parseSequence("peers store: adopt n2, start all, lose n1, stop n3");
  const violation = await runSequence(sequence, options);
  assert(violation !== null);
  assertEquals(formatSequence((await shrink({ sequence, violation }, options)).sequence), "peers store: lose n1");
});

for (const [at, names] of [["n1"], ["n2", "n3"]].entries()) {
  slow.test(`operator steps: a sample is no worse with the last release on ${names.join(" and ")} than on all nodes`, async () => {
    const sample = allPairs().filter((_, index) => index % 331 === at);
    assertEquals(await Array.fromAsync(findRegressions(sample, await importLastRelease(), names), describeFault), []);
  });
}
