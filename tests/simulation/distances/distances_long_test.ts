/** Distant nodes elect a leader and keep it, in virtual time. `deno task sim:elections` measures a longer series. */
import { assertLessOrEqual } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { measureElections } from "./election_times.ts";
import { electWithDistantVote, leadOverSlowLinks } from "./distances.ts";
import { Voters } from "./voters.ts";

Deno.test("with three voters 20 ms apart, 98 % of elections take one term and 99 % take at most 0.8 s", async () => {
  const { repeatedShare, p99Ms } = await measureElections(1, 3, 20, 200);
  assertLessOrEqual(repeatedShare, 0.02);
  assertLessOrEqual(p99Ms, 800);
});

for (const count of [3, 5]) {
  Deno.test(`among ${count} voters, a former leader wins with the vote of a distant node after the nearby leader has failed`, async () => {
    for (let seed = 1; seed <= 5; seed++) {
      using simulation = new Simulation({ seed });
      await simulation.run(() => electWithDistantVote(simulation, new Voters(simulation, count)));
    }
  });
}

Deno.test("on a high-latency link, heartbeats are not delayed when a large value follows an idle period, even if the send window has grown", async () => {
  for (let seed = 1; seed <= 3; seed++) {
    using simulation = new Simulation({ seed });
    await simulation.run(() => leadOverSlowLinks(simulation, new Voters(simulation, 3)));
  }
});
