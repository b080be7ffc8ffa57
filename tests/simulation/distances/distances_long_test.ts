/** Distant nodes elect a leader and keep it, in virtual time. `deno task elections` measures a longer series. */
import { assertLessOrEqual } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { measureElections } from "./election_times.ts";
import { electWithDistantVote, leadOverSlowLinks } from "./distances.ts";
import { Voters } from "./voters.ts";

Deno.test("of elections among three voters 20 ms apart, 98 % take one term and 99 % at most 0.8 s", async () => {
  const { repeatedShare, p99Ms } = await measureElections(1, 3, 20, 200);
  assertLessOrEqual(repeatedShare, 0.02);
  assertLessOrEqual(p99Ms, 800);
});

for (const count of [3, 5]) {
  Deno.test(`among ${count} voters, a former leader whose neighbour is gone wins with a distant vote`, async () => {
    for (let seed = 1; seed <= 5; seed++) {
      using simulation = new Simulation({ seed });
      await simulation.run(() => electWithDistantVote(simulation, new Voters(simulation, count)));
    }
  });
}

Deno.test("after a pause, a window that has grown on a long link does not hold up the heartbeats", async () => {
  for (let seed = 1; seed <= 3; seed++) {
    using simulation = new Simulation({ seed });
    await simulation.run(() => leadOverSlowLinks(simulation, new Voters(simulation, 3)));
  }
});
