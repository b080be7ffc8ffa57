/**
 * Runs a few tests of MIT 6.5840 in real time, with TCP and files. The servers run either in this process or in
 * separate processes, which are crashed with SIGKILL. `deno task test:lab --real` and `deno task test:lab --processes`
 * run all the tests in these two modes.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { runReal } from "./run_case.ts";
import { caseName, labCases } from "./suites.ts";

function realTest(name: string, usesProcesses: boolean): void {
  Deno.test(`lab, ${usesProcesses ? "processes" : "TCP and files"}: ${name}`, async () => {
    const test = labCases.find((candidate) => caseName(candidate) === name);
    if (test === undefined) throw new Error(`there is no ${name}`);
    const { failure } = await runReal(test, 1, usesProcesses);
    assertEquals(failure, null);
  });
}

realTest("raft/TestUnreliableAgree3C", false);
realTest("raft/TestPersist13C", false);
realTest("rsm/TestLeaderPartition4A", false);
realTest("kvraft/TestOnePartition4A", false);
realTest("kvraft/TestUnreliableOneKey4A", false);
realTest("raft/TestPersist33C", true);
realTest("raft/TestSnapshotInit3D", true);
realTest("rsm/TestSnapshot4C", true);
