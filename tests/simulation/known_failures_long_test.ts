/**
 * Seeds that find a fault which is not fixed yet. Each test fails once its seed passes, or fails in another way. Replay
 * one with `deno task sim --seed SEED --trace`.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { runSeed } from "./run_seed.ts";

const knownFailures = [
  {
    seed: 3100,
    fault: "calls time out under a leader that has tried a migration, until an operator acts",
    message: /the leader has tried the migration to version 3 on a copy/,
  },
  {
    seed: 3116,
    fault: "a transfer of leadership times out beside a disk whose syncs take 1.5 s",
    message: /a transfer of leadership failed.*has not taken over/,
  },
];

for (const { seed, fault, message } of knownFailures) {
  Deno.test(`known failure of seed ${seed}: ${fault}`, async () => {
    const { violation } = await runSeed(seed);
    assert(violation !== null, "the seed passes: if its fault is fixed, move it to simulation_long_test.ts");
    assertEquals(violation.check, "liveness");
    assertMatch(violation.message, message);
  });
}
