/** The report at the end of a swarm. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { SwarmSummary } from "./summary.ts";
import type { SeedAnswer } from "../swarm.ts";

Deno.test("a summary reports failures and events that were too rare", () => {
  const summary = new SwarmSummary();
  const answer: SeedAnswer = {
    seed: 7,
    violation: null,
    traceHash: "a",
    secondHash: "b",
    nodes: 3,
    simulatedMs: 1,
    realMs: 1,
    events: 1,
    answered: 1,
    recoveryTimeouts: 1,
    counts: { "power lost": 1 },
  };
  assertEquals(summary.add(answer)?.check, "determinism");
  assertEquals(summary.add({ ...answer, secondHash: "a" }), null);
  assertEquals(summary.add({ ...answer, violation: { check: "liveness", message: "text" } }), {
    seed: 7,
    check: "liveness",
    message: "text",
  });
  assert(!summary.tooRare().includes("power lost"));
  assert(summary.tooRare().includes("leader elected"));
  assertMatch(summary.report(1), /^ +3 {2}power lost$/m);
  assertMatch(summary.report(1), /First write after healing, in election timeouts: median 1\.00/);

  const another = new SwarmSummary({ faults: ["rifts"], rare: [] });
  another.add({ ...answer, secondHash: null, recoveryTimeouts: null, counts: { rifts: 2 } });
  assertMatch(another.report(1), /^Faults injected\n +2 {2}rifts\n1 seeds, 0 of them twice/);
  assertEquals(another.report(1).split("\n").at(-1)?.startsWith("Speed: "), true);
});
