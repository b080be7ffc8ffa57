/**
 * Records `disks.json` with the code of 0.15.0, the last release that can write cluster versions 3 to 9. It needs Git's
 * history. After you add a recording, run: `deno task run:tests tests/releases/old_disks/record.ts`
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { brotliCompressSync } from "node:zlib";
import { controllerClusterName } from "../../../kv/shards/config.ts";
import type { Clerk } from "../../../mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { AppCluster } from "../../raft/replicate/app_cluster.ts";
import { lockName } from "../../simulation/locks/contender.ts";
import { programOf } from "../../simulation/replicate/deploys_program.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";
import { dataDir, KvCluster } from "../../support/simulated_cluster.ts";
import { importSources } from "../history.ts";
import { ada, bob, eve, failingOn, offer, shop, type User, userIndexes, wideText } from "./programs.ts";
import type { Recording } from "./restore.ts";

/** Runs a cluster, stops it, and returns the names of its machines. */
type Writer = (simulation: Simulation) => Promise<readonly string[]>;

const release = await importSources("0.15.0");
/** The last release that serves the clients of 0.15.0. */
const nextServers = await importSources("0.17.0");
const writers: Record<string, Writer> = {};

function store(size: number, version: number, write: (clerk: Clerk, cluster: KvCluster) => Promise<unknown>): Writer {
  return async (simulation) => {
    const cluster = new KvCluster(simulation, { size });
    await cluster.startAll({ release, version });
    await write(new release.Clerk(cluster.addresses, cluster.platform()), cluster);
    // The followers learn that the last write is committed.
    await simulation.sleep(500);
    await cluster.stopAll();
    return cluster.ids;
  };
}

function app<State extends object, Commands>(
  size: number,
  version: number,
  program: { readonly state: () => State; readonly commands: Commands },
  write: (call: ReturnType<AppCluster<State, Commands>["server"]>["call"]) => Promise<unknown>,
): Writer {
  return async (simulation) => {
    const cluster = new AppCluster(simulation, { ...program, size });
    await cluster.startAll({ release, version, program });
    await write(cluster.server("n1").call);
    await cluster.stopAll();
    return cluster.ids;
  };
}

for (const size of [1, 3]) {
  writers[`key written twice, version 3, size ${size}`] = store(size, 3, async (clerk) => {
    for (const value of ["a", "b"]) await clerk.put("k", value);
  });
  writers[`five sales of 50, version 3, size ${size}`] = app(size, 3, shop, async ({ sell }) => {
    for (let sale = 0; sale < 5; sale++) await sell(50);
  });
  for (const version of [3, 6]) {
    writers[`coupon dropped, version ${version}, size ${size}`] = app(
      size,
      version,
      offer,
      ({ drop }) => drop("coupon"),
    );
  }
  const firstEdition = programOf(0, {
    unique: () => "",
    effects: { mail() {}, charge() {}, report() {}, badEffect() {} },
    onBadTimer() {},
    onMigrate() {},
    brokenBatch: null,
    newMap: () => new release.ReplicatedMap(),
    maxKeyBytes: undefined,
  });
  writers[`deploys, version 6, size ${size}`] = app(size, 6, firstEdition, ({ drop }) => drop());
}

// Every cluster that began at this version numbers its commands from 1.
for (const which of ["former", "later"]) {
  writers[`${which} store, version 6`] = store(1, 6, (clerk) => clerk.put("k", ""));
}

for (const version of [3, 5, 6]) {
  writers[`lock taken, version ${version}`] = store(3, version, (clerk) => clerk.acquireLock(lockName, 600));
}

writers["wide value on three nodes, version 6"] = store(3, 6, (clerk) => clerk.put("k", wideText(1_000)));

// Enough calls to pass two checkpoints, at which the nodes compare their states.
writers["failed calls, version 3"] = app(
  3,
  3,
  { state: () => ({}), commands: failingOn("0.15.0") },
  async ({ fail }) => {
    for (let call = 0; call < 600; call++) await fail().catch(() => {});
  },
);

/** Group 2 has the only shard, with two wide values. Group 1 has not joined, and has no directory. */
writers["sharded store, version 3"] = async (simulation) => {
  const world = new ShardedWorld(simulation, { groups: [1, 2], servers: 1 });
  const { controllers } = world;
  const node = (id: string, listen: string) => {
    const platform = { ...simulation.process(id).start(), version: 3 };
    return { id, listen, peers: { [id]: listen }, dataDir, platform };
  };
  await using _controller = await release.KvServer.start({
    ...node("c1", controllers[0]!),
    clusterName: controllerClusterName,
  });
  await using _group = await release.ShardServer.start({
    ...node("g2-1", world.addressOf("g2-1")),
    group: 2,
    controllers,
  });
  const platform = simulation.process("client").start();
  await using controller = new release.ShardController(controllers, { ...platform, shardCount: 1 });
  await controller.join(world.groups(2), { force: true });
  await using clerk = new release.ShardClerk(controllers, platform);
  for (const key of ["a", "b"]) await clerk.put(key, wideText(300_000));
  return ["c1", "g2-1"];
};

/** A collection of three users, whose client writes the indexes itself. */
function users(write: (clerk: Clerk, cluster: KvCluster) => Promise<unknown>): Writer {
  return store(1, 10, async (clerk, cluster) => {
    const users = release.collection(clerk, "users", userIndexes);
    await users.sync();
    for (const user of [ada, bob, eve]) await users.insert(user);
    await write(clerk, cluster);
  });
}

writers["users edited by hand, version 10"] = users(async (clerk) => {
  await clerk.putJson("users/ada", { email: "edited@x", age: 5 });
  await clerk.putJson("users/kim", { email: "kim@x", age: 6 });
  await clerk.delete("users/bob");
});

writers["users with a duplicate, version 10"] = users((clerk) =>
  clerk.putJson("users/twin", { email: ada.email, age: 5 })
);

writers["users of an old client, version 12"] = users(async (clerk, cluster) => {
  await cluster.stopAll();
  // Without a snapshot, the next start replays these writes.
  await cluster.startAll({ release: nextServers, upgradeAfterMs: 0, maxRaftState: -1 });
  await cluster.until("the switch", () => cluster.server("n1").status().clusterVersion === 12);
  await cluster.simulation.sleep(5_000);
  const users = release.collection(clerk, "users", userIndexes);
  const setting = (fields: Partial<User>) => <Stored>(user: Stored) => ({ ...user, ...fields });
  await users.insert({ id: "kim", email: "kim@x", age: 7 });
  await users.update("eve", setting({ email: "new@x", age: 8 }));
  await users.delete("kim");
  await release.transact(clerk, async (tx) => {
    await users.update("ada", setting({ email: "spare@x" }), { tx });
    await users.update("bob", setting({ email: ada.email }), { tx });
    await users.update("ada", setting({ email: bob.email }), { tx });
  });
  const unique = { name: ["name"] };
  await release.collection(clerk, "pets", { unique }).insert({ id: "rex", name: "rex", legs: 4 });
  await release.collection(clerk, "pets", { unique, indexes: { byLegs: ["legs"] } }).sync();
  cluster.kill("n1");
});

async function record(name: string, writer: Writer): Promise<string> {
  using simulation = new Simulation({ seed: name });
  const machines = await simulation.run(() => writer(simulation), { timeoutMs: 300_000 });
  const filesOf = (machine: string): Record<string, string> => {
    const image = [...simulation.process(machine).disk.image(dataDir)];
    return Object.fromEntries(image.map(([file, bytes]) => [file, Buffer.from(bytes).toString("base64")]));
  };
  const disks = Object.fromEntries(machines.map((machine) => [machine, filesOf(machine)]));
  const recording: Recording = { stoppedMs: Math.ceil(simulation.nowMs), disks };
  return brotliCompressSync(JSON.stringify(recording)).toString("base64");
}

const recordings: Record<string, string> = {};
for (const [name, writer] of Object.entries(writers)) recordings[name] = await record(name, writer);
Deno.writeTextFileSync(new URL("disks.json", import.meta.url), `${JSON.stringify(recordings, null, 2)}\n`);
