/**
 * Tests the confirmation rounds of linearizable reads.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { RaftEvent } from "../../../raft/core/message.ts";
import { Reads } from "../../../raft/node/reads.ts";
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";

Deno.test("each round has a unique context, even after a restart", () => {
  const contexts = new Set<number>();
  const random = new SeededRandom(3);
  for (let process = 0; process < 20; process++) {
    const reads = new Reads(random, 100);
    for (let round = 0; round < 1_000; round++) {
      reads.add(() => {}, 0, Infinity);
      reads.stepAll((event: RaftEvent) => event.type === "readIndex" && contexts.add(event.context), 0);
    }
  }
  assertEquals(contexts.size, 20_000);
  for (const context of contexts) assert(Number.isSafeInteger(context) && context > 0 && context <= 2 ** 52);
});
