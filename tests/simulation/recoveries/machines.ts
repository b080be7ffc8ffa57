/**
 * The machines of the disaster recovery scenario, and the operator's commands. Both the nodes and the commands run
 * production code on simulated disks.
 *
 * @module
 */
import { KvServer, type KvServerOptions } from "../../../kv/kv_server.ts";
import type { Backup } from "../../../raft/rsm/admin/backup.ts";
import { nameOf } from "../../../raft/core/types.ts";
import { MembersClient, MembersError } from "../../../raft/members/client.ts";
import { electionTimeoutMs, type Timing } from "../../../raft/node/contracts/timing.ts";
import { openSnapshot } from "../../../raft/common/encoding/snapshot_header.ts";
import type { Platform } from "../../../raft/server/platform.ts";
import { fetchView } from "../../../raft/rsm/service/client/view_fetch.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import type { NodeFlags } from "../faults/outsiders.ts";
import { Violation } from "../checks/violation.ts";

/** The path of the data directory on each node's disk. */
export const dataDir = "data";

export class RecoveryHosts {
  /** Names of all nodes. */
  readonly names: readonly string[];
  /**
   * The original `--peers` value. The operator never updates the nodes' systemd unit files, so nodes restart with this
   * value by default.
   */
  readonly peers: Readonly<Record<string, string>>;
  /** Starts a node's server. Replace it to run another release from the next start onwards. */
  startServer = (options: KvServerOptions & { readonly platform: Platform }): Promise<KvServer> =>
    KvServer.start(options);
  readonly #simulation: Simulation;
  readonly #options: { readonly timing: Timing; readonly maxRaftState: number };
  readonly #servers = new Map<string, KvServer>();
  readonly #addresses = new Map<string, string>();
  #moves = 0;

  constructor(
    simulation: Simulation,
    count: number,
    options: { readonly timing: Timing; readonly maxRaftState: number },
  ) {
    this.#simulation = simulation;
    this.#options = options;
    this.names = Array.from({ length: count }, (_, at) => `n${at + 1}`);
    for (const [at, name] of this.names.entries()) this.#addresses.set(name, `127.0.0.1:${7001 + at}`);
    this.peers = Object.fromEntries(this.#addresses);
  }

  /** The election timeout, in milliseconds. */
  get electionTimeoutMs(): number {
    return electionTimeoutMs(this.#options.timing);
  }

  /** The `--peers` value with the current addresses. */
  get presentPeers(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.#addresses);
  }

  /** The current addresses of all nodes. */
  get addresses(): string[] {
    return [...this.#addresses.values()];
  }

  /** Returns a node's current address. */
  addressOf(name: string): string {
    return this.#addresses.get(name) ?? "";
  }

  /** Returns a node's server, or undefined if it is not running. */
  server(name: string): KvServer | undefined {
    return this.#simulation.process(name).isAlive ? this.#servers.get(name) : undefined;
  }

  /** All running servers. */
  get servers(): KvServer[] {
    return this.names.flatMap((name) => this.server(name) ?? []);
  }

  /** The server that leads a cluster, if there is one. */
  leaderOf(clusterId: string): KvServer | undefined {
    return this.servers.find((server) => {
      const { role, clusterId: own, waiting } = server.status();
      return role === "leader" && own === clusterId && waiting === "";
    });
  }

  /** Starts a node unless it is running. Uses the original flags by default. */
  start(name: string, flags: NodeFlags = { peers: { ...this.peers, [name]: this.addressOf(name) } }): void {
    const process = this.#simulation.process(name);
    if (process.isAlive) return;
    this.#servers.delete(name);
    const platform = process.start();
    const life = process.lives;
    const failed = (error: unknown): void => {
      if (!process.isAlive || process.lives !== life) return;
      this.#simulation.scheduler.fail(new Violation("node-failure", `${name}: ${error}`, { cause: error }));
    };
    const options = { id: name, listen: this.addressOf(name), dataDir, platform, ...this.#options, ...flags };
    this.startServer({ ...options, onStopped: (reason) => reason === null || failed(reason) }).then((server) => {
      if (process.isAlive && process.lives === life) this.#servers.set(name, server);
    }, failed);
  }

  /** Kills a node. */
  stop(name: string): void {
    this.#simulation.process(name).kill();
  }

  /** Assigns an unused address to a stopped node. The node uses that address when it next starts. */
  move(name: string): void {
    this.#addresses.set(name, `127.0.0.1:${7101 + this.#moves++}`);
  }

  /** Empties the data directory of a stopped node. */
  empty(name: string): void {
    this.#simulation.process(name).disk.restore(dataDir, new Map(), true);
  }

  /** Runs a command on the machine of a stopped node. */
  async command<Result>(name: string, run: (platform: Platform) => Promise<Result>): Promise<Result> {
    const process = this.#simulation.process(name);
    const platform = process.start();
    try {
      return await run(platform);
    } finally {
      process.kill();
    }
  }

  /** Runs `balsa member add` or `balsa member move`. Returns the error message, or "" on success. */
  async change(action: "add" | "move", name: string, address: string): Promise<string> {
    const process = this.#simulation.process("operator");
    const { network, clock } = process.start();
    try {
      await new MembersClient(this.addresses, { network, clock, timeoutMs: 10_000 })[action](name, address);
      return "";
    } catch (error) {
      if (!(error instanceof MembersError)) throw error;
      return error.message;
    } finally {
      process.kill();
    }
  }

  /** Takes a backup as `balsa snapshot save` does, but keeps it in memory. */
  async backup(): Promise<Backup> {
    const process = this.#simulation.process("backups");
    const { network, clock } = process.start();
    try {
      const { node, chunks } = await fetchView(this.addresses, { network, clock });
      const kept = await Array.fromAsync(chunks, (chunk) => chunk.slice());
      const again = async function* (): AsyncGenerator<Uint8Array> {
        yield* kept;
      };
      const { header: { applied: last, clusterTimeMs } } = await openSnapshot(again());
      const { clusterName, clusterId } = node;
      return { info: { clusterName, clusterId, last, clusterTimeMs, bytes: 0 }, chunks: again };
    } finally {
      process.kill();
    }
  }

  /** Describes the state of all nodes, for error messages. */
  describe(): string {
    return this.names.map((name) => {
      const server = this.server(name);
      if (server === undefined) return `${name} ${this.#simulation.process(name).state}`;
      const { role, clusterId, waiting, lastApplied } = server.status();
      const { voters, learners } = server.service.node.status().configuration;
      const members = `${voters.map(nameOf).join()}|${learners.map(nameOf).join()}`;
      return `${name} ${role} in ${clusterId || "no cluster"} (${members}) at ${lastApplied} ${waiting}`.trimEnd();
    }).join("; ");
  }
}
