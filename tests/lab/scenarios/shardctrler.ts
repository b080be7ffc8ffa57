/**
 * The shard controller suite (2024) and the shard configuration test (2025) of MIT 6.5840 ("the course"). The
 * controller is a cluster that stores numbered *configurations*, each of which assigns the shards to replica groups.
 *
 * @module
 */
import { ShardController } from "../../../kv/shards/client/controller.ts";
import {
  firstConfiguration,
  type GroupId,
  type Groups,
  groupsOf,
  noGroup,
  type ShardChange,
  type ShardConfiguration,
} from "../../../kv/shards/config.ts";
import { join, leave } from "../../../kv/shards/config_changes.ts";
import { LabKvCluster } from "../harness/kv_cluster.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import { demand, type LabWorld } from "../harness/world.ts";
import { changed, checkEven, shardCount2024, shardCount2025 } from "./shard_checks.ts";
import { leaveEvenLast } from "../../support/last_group.ts";

const concurrentClients = 10;

/** Fails unless the configuration has exactly these groups, and all shards are spread evenly over them. */
function check(configuration: ShardConfiguration, expected: readonly GroupId[]): void {
  const groups = groupsOf(configuration);
  const wanted = expected.toSorted((left, right) => left - right);
  demand(groups.join() === wanted.join(), () => `the groups are ${groups.join(", ")}, not ${wanted.join(", ")}`);
  checkEven(configuration);
}

/** Fails if a shard moved between two groups that exist in both configurations. */
function checkMinimal(before: ShardConfiguration, after: ShardConfiguration): void {
  for (const [shard, owner] of after.shards.entries()) {
    const previous = before.shards[shard] ?? noGroup;
    const isNeedless = owner !== previous && Object.hasOwn(after.groups, previous) &&
      Object.hasOwn(before.groups, owner);
    demand(!isNeedless, () => `shard ${shard} has moved from group ${previous} to ${owner} unnecessarily`);
  }
}

function serversOf(group: GroupId): readonly string[] {
  return ["a", "b", "c"].map((letter) => `${group}${letter}:7000`);
}

function named(...groups: readonly GroupId[]): Groups {
  return Object.fromEntries(groups.map((group) => [group, serversOf(group)]));
}

/** The servers of a controller, with helpers that make and count client calls. */
class Controllers {
  readonly cluster: LabKvCluster;
  operations = 0;

  constructor(cluster: LabKvCluster) {
    this.cluster = cluster;
  }

  client(): ShardController {
    const { platform: { clock, network, random }, addresses } = this.cluster.machine();
    const options = {
      clock,
      network,
      random,
      shardCount: shardCount2024(),
      attemptTimeoutMs: 250,
      timeoutMs: Infinity,
    };
    // An ordinary key/value cluster acts as the controller here. It lacks the controller's usual cluster name, so the
    // client must accept any name. The groups' servers do not exist.
    const client = new ShardController(this.cluster.world.random.shuffle(addresses), { ...options, clusterName: "" });
    this.cluster.world.atEnd(() => client[Symbol.asyncDispose]());
    return client;
  }

  async query(client: ShardController, number?: number): Promise<ShardConfiguration> {
    this.operations++;
    // In the course, configuration 0 exists before any group has joined.
    const found = await client.query(number) ?? ((number ?? 0) === 0 ? firstConfiguration(shardCount2024()) : null);
    demand(found !== null, () => `there is no configuration ${number}`);
    return found;
  }

  async join(client: ShardController, ...groups: readonly GroupId[]): Promise<ShardConfiguration> {
    this.operations++;
    return changed(await client.join(named(...groups), { asksServers: false }));
  }

  async leave(client: ShardController, ...groups: readonly GroupId[]): Promise<ShardConfiguration> {
    this.operations++;
    return changed(await leaveEvenLast(client, groups));
  }

  async checkNow(client: ShardController, ...groups: readonly GroupId[]): Promise<ShardConfiguration> {
    const configuration = await this.query(client);
    check(configuration, groups);
    for (const group of groups) {
      demand(
        configuration.groups[group]?.join() === serversOf(group).join(),
        `the servers of group ${group} have changed`,
      );
    }
    return configuration;
  }
}

/** A test of the controller on three servers. */
function controllerCase(name: string, scenario: (controllers: Controllers) => Promise<void>): LabCase {
  return {
    suite: "shardctrler",
    name,
    peers: 3,
    seedsInTest: 3,
    run: async (world: LabWorld) => {
      const cluster = await LabKvCluster.make(world, { size: 3, isReliable: true, maxRaftState: -1 });
      const controllers = new Controllers(cluster);
      await scenario(controllers);
      return { operations: controllers.operations };
    },
  };
}

async function leaveAndJoin(controllers: Controllers, client: ShardController): Promise<ShardConfiguration[]> {
  const history = [await controllers.checkNow(client)];
  await controllers.join(client, 1);
  history.push(await controllers.checkNow(client, 1));
  await controllers.join(client, 2);
  history.push(await controllers.checkNow(client, 1, 2));
  await controllers.leave(client, 1);
  history.push(await controllers.checkNow(client, 2));
  await controllers.leave(client, 2);
  history.push(await controllers.checkNow(client));
  return history;
}

async function historicalQueries(
  controllers: Controllers,
  client: ShardController,
  history: readonly ShardConfiguration[],
): Promise<void> {
  const { cluster } = controllers;
  // A configuration also holds the id of the sharded store. The comparison leaves that id out, because it is assigned
  // only when the first group joins.
  const textOf = ({ shards, groups }: ShardConfiguration): string => JSON.stringify({ shards, groups });
  for (const server of cluster.everyone) {
    await cluster.crash(server);
    for (const expected of history) {
      const found = await controllers.query(client, expected.number);
      demand(textOf(found) === textOf(expected), () => `configuration ${expected.number} has changed`);
    }
    await cluster.boot(server);
    cluster.connect(server);
  }
}

async function moves(controllers: Controllers, client: ShardController): Promise<void> {
  await controllers.join(client, 503, 504);
  const ownerOf = (shard: number): GroupId => shard < shardCount2024() / 2 ? 503 : 504;
  for (let shard = 0; shard < shardCount2024(); shard++) {
    const before = await controllers.query(client);
    controllers.operations++;
    const change = await client.move(shard, ownerOf(shard));
    const after = await controllers.query(client);
    const wasOwner = before.shards[shard] === ownerOf(shard);
    demand(
      change.kind === (wasOwner ? "unchanged" : "changed"),
      () => `the move of shard ${shard} returned ${change.kind}`,
    );
    demand(
      after.number === before.number + (wasOwner ? 0 : 1),
      "a move must create exactly one configuration, unless it moves nothing",
    );
  }
  const { shards } = await controllers.query(client);
  demand(
    shards.every((group, shard) => group === ownerOf(shard)),
    () => `wrong owners after the moves: ${shards.join(", ")}`,
  );
  await controllers.leave(client, 503, 504);
}

/** Runs ten clients concurrently. Each client adds two sets of groups and then removes one set. */
async function concurrently(
  controllers: Controllers,
  client: ShardController,
  groupsOfClient: (number: number) => { readonly joining: GroupId[]; readonly leaving: GroupId[] },
): Promise<GroupId[]> {
  const staying = await Promise.all(
    Array.from({ length: concurrentClients }, async (_, number) => {
      const own = controllers.client();
      const { joining, leaving } = groupsOfClient(number);
      await controllers.join(own, ...leaving);
      await controllers.join(own, ...joining);
      await controllers.leave(own, ...leaving);
      return joining;
    }),
  );
  await controllers.checkNow(client, ...staying.flat());
  return staying.flat();
}

async function minimalTransfers(
  controllers: Controllers,
  client: ShardController,
  present: readonly GroupId[],
  steps: readonly (readonly GroupId[])[],
): Promise<void> {
  for (const step of steps) {
    const before = await controllers.query(client);
    checkMinimal(before, await controllers.join(client, ...step));
  }
  await controllers.checkNow(client, ...present, ...steps.flat());
  for (const step of steps) {
    const before = await controllers.query(client);
    checkMinimal(before, await controllers.leave(client, ...step));
  }
  await controllers.checkNow(client, ...present);
}

const basic = controllerCase("TestBasic", async (controllers) => {
  const client = controllers.client();
  const history = await leaveAndJoin(controllers, client);
  await historicalQueries(controllers, client, history);
  await moves(controllers, client);
  const present = await concurrently(controllers, client, (number) => ({
    joining: [number * 10 + 100],
    leaving: [number * 10 + 1100],
  }));
  await minimalTransfers(controllers, client, present, [[2001], [2002], [2003], [2004], [2005]]);
});

const minimalAgain = controllerCase("TestMinimalAgain", async (controllers) => {
  const client = controllers.client();
  await controllers.join(client, 1);
  await controllers.join(client, 2);
  const maxMoves = Math.floor(shardCount2024() / 3) + 1;
  for (const step of [() => controllers.join(client, 3), () => controllers.leave(client, 1)]) {
    const before = await controllers.query(client);
    const after = await step();
    checkMinimal(before, after);
    const moved = after.shards.filter((group, shard) => group !== before.shards[shard]).length;
    demand(moved <= maxMoves, `${moved} shards have moved; ${maxMoves} are enough`);
  }
});

/** Checks that the configuration is the same after a new leader takes over. */
async function agree(controllers: Controllers, client: ShardController): Promise<void> {
  const { cluster } = controllers;
  const before = await controllers.query(client);
  const leader = await cluster.leader();
  await cluster.crash(leader);
  await cluster.until(
    "a new leader",
    () => cluster.everyone.some((server) => cluster.isUp(server) && cluster.instance(server).state().isLeader),
  );
  const after = await controllers.query(client);
  demand(
    JSON.stringify(before) === JSON.stringify(after),
    "the new leader returned a different configuration than the old leader",
  );
  await cluster.boot(leader);
  cluster.connect(leader);
}

const multi = controllerCase("TestMulti", async (controllers) => {
  const client = controllers.client();
  await controllers.checkNow(client);
  await controllers.join(client, 1, 2);
  await controllers.checkNow(client, 1, 2);
  await controllers.join(client, 3);
  await controllers.checkNow(client, 1, 2, 3);
  await controllers.leave(client, 1, 3);
  await controllers.checkNow(client, 2);
  await controllers.leave(client, 2);
  const present = await concurrently(controllers, client, (number) => ({
    joining: [number * 10 + 100, number * 10 + 101],
    leaving: [number * 10 + 1100, number * 10 + 1101],
  }));
  await minimalTransfers(controllers, client, present, [[2001, 2002, 2003], [2004, 2005], [2006]]);
  await agree(controllers, client);
});

/** The 2025 test of the pure `join` and `leave` functions. */
const configurations: LabCase = {
  suite: "shardcfg",
  name: "TestBasic",
  peers: 1,
  seedsInTest: 1,
  run: () => {
    let operations = 0;
    let configuration = firstConfiguration(shardCount2025());
    check(configuration, []);
    const present: GroupId[] = [];
    const step = (change: ShardChange): void => {
      const after = changed(change);
      check(after, present);
      checkMinimal(configuration, after);
      configuration = after;
      operations++;
    };
    for (let group = 1; group <= shardCount2025() + 3; group++) {
      present.push(group);
      step(join(configuration, named(group)));
    }
    while (present.length > 0) step(leave(configuration, [present.shift() ?? noGroup]));
    return Promise.resolve({ operations });
  },
};

/** The suites of the controller and of configurations. */
export const controllerCases: readonly LabCase[] = [basic, minimalAgain, multi, configurations];
