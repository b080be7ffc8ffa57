/** Runs a few short scenarios with faults from labs 2 to 5. `lab_long_test.ts` runs all scenarios, with more seeds. */
import { assert, assertEquals } from "@std/assert";
import { runVirtual } from "./run_case.ts";
import { caseName, labCases } from "./suites.ts";

const sample = [
  "raft/TestUnreliableAgree3C",
  "raft/TestPersist23C",
  "kvsrv1/TestUnreliableNet",
  "lock/TestOneClientUnreliable",
  "rsm/TestLeaderPartition4A",
  "kvraft/TestOnePartition4A",
  "shardkv1/TestShutdown5A",
];

for (const name of sample) {
  Deno.test(`lab sample: ${name}`, async () => {
    const test = labCases.find((candidate) => caseName(candidate) === name);
    assert(test !== undefined);
    assertEquals((await runVirtual(test, 1)).failure, null);
  });
}
