/**
 * Balsa, Valkey and etcd, filled with records. Each has three servers, and is called by its own client.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { type Clerk, type Consistency, MembersClient, realPlatform } from "../../../mod.ts";
import { freePorts } from "../../support/free_ports.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { untilListening } from "../bare_client.ts";
import { fail } from "../load.ts";
import { type CountedMeasurement, measureUntil } from "../measure.ts";
import { EtcdCluster, etcdWithClient } from "../peers/etcd.ts";
import { missingPackages, PeerProcesses } from "../peers/processes.ts";
import { baseFile, installIoredis, logDirectories, startValkey, valkeyPackages } from "../peers/valkey.ts";
import { connectValkey, ValkeyClient, type ValkeySettings } from "../peers/valkey_client.ts";
import { checkOut, load, type Version } from "../sections/releases.ts";
import { type NewestSnapshots, snapshotsIn } from "./snapshot_cycles.ts";
import {
  addTtls,
  fill,
  fillInFlight,
  inFlight,
  type Latencies,
  type Mix,
  mixedCall,
  type RecordClient,
  type Records,
  steadyPerSecond,
  steadyPuts,
  watchedPrefix,
} from "./workloads.ts";

/** A running store that holds the records. */
export interface Store {
  readonly name: string;
  /** The process ids of its servers. */
  readonly pids: readonly number[];
  /** The same servers, read by lease. */
  readonly byLease?: Store;
  /** Missing if the store has no snapshot cycle. */
  readonly newestSnapshots?: NewestSnapshots;
  /** By default, a store runs every mix. */
  supports?(mix: Mix): boolean;
  /** Prepares a mix with `hasTtlsAndWatch`, until `stack` is disposed of. */
  addTtlsAndWatch?(stack: AsyncDisposableStack): Promise<void>;
  /** Runs a mix until `end`. A store without snapshot cycles may instead run it for `seconds`. */
  mix(
    mix: Mix,
    seconds: number,
    end: Promise<unknown>,
  ): Promise<Pick<CountedMeasurement, "calls" | "perSecond" | "p99Ms">>;
  steady(seconds: number): Promise<Latencies>;
  /** Returns the number of terms that have begun since the previous call, or since before the fill. */
  elections?(): Promise<number>;
}

/** A {@link Store} whose nodes a benchmark can disturb. */
export interface BalsaStore extends Store {
  readonly nodes: ProcessCluster;
  readonly client: RecordClient;
  /** Starts an empty node, and waits until it is a voter. */
  addMember(): Promise<void>;
}

/** Starts and fills a store, which lives as long as `stack`. */
export type StartStore<Started = Store> = (stack: AsyncDisposableStack, records: Records) => Promise<Started>;

/** Returns this code, and the commit in the environment variable `RELEASE` if that is set, each with `count` nodes. */
export async function balsaStores(count = 3): Promise<StartStore<BalsaStore>[]> {
  const versions = [await load("Balsa", fileURLToPath(new URL("../../..", import.meta.url)))];
  const release = Deno.env.get("RELEASE");
  if (release !== undefined) {
    const directory = await checkOut(release);
    if (directory === null) throw new Error(`Cannot find ${release} in the Git history; run: git fetch --unshallow`);
    versions.push(await load(`Balsa ${release}`, directory));
  }
  return versions.map((version) => (stack, records) => balsaStore(version, count, stack, records));
}

/** Returns {@link balsaStores}, and the peers that are installed. */
export async function allStores(): Promise<StartStore[]> {
  const stores: StartStore[] = await balsaStores();
  const peers = [["Valkey", valkeyPackages, valkeyStore], ["etcd", etcdWithClient, etcdStore]] as const;
  for (const [name, packages, start] of peers) {
    const missing = await missingPackages(packages);
    if (missing.length === 0) stores.push(start);
    else console.error(`Skipping ${name}; install ${missing.join(", ")}`);
  }
  return stores;
}

function storeOf(name: string, pids: readonly number[], client: RecordClient, records: Records): Store {
  return {
    name,
    pids,
    mix: (mix, _seconds, end) =>
      measureUntil(inFlight, end, (done) => void mixedCall(client, records.keys, mix).then(done, fail)),
    steady: (seconds) => steadyPuts(client, records, sleep(1000 * seconds)),
  };
}

function clientOf(clerk: Clerk, consistency: Consistency, { ttlMs }: Records): RecordClient {
  const options = ttlMs === undefined ? undefined : { ttlMs };
  return {
    get: (key) => clerk.get(key, { consistency }),
    scan: (from, limit) => clerk.range({ from, limit, consistency }),
    put: (key, value, ttlMs) => clerk.put(key, value, ttlMs === undefined ? options : { ttlMs }),
    insert: (key, value) => clerk.put(key, value, options),
  };
}

async function balsaStore(
  { name, Clerk, options }: Version,
  count: number,
  stack: AsyncDisposableStack,
  records: Records,
): Promise<BalsaStore> {
  const nodes = stack.use(ProcessCluster.start({ ...options, count }));
  const clerk = stack.use(new Clerk(nodes.addresses, { timeoutMs: 180_000 }));
  const client = clientOf(clerk, "linearizable", records);
  await nodes.leader();
  const elections = await electionCounter(nodes);
  await fill(client, records);
  const pids = nodes.ids.map((id) => nodes.pid(id));
  const newestSnapshots = snapshotsIn(nodes.ids.map((id) => nodes.dataDir(id)), /^snapshot-(\d+)-\d+\.snap$/);
  return {
    ...storeOf(name, pids, client, records),
    newestSnapshots,
    byLease: {
      ...storeOf(`${name}, lease reads`, pids, clientOf(clerk, "lease", records), records),
      newestSnapshots,
      supports: ({ read, readShare }) => read === "get" && readShare > 0.5,
    },
    async addTtlsAndWatch(stack) {
      await addTtls(stack, client, records);
      watchBalsa(stack, clerk);
    },
    nodes,
    client,
    elections,
    async addMember() {
      const id = `n${nodes.ids.length + 1}`;
      const join = nodes.addresses;
      nodes.peers[id] = `127.0.0.1:${freePorts(1)[0]}`;
      const { peers: _, ...settings } = nodes.settings(id);
      nodes.spawn(id, { args: options.commandLine?.({ ...settings, join }) ?? [] });
      await untilListening(Number(settings.listen.split(":")[1]));
      await new MembersClient(join, { ...realPlatform, timeoutMs: 600_000 }).add(id, settings.listen);
    },
  };
}

/** Reads the changes of the watched prefix for as long as `stack` lives. Fails if there were none. */
function watchBalsa(stack: AsyncDisposableStack, clerk: Clerk): void {
  const stop = new AbortController();
  let changes = 0;
  const reading = (async () => {
    for await (const _ of clerk.watch({ prefix: watchedPrefix }, { signal: stop.signal })) changes++;
  })().catch((error) => stop.signal.aborted || fail(error));
  stack.defer(async () => {
    stop.abort();
    await reading;
    if (changes === 0) throw new Error("Balsa's watch has reported no change");
  });
}

/** Like {@link watchBalsa}, with keyspace notifications. Unlike a watch, they have no values, and cannot be resumed. */
async function watchValkey(stack: AsyncDisposableStack, settings: ValkeySettings): Promise<void> {
  const connect = () => stack.adopt(connectValkey(settings), (one) => one.disconnect());
  const admin = connect();
  await admin.config("set", "notify-keyspace-events", "K$");
  const subscriber = connect();
  let changes = 0;
  subscriber.on("pmessage", () => changes++);
  await subscriber.psubscribe(`__keyspace@0__:${watchedPrefix}*`);
  stack.defer(async () => {
    await admin.config("set", "notify-keyspace-events", "");
    if (changes === 0) throw new Error("Valkey has reported no change");
  });
}

/** Returns a function that counts the terms that have begun since its previous call, or since now. */
export async function electionCounter(nodes: ProcessCluster): Promise<() => Promise<number>> {
  let countedTerm = await termOf(nodes);
  return async () => {
    const before = countedTerm;
    countedTerm = await termOf(nodes);
    return countedTerm - before;
  };
}

async function termOf(nodes: ProcessCluster): Promise<number> {
  let term = 0;
  await until("the leader's term", async () => {
    term = (await nodes.status(await nodes.leader()))?.term ?? 0;
    return term > 0;
  }, { timeoutMs: 60_000 });
  return term;
}

/** Valkey's keys have no order, so scans use a sorted set. */
async function valkeyStore(stack: AsyncDisposableStack, records: Records): Promise<Store> {
  const processes = stack.use(await PeerProcesses.create());
  await installIoredis(processes.directory);
  const settings = { directory: processes.directory, port: await startValkey(processes) };
  const writer = stack.adopt(new ValkeyClient(settings), (one) => one.close());
  // On the writer's connection, reads would wait behind `WAITAOF`.
  const reader = stack.adopt(connectValkey(settings, true), (one) => one.disconnect());
  const client: RecordClient = {
    get: (key) => reader.get(key),
    scan: async (from, limit) => reader.mget(await reader.zrangebylex("index", `[${from}`, "+", "LIMIT", 0, limit)),
    put: (key, value, ttlMs) => writer.put(key, value, ttlMs),
    insert: (key, value) => Promise.all([writer.put(key, value), writer.write(["zadd", "index", "0", key])]),
  };
  await fill(client, records);
  return {
    ...storeOf("Valkey", processes.pids, client, records),
    newestSnapshots: snapshotsIn(logDirectories(processes), baseFile),
    async addTtlsAndWatch(stack) {
      await addTtls(stack, client, records);
      await watchValkey(stack, settings);
    },
  };
}

async function etcdStore(stack: AsyncDisposableStack, { keys, record }: Records): Promise<Store> {
  const cluster = stack.use(await EtcdCluster.start());
  await cluster.load("fill", { keys, record, "in-flight": fillInFlight });
  return {
    name: cluster.name,
    pids: cluster.pids,
    supports: ({ hasTtlsAndWatch }) => !hasTtlsAndWatch,
    mix: ({ read, write, record, readShare }, seconds) =>
      cluster.load("mix", { read, write, record, keys, seconds, "read-share": readShare, "in-flight": inFlight }),
    steady: (seconds) => cluster.load("steady", { keys, record, seconds, "per-second": steadyPerSecond }),
  };
}
