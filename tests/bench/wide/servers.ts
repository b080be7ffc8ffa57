/**
 * The servers and programs that the rows may ask for. The benchmark starts them, so they run on Deno whatever runtime
 * runs the rows. Each returns JSON that says how to reach it, or throws {@link Lacking}.
 *
 * @module
 */
import type { Clerk, ShardClerk, TlsOptions } from "../../../mod.ts";
import { makeCertificates } from "../../../shell/cli/tls.ts";
import { nodeEnvironment } from "../../../shell/process/node_settings.ts";
import { startApiCluster } from "../../support/api_cluster.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { ShardedProcesses } from "../../support/sharded_processes.ts";
import { until } from "../../support/until.ts";
import { LoadedCluster } from "../load.ts";
import { EtcdCluster, etcdServer } from "../peers/etcd.ts";
import { missingPackages, type Packages, PeerProcesses } from "../peers/processes.ts";
import { bullMqPackage, installIoredis, startValkey, valkeyPackages } from "../peers/valkey.ts";
import { startApp } from "./program.ts";
import { keyOf, Lacking, lazy, pool, text } from "./row.ts";

/** A group's servers, which are started on demand and stopped together. */
export class Servers implements AsyncDisposable {
  readonly cleanup = new AsyncDisposableStack();
  readonly #started = new Map<ServerName, Promise<unknown>>();
  readonly #scale: number;

  constructor(scale: number) {
    this.#scale = scale;
  }

  get(name: ServerName): Promise<unknown> {
    if (!this.#started.has(name)) this.#started.set(name, starters[name](this));
    return this.#started.get(name) as Promise<unknown>;
  }

  /** Lets V8 compile the nodes' paths of puts and gets. */
  async warmUp(clerk: Clerk | ShardClerk): Promise<void> {
    const key = (at: number): string => keyOf(at % 1_000, "warm/");
    await pool(10_000 * Math.min(1, this.#scale), 64, (at) => clerk.put(key(at), text).then(() => clerk.get(key(at))));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cleanup.disposeAsync();
  }
}

async function need(packages: Packages): Promise<void> {
  const missing = await missingPackages(packages);
  if (missing.length > 0) throw new Lacking(missing.join(", "));
}

/** A directory with the peers' npm packages. */
const npmPackages = lazy(async () => {
  await need({ npm: "npm" });
  const directory = await Deno.makeTempDir();
  await installIoredis(directory, bullMqPackage, "@deno/kv@0");
  return directory;
});

/** The command line of a release's `balsa.js`. */
const balsa = lazy(async () => {
  // The build needs esbuild from npm, which most parts do not.
  const { buildCommand } = await import("../../../tools/npm.ts");
  const path = `${await Deno.makeTempDir()}/balsa.js`;
  await buildCommand(path);
  return [Deno.execPath(), "run", "-qA", "--no-config", path];
});

async function startNodes(servers: Servers, count: number, tls?: TlsOptions) {
  const { nodes, clerk } = servers.cleanup.use(await LoadedCluster.start(count, tls));
  await servers.warmUp(clerk);
  return { addresses: nodes.addresses, tls };
}

async function startValkeys({ cleanup }: Servers, replicas: number) {
  await need(valkeyPackages);
  const port = await startValkey(cleanup.use(await PeerProcesses.create()), replicas);
  return { port, directory: await npmPackages() };
}

const starters = {
  balsa,
  npmPackages,
  node: (servers: Servers) => startNodes(servers, 1),
  nodes: (servers: Servers) => startNodes(servers, 3),
  async tlsNodes(servers: Servers) {
    await need({ openssl: "openssl" });
    const directory = await Deno.makeTempDir();
    await makeCertificates({ directory, peers: { node: "127.0.0.1:1" }, days: 1 });
    const files = { cert: `${directory}/node.crt`, key: `${directory}/node.key`, ca: `${directory}/ca.crt` };
    return await startNodes(servers, 3, files);
  },
  /** The URL of the leader of three. */
  async api(servers: Servers) {
    const { cluster, apis } = await startApiCluster(servers.cleanup);
    await servers.warmUp(servers.cleanup.use(cluster.client()));
    return `http://${apis[await cluster.leader()]}`;
  },
  /** The URL of `balsa connect`, in front of one node. */
  async gateway(servers: Servers) {
    const { addresses } = await startNodes(servers, 1);
    const [program = "", ...args] = await balsa();
    const address = freeAddress();
    const flags = ["--servers", addresses.join(), "--listen", address];
    const processes = servers.cleanup.use(await PeerProcesses.create());
    processes.start(program, [...args, "connect", ...flags], { env: nodeEnvironment() });
    const answers = () => fetch(`http://${address}`).then((response) => response.text()).then(() => true, () => false);
    await until("the gateway answers", answers);
    return `http://${address}`;
  },
  /** The controller of two groups of one node each. */
  async shards(servers: Servers) {
    const store = servers.cleanup.use(ShardedProcesses.start({ 1: ["a"], 2: ["b"] }));
    await store.untilListening();
    await store.join(1, "a");
    await store.join(2, "b");
    await servers.warmUp(servers.cleanup.use(store.clerk()));
    return store.controllers;
  },
  /** The address of `program.ts`, in the otherwise idle process of the benchmark. */
  async app({ cleanup }: Servers) {
    const address = freeAddress();
    cleanup.use(await startApp(await Deno.makeTempDir(), address));
    return address;
  },
  valkey: (servers: Servers) => startValkeys(servers, 0),
  valkeys: (servers: Servers) => startValkeys(servers, 2),
  /** The URL of the leader of three. */
  async etcd({ cleanup }: Servers) {
    await need(etcdServer);
    return await cleanup.use(await EtcdCluster.start()).leaderUrl();
  },
  etcdctl: () => need({ "etcd-client": "etcdctl" }),
  sqlite3: () => need({ sqlite3: "sqlite3" }),
  wrk: () => need({ wrk: "wrk" }),
};

export type ServerName = keyof typeof starters;
export type Started<Name extends ServerName> = Awaited<ReturnType<typeof starters[Name]>>;
