/**
 * Three nodes of any checkout, in virtual time. The nodes come from its published entry points. The simulator is this
 * checkout's, so all checkouts meet the same network and disks. But only a checkout's own simulator can count its work,
 * so a cluster with a slow processor uses that one.
 *
 * @module
 */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { NodeOptions, Platform, ReplicatedContext } from "../../mod.ts";
import { SeededRandom, Simulation } from "../../raft/testing/mod.ts";

/** The published entry points of a checkout. */
export type Library = typeof import("../../mod.ts") & typeof import("../../kv/http/mod.ts") & {
  Simulation: typeof Simulation;
};

/** Imports the checkout in `directory`. */
export async function loadLibrary(directory: string): Promise<Library> {
  const load = (path: string) => import(pathToFileURL(join(directory, path)).href);
  const { Simulation } = await load("raft/testing/mod.ts");
  return { ...await load("mod.ts"), ...await load("kv/http/mod.ts"), Simulation };
}

/** What the nodes serve: a store, the only group of a sharded store, or a `replicate()` program. */
export type Service = "store" | "shards" | "program";

const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };
export const nodes = Object.keys(peers);
export const addresses = Object.values(peers);
export const controller = "127.0.0.1:7000";

/** The quota that a store gets in a container of 512 MiB. */
const quotaBytes = 42 * 2 ** 20;

function startProgram(library: Library, options: NodeOptions, onJob: (job: number) => void) {
  return library.replicate({
    ...options,
    state: () => ({ values: new Map<string, string>(), counters: new Map<string, number>() }),
    commands: {
      put: ({ values }, [key, value]: [string, string]) => void values.set(key, value),
      increment: ({ counters }, key: string) => counters.set(key, (counters.get(key) ?? 0) + 1).get(key)!,
      take: ({ values }, key: string) => values.get(key) ?? "",
      schedule: (_state, job: number, context: ReplicatedContext) => void context.after(100, "begin", job),
      begin: (_state, job: number, context: ReplicatedContext) => void context.after(0, "run", job),
    },
    effects: { run: (job: number) => Promise.resolve(onJob(job)) },
  });
}

export type Program = Awaited<ReturnType<typeof startProgram>>;

/** The nodes, and the machine "client", on which all clients run. */
export class Cluster implements Disposable {
  readonly library: Library;
  readonly simulation: Simulation;
  /** The source of the choices that affect results. It depends only on the seed, so it is the same for all checkouts. */
  readonly random: SeededRandom;
  /** Called when the program runs a job's effect. */
  onJob: (job: number) => void = () => {};
  /** Further options of the nodes. */
  options: Partial<NodeOptions> = {};
  readonly #service: Service;
  readonly #servers = new Map<string, AsyncDisposable & { status(): { readonly role: string } }>();
  readonly #clientPlatform: Platform;
  #clients = 0;

  /** `shift` changes all other random numbers, as a change to the source does. Work is free without `unitMs`. */
  constructor(library: Library, service: Service, seed: number, shift: number, unitMs?: number) {
    this.library = library;
    this.#service = service;
    this.random = new SeededRandom(seed);
    // Without framing, a large message arrives gradually on a narrow link.
    const options = { seed: `${seed}/${shift}`, network: { framing: false, fragmentProbability: 0 } };
    this.simulation = unitMs === undefined
      ? new Simulation(options)
      : new library.Simulation({ ...options, cost: { unitMs, maxTurnUnits: Infinity } });
    this.simulation.trace.mixBytes = () => {}; // Nothing compares traces, and hashing every byte is slow.
    this.#clientPlatform = this.simulation.process("client").start();
  }

  /** The name of the leader. */
  get leader(): string {
    const leader = nodes.find((id) => this.#leads(id));
    if (leader === undefined) throw new Error("The cluster has no leader");
    return leader;
  }

  get followers(): string[] {
    return nodes.filter((id) => id !== this.leader);
  }

  /** Starts all nodes, and waits for a leader. */
  async start(): Promise<void> {
    const { KvServer, ShardController } = this.library;
    if (this.#service === "shards") {
      const platform = this.simulation.process("c").start();
      const options = { id: "c", peers: { c: controller }, listen: controller, dataDir: "data", platform };
      await KvServer.start({ ...options, clusterName: "shard-controller", onEvent() {} });
    }
    await Promise.all(nodes.map((id) => this.startNode(id)));
    while (!nodes.some((id) => this.#leads(id))) await this.simulation.sleep(100);
    if (this.#service !== "shards") return;
    const { network, clock, random } = this.#clientPlatform;
    await using operator = new ShardController([controller], { network, clock, random, shardCount: 32 });
    await operator.join({ 1: addresses });
  }

  async startNode(id: string): Promise<void> {
    // Each node has its own part of the range of election timeouts, so votes are not split by chance.
    const level = (nodes.indexOf(id) + this.random.stream(id).next() / 2) / nodes.length;
    const platform = withFixedJitter(this.simulation.process(id).start(), level);
    const options = { ...this.options, id, peers, listen: peers[id]!, dataDir: "data", platform, onEvent() {} };
    const start = {
      store: () => this.library.KvServer.start({ ...options, quotaBytes }),
      shards: () => this.library.ShardServer.start({ ...options, quotaBytes, group: 1, controllers: [controller] }),
      program: () => startProgram(this.library, options, (job) => this.onJob(job)),
    };
    this.#servers.set(id, await start[this.#service]());
  }

  /** Shuts a node down gracefully. */
  async stopNode(id: string): Promise<void> {
    await this.#servers.get(id)?.[Symbol.asyncDispose]();
    this.#servers.delete(id);
    this.simulation.process(id).kill();
  }

  /** The node's host goes silent, without closing its connections. */
  cutPower(id: string): void {
    this.#servers.delete(id);
    this.simulation.process(id).kill({ kind: "power" });
  }

  /** Returns the ports for another client. */
  clientPorts(): Pick<Platform, "network" | "clock" | "random"> {
    // Consecutive clients that choose a node at random choose different ones.
    const number = this.#clients++;
    const level = (number % nodes.length + 0.1 + 0.8 * this.random.stream(`client ${number}`).next()) / nodes.length;
    const { network, clock, random } = withFixedJitter(this.#clientPlatform, level);
    return { network, clock, random };
  }

  setFsync(ms: number, machines: readonly string[] = nodes): void {
    for (const { disk } of machines.map((id) => this.simulation.process(id))) {
      disk.profile = { ...disk.profile, sync: { minMs: ms, maxMs: ms } };
    }
  }

  /** Sets the round trip between `machines` and the nodes. */
  setRoundTrip(machines: readonly string[], ms: number): void {
    const latency = { minMs: ms / 2, maxMs: ms / 2 };
    for (const [from, to] of linksOf(machines)) this.simulation.network.setLinkLatency(from, to, latency);
  }

  /** Limits each direction of each link between `machines` and the nodes. */
  setBandwidth(machines: readonly string[], bytesPerSecond: number): void {
    for (const [from, to] of linksOf(machines)) this.simulation.network.setLinkBandwidth(from, to, bytesPerSecond);
  }

  [Symbol.dispose](): void {
    this.simulation[Symbol.dispose]();
  }

  #leads(id: string): boolean {
    return this.#servers.get(id)?.status().role === "leader";
  }
}

function linksOf(machines: readonly string[]): (readonly [from: string, to: string])[] {
  return machines.flatMap((one) => nodes.flatMap((id) => id === one ? [] : [[one, id] as const, [id, one] as const]));
}

/**
 * Confines a process's random numbers to a narrow band near `level`, in [0, 1). Ids remain distinct, but an election
 * timeout or a backoff no longer depends on how many numbers were drawn before it. Otherwise, luck would change the
 * duration of a failover by more than the rule allows.
 */
function withFixedJitter(platform: Platform, level: number): Platform {
  return { ...platform, random: { next: () => 0.98 * level + 0.02 * platform.random.next() } };
}
