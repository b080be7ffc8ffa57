/**
 * A cluster of production servers in a simulation, generic over the kind of server.
 *
 * @module
 */
import { Clerk, type ClerkOptions, KvServer, type KvServerOptions } from "../../kv/mod.ts";
import type { NodeOptions, Platform } from "../../raft/mod.ts";
import type { KillOptions, Simulation } from "../../raft/testing/mod.ts";
import type { ReleaseModule } from "./last_release.ts";
import { until } from "./until.ts";

/** The methods that a cluster needs from its servers. */
export interface Server extends AsyncDisposable {
  status(): { readonly role: string; readonly term: number };
}

/** Describes how to start a kind of server and how to connect to it. */
export interface ServerKind<S extends Server, Options, Client, ClientOptions> {
  start(options: NodeOptions & { readonly platform: Platform } & Partial<Options>, release?: ReleaseModule): Promise<S>;
  connect(addresses: readonly string[], options: Platform & Partial<ClientOptions>): Client;
}

/**
 * Overrides for the options of a server. `version` is the highest cluster version that it supports. One below
 * `minWireVersion` needs a `release` that serves it. `heapLimitBytes` determines its quota.
 */
export type StartOptions<Options> = Partial<Options> & Partial<NodeOptions> & {
  readonly version?: number | undefined;
  readonly release?: ReleaseModule | undefined;
  readonly heapLimitBytes?: number;
};

/** Options for all servers of a cluster, and the number of initial members (3 by default). */
export type ClusterOptions<Options> = StartOptions<Options> & { readonly size?: number };

/** The default data directory. Each machine has its own disk. */
export const dataDir = "/data";

/**
 * Servers on simulated machines. The initial members are n1, n2 and so on. By default a node has the same name as its
 * machine.
 */
export class SimulatedCluster<S extends Server, Options, Client, ClientOptions> {
  readonly simulation: Simulation;
  /** The addresses of the initial members, by name. */
  readonly peers: Readonly<Record<string, string>>;
  readonly #kind: ServerKind<S, Options, Client, ClientOptions>;
  readonly #defaults: StartOptions<Options> | undefined;
  readonly #servers = new Map<string, S>();
  readonly #addresses = new Map<string, string>();
  readonly #clientPlatforms = new Map<string, Platform>();

  /** Creates the cluster without starting any server. */
  constructor(
    simulation: Simulation,
    kind: ServerKind<S, Options, Client, ClientOptions>,
    options?: ClusterOptions<Options>,
  ) {
    this.simulation = simulation;
    this.#kind = kind;
    const { size = 3, ...defaults } = options ?? {};
    this.#defaults = defaults as ClusterOptions<Options>;
    const ids = Array.from({ length: size }, (_, at) => `n${at + 1}`);
    this.peers = Object.fromEntries(ids.map((id) => [id, this.address(id)]));
  }

  /** The names of the initial members. */
  get ids(): string[] {
    return Object.keys(this.peers);
  }

  /** The addresses of the initial members. */
  get addresses(): string[] {
    return Object.values(this.peers);
  }

  /** The servers whose process is alive, by machine. */
  get servers(): ReadonlyMap<string, S> {
    return new Map([...this.#servers].filter(([machine]) => this.simulation.process(machine).isAlive));
  }

  /** The highest term of any running server. */
  get term(): number {
    return Math.max(...[...this.servers.values()].map((server) => server.status().term));
  }

  /** Returns the address of a machine. A new machine gets the next port. */
  address(machine: string): string {
    const address = this.#addresses.get(machine) ?? `127.0.0.1:${7001 + this.#addresses.size}`;
    this.#addresses.set(machine, address);
    return address;
  }

  /**
   * Returns the server that was last started on a machine. Throws if no server was started there, or if {@link kill}
   * has removed it.
   */
  server(machine: string): S {
    const server = this.#servers.get(machine);
    if (server === undefined) throw new Error(`No server is running on ${machine}`);
    return server;
  }

  /**
   * Starts a server from the contents of the machine's disk. The server is given {@link peers}, unless the overrides
   * include `join`.
   */
  async start(machine: string, overrides?: StartOptions<Options> | Pick<NodeOptions, "join">): Promise<S> {
    const { version, release, heapLimitBytes, ...rest } = { ...this.#defaults, ...overrides } as StartOptions<Options>;
    const options = rest as StartOptions<Options>;
    const { listen = this.address(machine) } = options;
    this.#addresses.set(machine, listen);
    const platform = {
      ...this.simulation.process(machine).start(),
      ...(version === undefined ? {} : { version }),
      ...(heapLimitBytes === undefined ? {} : { heapLimitBytes }),
    };
    const peers = options.join === undefined ? this.peers : undefined;
    const server = await this.#kind.start({ id: machine, peers, dataDir, ...options, listen, platform }, release);
    this.#servers.set(machine, server);
    return server;
  }

  /** Starts the initial members concurrently. */
  startAll(overrides?: StartOptions<Options>): Promise<S[]> {
    return Promise.all(this.ids.map((id) => this.start(id, overrides)));
  }

  /** Kills the process on a machine, or cuts the machine's power. Does nothing if the process is already dead. */
  kill(machine: string, how: KillOptions["kind"] | KillOptions = "process"): void {
    this.simulation.process(machine).kill(typeof how === "string" ? { kind: how } : how);
    this.#servers.delete(machine);
  }

  /** Shuts a server down gracefully, if it is running. */
  async stop(machine: string): Promise<void> {
    await this.servers.get(machine)?.[Symbol.asyncDispose]();
    this.kill(machine);
  }

  /** Shuts all servers down gracefully, one at a time. */
  async stopAll(): Promise<void> {
    for (const machine of this.servers.keys()) await this.stop(machine);
  }

  /** Returns the machine of the leader with the highest term, or null if no running server is a leader. */
  leader(): string | null {
    const leaders = [...this.servers].filter(([, server]) => server.status().role === "leader");
    return leaders.toSorted(([, one], [, other]) => other.status().term - one.status().term)[0]?.[0] ?? null;
  }

  /**
   * Returns the platform (simulated network, clock, disk and random numbers) of a client machine, starting its process
   * if necessary.
   */
  platform(machine = "client"): Platform {
    const process = this.simulation.process(machine);
    const platform = (process.isAlive ? this.#clientPlatforms.get(machine) : undefined) ?? process.start();
    this.#clientPlatforms.set(machine, platform);
    return platform;
  }

  /** Returns a new client that runs on `machine` and connects to `addresses`. */
  client(machine = "client", options: Partial<ClientOptions> = {}, addresses = this.addresses): Client {
    return this.#kind.connect(addresses, { ...this.platform(machine), ...options });
  }

  /** Waits in virtual time until `condition` holds. */
  until(what: string, condition: () => boolean | Promise<boolean>, timeoutMs = 10_000): Promise<void> {
    const { clock, seed } = this.simulation;
    return until(what, condition, { clock, timeoutMs, details: () => `seed ${seed}` });
  }
}

/** A simulated cluster of key/value servers, whose clients are Clerks. */
export class KvCluster extends SimulatedCluster<KvServer, KvServerOptions, Clerk, ClerkOptions> {
  constructor(simulation: Simulation, options: ClusterOptions<KvServerOptions> = {}) {
    super(simulation, {
      start: (options, release) => (release?.KvServer ?? KvServer).start(options),
      connect: (addresses, options) => new Clerk(addresses, options),
    }, options);
  }
}
