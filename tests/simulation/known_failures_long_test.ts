/**
 * Seeds that find a fault which is not fixed yet. Each test fails once its seed passes, or fails in another way. Replay
 * one with `deno task sim --seed SEED --trace`.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { runSeed } from "./run_seed.ts";

interface KnownFailure {
  readonly seed: number;
  readonly fault: string;
  readonly message: RegExp;
}

const knownFailures: readonly KnownFailure[] = [];

for (const { seed, fault, message } of knownFailures) {
  Deno.test(`known failure of seed ${seed}: ${fault}`, async () => {
    const { violation } = await runSeed(seed);
    assert(violation !== null, "the seed passes: if its fault is fixed, move it to simulation_long_test.ts");
    assertEquals(violation.check, "liveness");
    assertMatch(violation.message, message);
  });
}
