/**
 * A job survives the loss of the coordinators' leader.
 */
import { assert, assertEquals, assertGreaterOrEqual } from "@std/assert";
import { runWithLeaderKill } from "./leader_kill.ts";

for (const mapsDone of [0, 3, 6]) {
  Deno.test(`mapreduce: a job produces the correct output if the leader is killed when ${mapsDone} of 8 map tasks are done`, async () => {
    const { isEqual, tasks, attempts, wasKilled } = await runWithLeaderKill({ mapsDone });
    assert(isEqual, "the output differs from that of a sequential run");
    assert(wasKilled, "the job ended before a leader could be killed; make the job longer");
    assertEquals(tasks, 8 + 10 + 1);
    assertGreaterOrEqual(attempts, tasks);
  });
}

Deno.test("mapreduce: a job produces the correct output if its only coordinator is killed", async () => {
  const { isEqual, wasKilled } = await runWithLeaderKill({ mapsDone: 3 }, 1);
  assertEquals({ isEqual, wasKilled }, { isEqual: true, wasKilled: true });
});
