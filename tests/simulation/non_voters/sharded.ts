/**
 * Non-voters in the main run of the sharded store. They are servers of their groups in `ShardedWorld`, so they suffer
 * the same faults, and must come to rest with the same state. Clients reach them once a group's leader has put their
 * addresses into the configuration.
 *
 * @module
 */
import { MembersClient } from "../../../raft/members/client.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import type { ShardedWorld } from "../../support/sharded_world.ts";
import { watchMarks } from "./marks.ts";
import { type NonVoterEvent, NonVoterOperator } from "./operator.ts";

/** Returns the operator of all groups' non-voters, and starts checking the groups' members. */
export function operatorOfGroups(
  simulation: Simulation,
  world: ShardedWorld,
  count: (event: NonVoterEvent) => void,
): NonVoterOperator {
  const { network, clock } = simulation.process("operator of non-voters").start();
  const names = (): string[] => world.groupsInUse.flatMap((group) => world.nonVotersOf(group));
  const operator = new NonVoterOperator(simulation, {
    names,
    count,
    addressOf: (name) => world.addressOf(name),
    members(name, timeoutMs) {
      const addresses = world.namesOf(world.groupOf(name) ?? 0).map((member) => world.addressOf(member));
      return new MembersClient(addresses, { network, clock, timeoutMs });
    },
    replace(name, { hasNewDisk, hasNewAddress }) {
      world.kill(name);
      if (hasNewAddress) world.moveNonVoter(name);
      if (hasNewDisk) world.empty(name);
      else world.start(name);
      return true;
    },
  });
  watchMarks(
    simulation,
    () => world.servers.map(({ node }) => node.status().configuration),
    (name) => names().includes(name) && !operator.wasPromoted(name),
  );
  return operator;
}
