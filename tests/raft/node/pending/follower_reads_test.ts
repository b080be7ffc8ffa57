/** How many round trips a follower's linearizable read takes, on production servers in virtual time. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { NotDoneError } from "../../../../mod.ts";
import { isJoint } from "../../../../raft/core/configuration.ts";
import { NonVoterWorld } from "../../../support/non_voter_world.ts";
import { simulatedTests, started } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";

const oneWayMs = 5;

interface Context {
  readonly world: NonVoterWorld;
  readonly leader: string;
  readonly followers: readonly string[];
}

const test = slow(simulatedTests({
  topic: "follower reads",
  network: { latency: { minMs: oneWayMs, maxMs: oneWayMs } },
  start: started(NonVoterWorld),
  async around(world, body: (context: Context) => Promise<unknown>) {
    await world.client().put("k", "v");
    for (const id of world.ids) await world.untilReady(id);
    const leader = world.leader()!;
    await body({ world, leader, followers: world.ids.filter((id) => id !== leader) });
  },
}));

function read(world: NonVoterWorld, id: string): Promise<unknown> {
  return world.server(id).service.read({ kind: "get", key: "k" }, { timeoutMs: 100 });
}

async function roundTrips(world: NonVoterWorld, id: string): Promise<number> {
  const startMs = world.simulation.nowMs;
  await read(world, id);
  return Math.round((world.simulation.nowMs - startMs) / (2 * oneWayMs));
}

/** Lets the leader hear from nobody but `reader`. */
function leaveAlone({ world, leader }: Context, reader: string): void {
  for (const id of world.servers.keys()) if (id !== reader) world.simulation.network.block(id, leader);
}

async function assertNeedsQuorum(context: Context, reader: string): Promise<void> {
  assertEquals(await roundTrips(context.world, reader), 2);
  leaveAlone(context, reader);
  await assertRejects(() => read(context.world, reader), NotDoneError);
}

test("one of three voters needs one round trip, and only the leader", { size: 3 }, async (context) => {
  const { world, followers } = context;
  for (const id of followers) assertEquals(await roundTrips(world, id), 1);
  leaveAlone(context, followers[0]!);
  assertEquals(await roundTrips(world, followers[0]!), 1);
});

test("one of five voters needs a quorum", { size: 5 }, (context) => assertNeedsQuorum(context, context.followers[0]!));

test("a non-voter needs a quorum", { size: 3 }, async (context) => {
  await context.world.addNonVoters("r1");
  await context.world.untilReady("r1");
  await assertNeedsQuorum(context, "r1");
});

test("a voter that is being removed needs a quorum of the new configuration", { size: 3 }, async (context) => {
  const { world, leader, followers: [leaving, staying] } = context;
  const { node } = world.server(leader).service;
  // The change cannot commit while this disk stalls. Heartbeats are still answered.
  const { disk } = world.simulation.process(staying!);
  disk.profile = { ...disk.profile, sync: { minMs: 5_000, maxMs: 5_000 } };
  const removal = world.members(1_000).remove(leaving!).catch(() => {});
  await world.until("a joint configuration", () => isJoint(node.status().configuration));
  await assertNeedsQuorum(context, leaving!);
  assert(isJoint(node.status().configuration));
  await removal;
});
