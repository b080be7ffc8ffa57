/**
 * Labs 5B and 5C of MIT 6.5840 ("the course"), 2025: controllers wait for crashed groups, get disconnected in the
 * middle of a change, and race with each other. As in the course, a controller here is a client that changes the shard
 * configuration. A *change* adds or removes a replica group.
 *
 * @module
 */
import { ClerkError } from "../../../kv/client/errors.ts";
import type { GroupId } from "../../../kv/shards/config.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import type { LabController, ShardLab } from "../harness/shard_cluster.ts";
import { demand } from "../harness/world.ts";
import { checkEven } from "./shard_checks.ts";
import { case2025, checkKeys, numbered, race, writeAll } from "./shardkv1.ts";

/** Time in milliseconds within which a blocked change must complete once the crashed group has restarted. */
const returnMs = 2_000;

/** Tracks whether a change in progress has completed. */
function watch(lab: ShardLab, change: Promise<unknown>): { isDone: boolean } {
  const state = { isDone: false };
  change.then(() => state.isDone = true, (error) => lab.world.fail(error));
  return state;
}

/** Checks that `change` blocks while the group `down` is crashed, and completes soon after the group restarts. */
async function checkWaits(lab: ShardLab, down: GroupId, change: () => Promise<unknown>): Promise<void> {
  await lab.shutdown(down);
  const state = watch(lab, change());
  await lab.world.sleep(1_000);
  demand(!state.isDone, `the change completed while group ${down} was down`);
  await lab.start(down);
  await lab.controllers.until("the change to complete", () => state.isDone, returnMs);
}

const joinLeave = case2025("TestJoinLeave5B", { groups: [1, 2] }, async (lab) => {
  const controller = lab.controller();
  await controller.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  await checkWaits(lab, 1, () => controller.joinAndSettle(2));
  await checkKeys(client, expected);
  await checkWaits(lab, 1, () => controller.leaveAndSettle(1));
  await checkKeys(client, expected);
});

/**
 * Starts a change, disconnects its controller at a random point, and has another controller wait until every shard is
 * served by its owner.
 */
async function interrupted(lab: ShardLab, change: (controller: LabController) => Promise<unknown>): Promise<void> {
  const { world } = lab;
  const victim = lab.controller();
  // The interrupted call is allowed to fail.
  change(victim).catch((error) => error instanceof ClerkError ? null : world.fail(error));
  await world.sleep(world.random.integer(200));
  victim.setConnected(false);
  await world.sleep(world.random.integer(100));
  checkEven(await lab.controller().client.settled());
}

/** Makes `rounds` changes, each {@link interrupted} by a disconnection, and checks the keys after each change. */
async function interruptedChanges(lab: ShardLab, rounds: number): Promise<void> {
  const controller = lab.controller();
  await controller.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  // Skip keys 0 to 9, which racing clients use in other tests.
  for (const key of numbered(10)) expected.delete(String(key - 1));
  for (let round = 0; round < rounds; round++) {
    const { groups } = await controller.query();
    const hasJoined = Object.hasOwn(groups, 2);
    await interrupted(lab, (victim) => hasJoined ? victim.leaveAndSettle(2) : victim.joinAndSettle(2));
    await checkKeys(client, expected);
  }
}

const recover = case2025("TestRecoverCtrler5B", { groups: [1, 2] }, (lab) => interruptedChanges(lab, 5));

/** For two seconds, four controllers add and remove random groups as fast as they can. */
async function racingControllers(lab: ShardLab): Promise<void> {
  const { world } = lab;
  const main = lab.controller();
  await main.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  let isDone = false;
  const controllers = Array.from({ length: 4 }, async () => {
    const { client: own } = lab.controller();
    while (!isDone) {
      const group = 2 + world.random.integer(lab.groups.size - 1);
      const hasJoined = Object.hasOwn((await own.query())?.groups ?? {}, group);
      // Another controller may win the race. The call then reports that in its result, and does not throw.
      if (hasJoined) await own.leave([group]);
      else await own.join({ [group]: lab.serversOf(group) });
      await own.settled(0, { timeoutMs: 60_000 });
      await world.sleep(world.random.integer(100));
    }
  });
  for (const one of controllers) one.catch((error) => world.fail(error));
  await world.sleep(2_000);
  isDone = true;
  await Promise.all(controllers);
  checkEven(await main.client.settled());
  await checkKeys(client, expected);
}

/** A controller that is disconnected during a pending change must not undo later changes when it reconnects. */
const partitionJoin = case2025("TestPartitionControllerJoin5C", { groups: [1, 2, 3] }, async (lab) => {
  const { world } = lab;
  const main = lab.controller();
  await main.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  await lab.shutdown(2);
  const old = lab.controller();
  const waiting = watch(lab, old.joinAndSettle(2));
  await world.sleep(1_000);
  demand(!waiting.isDone, "the join completed while the group was down");
  old.setConnected(false);
  await lab.start(2);
  const successor = lab.controller();
  await successor.client.settled();
  await successor.joinAndSettle(3);
  const { number, groups } = await successor.leaveAndSettle(2);
  await checkKeys(client, expected);
  old.setConnected(true);
  await lab.controllers.until("the old controller to come back", () => waiting.isDone, 10_000);
  const after = await successor.query();
  demand(after.number === number, `the old controller created configuration ${after.number}`);
  demand(Object.keys(after.groups).join() === Object.keys(groups).join(), "the groups have changed");
  await checkKeys(client, expected);
});

const noClerk = (rounds: number) => (lab: ShardLab): Promise<void> => interruptedChanges(lab, rounds);

/**
 * For a minute, makes changes that are {@link interrupted} by a disconnection. Meanwhile, five clients race to write a
 * few keys.
 */
async function withClerks(lab: ShardLab): Promise<void> {
  const { world } = lab;
  let isDone = false;
  const racing = Array.from({ length: 5 }, () => race(lab, () => isDone));
  for (const one of racing) one.catch((error) => world.fail(error));
  const endMs = world.clock.monotonicMs() + 60_000;
  const controller = lab.controller();
  await controller.joinAndSettle(1);
  while (world.clock.monotonicMs() < endMs) {
    const hasJoined = Object.hasOwn((await controller.query()).groups, 2);
    await interrupted(lab, (victim) => hasJoined ? victim.leaveAndSettle(2) : victim.joinAndSettle(2));
    await world.sleep(500);
  }
  isDone = true;
  await Promise.all(racing);
}

const clerksLatency = { minMs: 8, maxMs: 20 };

/** The tests of 5B and 5C. */
export const shardkv1CasesBC: readonly LabCase[] = [
  joinLeave,
  recover,
  case2025("TestConcurrentReliable5C", { groups: numbered(4) }, racingControllers),
  case2025("TestAcquireLockConcurrentUnreliable5C", { groups: numbered(4), isReliable: false }, racingControllers),
  partitionJoin,
  case2025("TestPartitionRecoveryReliableNoClerk5C", { groups: [1, 2] }, noClerk(5)),
  case2025("TestPartitionRecoveryUnreliableNoClerk5C", { groups: [1, 2], isReliable: false }, noClerk(3)),
  case2025("TestPartitionRecoveryReliableClerks5C", { groups: [1, 2], latency: clerksLatency }, withClerks),
  case2025(
    "TestPartitionRecoveryUnreliableClerks5C",
    { groups: [1, 2], isReliable: false, latency: clerksLatency },
    withClerks,
  ),
];
