/**
 * Machines with a network of their own, so that two clusters in one simulation can have the same addresses.
 *
 * @module
 */
import { openSnapshot } from "../../../raft/common/encoding/snapshot_header.ts";
import { formatAddress, type Network, parseAddress } from "../../../raft/common/ports/network.ts";
import { type Backup, MembersClient, type NodeOptions, type Platform, restoreBackup } from "../../../raft/mod.ts";
import { fetchView } from "../../../raft/rsm/service/client/view_fetch.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { dataDir } from "../../support/simulated_cluster.ts";
import { until } from "../../support/until.ts";

interface Server {
  status(): { readonly term: number; readonly commitIndex: number; readonly waiting: string };
}

export type StartServer = (options: NodeOptions) => Promise<Server>;
type StartOptions = Pick<NodeOptions, "listen" | "peers" | "join" | "clusterName">;
export type Peers = Readonly<Record<string, string>>;

/** Returns the members `PREFIX1`, `PREFIX2` and so on, at consecutive ports. */
export function peersOf(prefix: string, firstPort: number, length: number): Peers {
  return Object.fromEntries(Array.from({ length }, (_, at) => [`${prefix}${at + 1}`, `127.0.0.1:${firstPort + at}`]));
}

/** Reads a state into a backup in memory. */
export async function backupOf(
  { clusterName, clusterId }: { readonly clusterName: string; readonly clusterId: string },
  state: AsyncIterable<Uint8Array>,
): Promise<Backup> {
  const bytes = Uint8Array.from((await Array.fromAsync(state, (chunk) => [...chunk])).flat());
  const chunks = async function* (from = 0): AsyncGenerator<Uint8Array> {
    yield bytes.subarray(from);
  };
  const { applied: last, clusterTimeMs } = (await openSnapshot(chunks())).header;
  return { info: { clusterName, clusterId, last, clusterTimeMs, bytes: bytes.length }, chunks };
}

/** Fetches a backup as `saveBackup` does, which itself needs real files and real time. */
export async function fetchBackup(addresses: readonly string[], platform: Platform): Promise<Backup> {
  const { node, chunks } = await fetchView(addresses, platform);
  return await backupOf(node, chunks);
}

export class Site {
  readonly name: string;
  /** The platform of clients at this site. */
  readonly client: Platform;
  readonly #simulation: Simulation;
  readonly #portOffset: number;
  readonly #forwards = new Map<string, string>();
  readonly #nodes = new Map<string, { server: Server; start: StartServer; options: StartOptions }>();

  constructor(simulation: Simulation, name: string, portOffset: number) {
    this.#simulation = simulation;
    this.name = name;
    this.#portOffset = portOffset;
    this.client = this.boot("client");
  }

  /** The term and commit index of each node. Any write, session or leader transfer changes them. */
  get progress(): string {
    return [...this.#nodes].map(([id, { server }]) => {
      const { term, commitIndex } = server.status();
      return `${id} ${term}/${commitIndex}`;
    }).join(", ");
  }

  isWaiting(id: string): boolean {
    return this.#nodes.get(id)!.server.status().waiting !== "";
  }

  /** Makes `address` lead to `target`, as a proxy does. */
  forward(address: string, target: string): void {
    this.#forwards.set(address, target);
  }

  /** Translates an address at this site to one in the simulation's network. */
  route(address: string): string {
    const { hostname, port } = parseAddress(this.#forwards.get(address) ?? address);
    return formatAddress({ hostname, port: port + this.#portOffset });
  }

  machine(id: string): string {
    return `${this.name}-${id}`;
  }

  /** Replaces the process on a machine with a new one. */
  boot(id: string): Platform {
    this.kill(id);
    const platform = this.#simulation.process(this.machine(id)).start();
    const network: Network = {
      // Otherwise a node draws its nonces from the real generator, which the simulation's guard rejects.
      isSimulated: true,
      connect: (address, options) => platform.network.connect(this.route(address), options),
      listen: async (address, ...rest) => {
        const listener = await platform.network.listen(this.route(address), ...rest);
        return { address, close: () => listener.close() };
      },
    };
    return { ...platform, network };
  }

  async start(id: string, start: StartServer, options: StartOptions): Promise<void> {
    const quiet = { onEvent() {}, onStopped() {} };
    const server = await start({ id, dataDir, platform: this.boot(id), ...quiet, ...options });
    this.#nodes.set(id, { server, start, options });
  }

  kill(id: string): void {
    this.#simulation.process(this.machine(id)).kill({ kind: "process" });
  }

  restart(id: string): Promise<void> {
    const { start, options } = this.#nodes.get(id)!;
    return this.start(id, start, options);
  }

  /** Starts a new cluster, which its first member leads. */
  async bootstrap(start: StartServer, peers: Peers): Promise<void> {
    await Promise.all(Object.entries(peers).map(([id, listen]) => this.start(id, start, { listen, peers })));
    await new MembersClient(Object.values(peers), this.client).lead(Object.keys(peers)[0]);
  }

  /** Restores a backup on the first member, and waits until the others have joined it. */
  async restore(start: StartServer, peers: Peers, backup: Backup, clusterName: string): Promise<void> {
    const [[first, address], ...others] = Object.entries(peers) as [[string, string], ...[string, string][]];
    await restoreBackup(backup, { id: first, peers, clusterName, dataDir, platform: this.boot(first) });
    await this.start(first, start, { listen: address, peers, clusterName });
    for (const [id, listen] of others) await this.start(id, start, { listen, join: [address], clusterName });
    const client = new MembersClient([address], this.client);
    await until("all members vote", async () => {
      const { members } = await client.list();
      return members.filter(({ role }) => role === "voter").length > others.length;
    }, { clock: this.client.clock, timeoutMs: 30_000 });
  }
}
