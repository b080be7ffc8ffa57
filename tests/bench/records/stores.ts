/**
 * Balsa, Valkey and etcd, filled with records. Each has three servers, and is called by its own client.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import type { Clerk, Consistency } from "../../../mod.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { type Cost, cpuMsOf, fail, measureCost } from "../load.ts";
import { EtcdCluster, etcdWithClient } from "../peers/etcd.ts";
import { missingPackages, PeerProcesses } from "../peers/processes.ts";
import { installIoredis, startValkey, valkeyPackages } from "../peers/valkey.ts";
import { connectValkey, ValkeyClient } from "../peers/valkey_client.ts";
import { checkOut, load, type Version } from "../sections/releases.ts";
import {
  fill,
  inFlight,
  type Latencies,
  type Mix,
  mixedCall,
  record,
  type RecordClient,
  steadyPerSecond,
  steadyPuts,
} from "./workloads.ts";

/** A running store that holds the records. */
export interface Store {
  readonly name: string;
  /** The process ids of its servers. */
  readonly pids: readonly number[];
  /** The same servers, read by lease. */
  readonly byLease?: Store;
  mix(mix: Mix, seconds: number): Promise<Pick<Cost, "perSecond" | "p99Ms" | "cpuMicroseconds">>;
  steady(seconds: number): Promise<Latencies>;
}

/** A {@link Store} whose nodes a benchmark can disturb. */
export interface BalsaStore extends Store {
  readonly nodes: ProcessCluster;
  readonly client: RecordClient;
}

/** Starts and fills a store, which lives as long as `stack`. */
export type StartStore<Started = Store> = (stack: AsyncDisposableStack, keys: number) => Promise<Started>;

/** Returns this code, and the commit in the environment variable `RELEASE` if that is set, each with `count` nodes. */
export async function balsaStores(count = 3): Promise<StartStore<BalsaStore>[]> {
  const versions = [await load("Balsa", fileURLToPath(new URL("../../..", import.meta.url)))];
  const release = Deno.env.get("RELEASE");
  if (release !== undefined) {
    const directory = await checkOut(release);
    if (directory === null) throw new Error(`Cannot find ${release} in the Git history; run: git fetch --unshallow`);
    versions.push(await load(`Balsa ${release}`, directory));
  }
  return versions.map((version) => (stack, keys) => balsaStore(version, count, stack, keys));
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

function storeOf(name: string, pids: readonly number[], client: RecordClient, keys: number): Store {
  return {
    name,
    pids,
    mix: (mix, seconds) =>
      measureCost(pids, inFlight, seconds, (done) => void mixedCall(client, keys, mix).then(done, fail)),
    steady: (seconds) => steadyPuts(client, keys, sleep(1000 * seconds)),
  };
}

function clientOf(clerk: Clerk, consistency: Consistency): RecordClient {
  return {
    get: (key) => clerk.get(key, { consistency }),
    scan: (from, limit) => clerk.range({ from, limit, consistency }),
    put: (key, value) => clerk.put(key, value),
    insert: (key, value) => clerk.put(key, value),
  };
}

async function balsaStore(
  { name, Clerk, options }: Version,
  count: number,
  stack: AsyncDisposableStack,
  keys: number,
): Promise<BalsaStore> {
  const nodes = stack.use(ProcessCluster.start({ ...options, count }));
  const clerk = stack.use(new Clerk(nodes.addresses, { timeoutMs: 60_000 }));
  const client = clientOf(clerk, "linearizable");
  await fill(client, keys);
  const pids = nodes.ids.map((id) => nodes.pid(id));
  const byLease = storeOf(`${name}, lease reads`, pids, clientOf(clerk, "lease"), keys);
  return { ...storeOf(name, pids, client, keys), byLease, nodes, client };
}

/** Valkey's keys have no order, so scans use a sorted set. */
async function valkeyStore(stack: AsyncDisposableStack, keys: number): Promise<Store> {
  const processes = stack.use(await PeerProcesses.create());
  await installIoredis(processes.directory);
  const settings = { directory: processes.directory, port: await startValkey(processes) };
  const writer = stack.adopt(new ValkeyClient(settings), (one) => one.close());
  // On the writer's connection, reads would wait behind `WAITAOF`.
  const reader = stack.adopt(connectValkey(settings, true), (one) => one.disconnect());
  const client: RecordClient = {
    get: (key) => reader.get(key),
    scan: async (from, limit) => reader.mget(await reader.zrangebylex("index", `[${from}`, "+", "LIMIT", 0, limit)),
    put: (key, value) => writer.put(key, value),
    insert: (key, value) => Promise.all([writer.put(key, value), writer.write(["zadd", "index", "0", key])]),
  };
  await fill(client, keys);
  return storeOf("Valkey", processes.pids, client, keys);
}

async function etcdStore(stack: AsyncDisposableStack, keys: number): Promise<Store> {
  const cluster = stack.use(await EtcdCluster.start());
  await cluster.load("fill", { keys, record, "in-flight": 256 });
  return {
    name: cluster.name,
    pids: cluster.pids,
    async mix({ name: _, readShare, ...flags }, seconds) {
      const beforeMs = cpuMsOf(cluster.pids);
      const rate = await cluster.load("mix", {
        ...flags,
        keys,
        seconds,
        "read-share": readShare,
        "in-flight": inFlight,
      });
      return { ...rate, cpuMicroseconds: 1000 * (cpuMsOf(cluster.pids) - beforeMs) / rate.calls };
    },
    steady: (seconds) => cluster.load("steady", { keys, record, seconds, "per-second": steadyPerSecond }),
  };
}
