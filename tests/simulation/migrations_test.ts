/** Seeds whose nodes begin with directories of an old cluster version. The swarms run more. */
import { assertEquals } from "@std/assert";
import { slow } from "../support/slow.ts";
import { passingRun } from "./passing_run.ts";

for (const [focus, seeds] of [["locks", [5, 10, 15]], ["deploys", [4, 8]]] as const) {
  slow.test(`the scenario "${focus}" migrates an old cluster under faults`, async () => {
    for (const seed of seeds) assertEquals((await passingRun(seed, focus))["old cluster migrated"], 1, `seed ${seed}`);
  });
}
