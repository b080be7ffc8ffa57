/**
 * Declares the tests of non-voters.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { nonVoterProblem } from "../../../../raft/core/configuration.ts";
import { NonVoterWorld } from "../../../support/non_voter_world.ts";
import { simulatedTests, started } from "../../../support/simulate.ts";

/** Defines a test that begins with a running cluster of voters. */
export const testWorld = simulatedTests({
  topic: "non-voters",
  limitMs: 600_000,
  start: started(NonVoterWorld),
  async around(world, body, simulation) {
    await world.until("a leader", () => world.leader() !== null);
    await body(world, simulation);
    for (const server of world.servers.values()) {
      assertEquals(nonVoterProblem(server.service.node.status().configuration), null);
    }
  },
});
