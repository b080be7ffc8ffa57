/**
 * Runs key/value servers in the test's own process, in real time. It is meant for tests of TCP and TLS, which cannot be
 * simulated.
 *
 * @module
 */
import { Clerk, type ClerkOptions, KvServer, type KvServerOptions } from "../../kv/mod.ts";
import { freeAddress } from "./free_ports.ts";

/** Servers named n1, n2 and so on. Disposing of the cluster stops them and deletes their files. */
export class InProcessCluster implements AsyncDisposable {
  /** Addresses by name. */
  readonly peers: Readonly<Record<string, string>>;
  /** The running servers, by name. */
  readonly servers = new Map<string, KvServer>();
  /** A temporary directory that contains the data directories. */
  readonly directory = Deno.makeTempDirSync({ prefix: "balsa-kv-test-" });
  readonly #options: Partial<KvServerOptions>;

  /** Picks ports, but starts no server. */
  constructor(size: number, options: Partial<KvServerOptions> = {}) {
    this.#options = options;
    this.peers = options.peers ??
      Object.fromEntries(Array.from({ length: size }, (_, at) => [`n${at + 1}`, freeAddress()]));
  }

  /** Starts `size` servers on free ports, or the servers in `options.peers`. */
  static async start(size: number, options: Partial<KvServerOptions> = {}): Promise<InProcessCluster> {
    const cluster = new InProcessCluster(size, options);
    for (const id of Object.keys(cluster.peers)) await cluster.start(id);
    return cluster;
  }

  get addresses(): string[] {
    return Object.values(this.peers);
  }

  /** Starts a server that is not running. `Server` can be the `KvServer` of an earlier release. */
  async start(id: string, overrides: Partial<KvServerOptions> = {}, Server: typeof KvServer = KvServer): Promise<void> {
    const { peers } = this;
    const node = { id, listen: peers[id] ?? "", peers, dataDir: `${this.directory}/${id}` };
    this.servers.set(id, await Server.start({ ...this.#options, ...node, ...overrides }));
  }

  /** Shuts a server down gracefully, if it is running. */
  async stop(id: string): Promise<void> {
    const server = this.servers.get(id);
    this.servers.delete(id);
    await server?.[Symbol.asyncDispose]();
  }

  /** Returns a server that is a leader, if there is one. */
  leader(): KvServer | undefined {
    return [...this.servers.values()].find((server) => server.status().role === "leader");
  }

  /** Returns a Clerk for all servers. */
  client(options: ClerkOptions = {}): Clerk {
    return new Clerk(this.addresses, options);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const id of [...this.servers.keys()]) await this.stop(id);
    await Deno.remove(this.directory, { recursive: true });
  }
}
