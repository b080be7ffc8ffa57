/** The search finds the faults of release 0.7.0, and shrinks them. Today's code does not have them. */
import { assert, assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { loadRelease } from "../released.ts";
import { runSequence } from "./run_sequence.ts";
import { describeFault, findRegressions, shrink } from "./search.ts";
import { allPairs, formatSequence, parseSequence } from "./sequences.ts";

/** Each has its violation in 0.7.0. */
const faults = {
  "peers store: lose all, start all, restore n1": "two-clusters",
  "grown store: stop all, lose n1, start n1": "two-clusters",
  "peers store: damage n1, recover n1": "replaced",
  "peers store: restore n1": "replaced",
  "grown store: close n3, restore n3 as n1": "replaced",
  "peers store: close n3, restore n3 as n1": "replaced",
  "peers machine: import n1": "two-clusters",
  "grown store: stop all, recover n2, start n2, stop n2, recover n3, start n3": "two-clusters",
  "grown machine: lose n2, import n1": "advice",
  "single store: restore n1, damage n1": "advice",
  "grown store: revert all, adopt n3, obey all, lose all": "advice",
};

for (const [text, check] of Object.entries(faults)) {
  slow.test(`operator steps: ${text}`, async () => {
    const sequence = parseSequence(text);
    assertEquals((await runSequence(sequence))?.message, undefined);
    const release = await loadRelease();
    assertEquals((await runSequence(sequence, { libraryOf: () => release }))?.check, check);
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
  const release = await loadRelease();
  const options = { libraryOf: () => release };
  const sequence = parseSequence("peers machine: adopt n2, start all, import n1, stop n3");
  const violation = await runSequence(sequence, options);
  assert(violation !== null);
  assertEquals(formatSequence((await shrink({ sequence, violation }, options)).sequence), "peers machine: import n1");
});

for (const [at, names] of [["n1"], ["n2", "n3"]].entries()) {
  slow.test(`operator steps: a sample is no worse with 0.7.0 on ${names.join(" and ")} than on all nodes`, async () => {
    const sample = allPairs().filter((_, index) => index % 331 === at);
    assertEquals(await Array.fromAsync(findRegressions(sample, await loadRelease(), names), describeFault), []);
  });
}
