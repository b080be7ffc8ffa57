/**
 * Lab 5A of MIT 6.5840 ("the course"), 2025: groups join, leave and go down while clients race to write keys.
 *
 * In the course the controller moves the shards itself, and its calls return once the shards have moved. Here the
 * groups move shards in the background, so a test that depends on a move waits for it explicitly.
 *
 * @module
 */
import type { GroupId } from "../../../kv/shards/config.ts";
import type { KvClient } from "../harness/kv_cluster.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import type { LabController, ShardLab } from "../harness/shard_cluster.ts";
import { demand } from "../harness/world.ts";
import { checkEven } from "./shard_checks.ts";
import { type Expected, readWithin, shardCase, type ShardCaseOptions } from "./shardkv_case.ts";

/** The number of keys in each test. */
const keyCount = 60;

/** The pause between two configuration changes, in milliseconds. */
const betweenChangesMs = 200;

/** How long to wait for calls while a group is down, in milliseconds. */
const waitMs = 2_000;

/** With this latency, clients that never pause make about as many calls as in the course. */
const racingLatency = { minMs: 3, maxMs: 10 };

/** A test of the suite. */
export function case2025(
  name: string,
  options: ShardCaseOptions,
  scenario: (lab: ShardLab) => Promise<void>,
): LabCase {
  return shardCase("shardkv1", name, options, scenario);
}

/** Returns the group ids 1 to `count`. */
export function numbered(count: number): GroupId[] {
  return Array.from({ length: count }, (_, at) => 1 + at);
}

/** Creates all keys, with values of at least `length` characters. */
export async function writeAll(client: KvClient, length = 0): Promise<Expected> {
  const expected: Expected = new Map();
  for (let number = 0; number < keyCount; number++) {
    const value = String(number).padEnd(length, "x");
    const { kind } = await client.putIfVersion(String(number), value, 0);
    demand(kind === "ok", `the first put of key ${number} returned ${kind}`);
    expected.set(String(number), value);
  }
  return expected;
}

/** Reads all keys, one after the other. Fails unless each has its expected value and the key version `version`. */
export async function checkKeys(client: KvClient, expected: Expected, version = 1): Promise<void> {
  for (const [key, value] of expected) {
    const got = await client.getWithVersion(key);
    const isRight = got.value === value && got.version === version;
    demand(
      isRight,
      () => `get of ${key}: ${JSON.stringify(got)}, expected ${value.slice(0, 20)} at version ${version}`,
    );
  }
}

const initQuery = case2025("TestInitQuery5A", { groups: [] }, async (lab) => {
  const controller = lab.controller();
  const first = await controller.query();
  demand(first.number === 0, `the first configuration has number ${first.number}`);
  const again = await lab.controller().query();
  demand(
    JSON.stringify(first) === JSON.stringify(again),
    "the first configuration differs on a second query",
  );
});

const staticGroup = case2025("TestStaticOneShardGroup5A", { groups: [1] }, async (lab) => {
  const controller = lab.controller();
  await controller.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  await checkKeys(client, expected);
  const group = lab.group(1);
  await lab.world.sleep(betweenChangesMs);
  const leader = group.leader;
  demand(leader !== undefined, "the group has no leader");
  await group.crash(leader);
  await checkKeys(client, expected);
});

/** Checks that some keys, but not all, are unreadable while the group `down` is crashed. */
async function checkSomeHang(lab: ShardLab, expected: Expected, down: GroupId): Promise<void> {
  await lab.shutdown(down);
  const { done, rest } = await readWithin(lab, expected, waitMs);
  demand(done.size < keyCount, `all keys could be read although group ${down} was down`);
  demand(done.size > 0, `no key could be read while only group ${down} was down`);
  await lab.start(down);
  await rest();
}

const joinBasic = case2025("TestJoinBasic5A", { groups: [1, 2] }, async (lab) => {
  const controller = lab.controller();
  const before = await controller.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  const after = await controller.joinAndSettle(2);
  demand(after.number === before.number + 1, `the join created ${after.number - before.number} configurations`);
  checkEven(after);
  await checkKeys(client, expected);
  await checkSomeHang(lab, expected, 1);
  await checkSomeHang(lab, expected, 2);
  await checkKeys(client, expected);
});

const deleteCap = 10_000;

const deleteBasic = case2025("TestDeleteBasic5A", { groups: [1, 2], maxRaftState: deleteCap }, async (lab) => {
  const controller = lab.controller();
  await controller.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client, 1_000);
  const largest = (group: GroupId): number =>
    Math.max(...lab.group(group).instances.map((instance) => instance.snapshotBytes));
  const before = largest(1);
  await controller.joinAndSettle(2);
  for (let round = 0; round < 5; round++) await checkKeys(client, expected);
  const [old, young] = [largest(1), largest(2)];
  demand(
    old + young <= before + deleteCap,
    `the groups' snapshots take ${old} + ${young} bytes, but group 1's took ${before} bytes before the move`,
  );
});

const joinLeaveBasic = case2025("TestJoinLeaveBasic5A", { groups: [1, 2] }, async (lab) => {
  const controller = lab.controller();
  await controller.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  await controller.joinAndSettle(2);
  await checkKeys(client, expected);
  await controller.leaveAndSettle(1);
  await checkKeys(client, expected);
  await lab.shutdown(1);
  await checkKeys(client, expected);
  await lab.start(1);
  await controller.joinAndSettle(1);
  await checkKeys(client, expected);
  await controller.leaveAndSettle(2);
  await checkKeys(client, expected);
});

/** Adds groups 2 and up one after the other, and then removes them again. */
async function joinAndLeaveAll(lab: ShardLab, controller: LabController, expected: Expected): Promise<void> {
  const client = lab.client();
  const others = [...lab.groups.keys()].slice(1);
  for (const group of others) {
    checkEven(await controller.joinAndSettle(group));
    await lab.world.sleep(betweenChangesMs);
  }
  await checkKeys(client, expected);
  for (const group of others) {
    checkEven(await controller.leaveAndSettle(group));
    await lab.world.sleep(betweenChangesMs);
  }
  await checkKeys(client, expected);
}

function manyJoinLeave(name: string, isReliable: boolean): LabCase {
  return case2025(name, { groups: numbered(8), isReliable }, async (lab) => {
    const controller = lab.controller();
    await controller.joinAndSettle(1);
    await joinAndLeaveAll(lab, controller, await writeAll(lab.client()));
  });
}

const shutdown = case2025("TestShutdown5A", { groups: numbered(4) }, async (lab) => {
  const controller = lab.controller();
  await controller.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  const all = [...lab.groups.keys()];
  for (const group of all.slice(1)) await controller.joinAndSettle(group);
  await lab.shutdown(...all);
  await lab.start(...all);
  await checkKeys(client, expected);
});

const progressShutdown = case2025("TestProgressShutdown5A", { groups: numbered(4) }, async (lab) => {
  const controller = lab.controller();
  await controller.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  for (const group of [2, 3, 4]) await controller.joinAndSettle(group);
  const down = [2, 3];
  await lab.shutdown(...down);
  const live = await keysOfGroups(lab, expected, (group) => !down.includes(group));
  const { done } = await readWithin(lab, live, waitMs);
  demand(done.size === live.size, () => `only ${done.size} of the ${live.size} keys in running groups could be read`);
});

async function keysOfGroups(
  lab: ShardLab,
  expected: Expected,
  isSelected: (group: GroupId) => boolean,
): Promise<Expected> {
  const { shards } = await lab.controller().query();
  return new Map([...expected].filter(([key]) => isSelected(shards[lab.shardOf(key)] ?? 0)));
}

const progressJoin = case2025("TestProgressJoin5A", { groups: numbered(4), latency: racingLatency }, async (lab) => {
  const { world } = lab;
  const controller = lab.controller();
  await controller.joinAndSettle(1);
  const client = lab.client();
  const expected = await writeAll(client);
  await controller.joinAndSettle(2);
  // Track the shards that keep their owner while groups 3 and 4 join and leave.
  const before = await controller.query();
  const unmoved = new Map<number, boolean>();
  let isDone = false;
  let gets = 0;
  const changing = (async () => {
    while (!isDone) {
      const { shards } = await controller.join(3, 4);
      for (const [shard, group] of shards.entries()) {
        unmoved.set(shard, (unmoved.get(shard) ?? true) && group === before.shards[shard]);
      }
      await world.sleep(betweenChangesMs);
      await controller.leave(3, 4);
      await world.sleep(betweenChangesMs);
    }
  })();
  changing.catch((error) => world.fail(error));
  const reading = (async () => {
    while (!isDone) {
      for (const [key, value] of expected) {
        if (isDone) break;
        if (unmoved.get(lab.shardOf(key)) !== true) {
          await world.sleep(1);
          continue;
        }
        const { value: got } = await client.getWithVersion(key);
        demand(got === value, `get of ${key}: ${got}`);
        gets++;
      }
    }
  })();
  reading.catch((error) => world.fail(error));
  await world.sleep(4_000);
  isDone = true;
  await Promise.all([changing, reading]);
  demand([...unmoved.values()].some((isUnmoved) => isUnmoved), "every shard has moved");
  demand(gets >= 100, `the shards that did not move answered only ${gets} gets in 4 s`);
});

/** For twenty seconds, `clients` clients race to put the next version of a few keys while groups join and leave. */
function concurrentClerks(name: string, clients: number, isReliable: boolean): LabCase {
  const latency = clients === 1 ? racingLatency : { minMs: 8, maxMs: 20 };
  return case2025(name, { groups: numbered(8), isReliable, latency }, async (lab) => {
    const { world } = lab;
    const controller = lab.controller();
    await controller.joinAndSettle(1);
    await writeAll(lab.client());
    let isDone = false;
    const racing = Array.from({ length: clients }, () => race(lab, () => isDone));
    for (const one of racing) one.catch((error) => world.fail(error));
    const endMs = world.clock.monotonicMs() + 20_000;
    const others = numbered(8).slice(1);
    while (world.clock.monotonicMs() < endMs) {
      for (const group of others) {
        await controller.join(group);
        await world.sleep(betweenChangesMs);
      }
      for (const group of others) {
        await controller.leave(group);
        await world.sleep(betweenChangesMs);
      }
    }
    isDone = true;
    await Promise.all(racing);
    await controller.client.settled();
  });
}

/** Runs a client that repeatedly reads a random key and tries to put the key's next version. */
export async function race(lab: ShardLab, isDone: () => boolean): Promise<void> {
  const client = lab.client();
  for (let turn = 0; !isDone(); turn++) {
    const key = String(lab.world.random.integer(10));
    const { version } = await client.getWithVersion(key);
    await client.putIfVersion(key, JSON.stringify({ client: client.name, turn }), version);
  }
}

/** The tests of 5A. */
export const shardkv1CasesA: readonly LabCase[] = [
  initQuery,
  staticGroup,
  joinBasic,
  deleteBasic,
  joinLeaveBasic,
  manyJoinLeave("TestManyJoinLeaveReliable5A", true),
  manyJoinLeave("TestManyJoinLeaveUnreliable5A", false),
  shutdown,
  progressShutdown,
  progressJoin,
  concurrentClerks("TestOneConcurrentClerkReliable5A", 1, true),
  concurrentClerks("TestManyConcurrentClerkReliable5A", 10, true),
  concurrentClerks("TestOneConcurrentClerkUnreliable5A", 1, false),
  concurrentClerks("TestManyConcurrentClerkUnreliable5A", 10, false),
];
