/**
 * A simulated key/value cluster of production servers, and what operators do to it: each node has a machine with a disk of its
 * own, flags that may change between two starts, and a supervisor that does not start it again after a failure.
 *
 * @module
 */
import type { Clerk } from "../../../kv/client/clerk.ts";
import type { KvStatus } from "../../../kv/protocol.ts";
import { type About, type MemberChange, type MemberReply, NodeClient } from "../../../raft/members/protocol.ts";
import type { Configuration, NodeOptions, Timing } from "../../../raft/mod.ts";
import { type CrashPolicy, type DirectoryImage, Simulation } from "../../../raft/testing/mod.ts";
import { anonymousHello } from "../../../raft/wire/hello.ts";
import { dataDir, KvCluster } from "../../support/simulated_cluster.ts";
import { until } from "../../support/until.ts";

/** What an operator starts a node with. */
export type Flags = Pick<NodeOptions, "id" | "listen" | "peers" | "join" | "insecure">;

/** The address of a port in these worlds. */
export function at(port: number): string {
  return `127.0.0.1:${port}`;
}

/** Some machines with a node each, and what an operator can do to them. A machine is called like its first node. */
export class MembersWorld {
  readonly simulation: Simulation;
  /** The addresses of the first nodes, by name. */
  readonly peers: Readonly<Record<string, string>>;
  /** What the nodes reported, each line beginning with the machine's name. */
  readonly reports: string[] = [];
  /** Why nodes could not be started the last time, by machine. */
  readonly refusals = new Map<string, Error>();
  /** Why nodes stopped by themselves in their last life, by machine. */
  readonly failures = new Map<string, Error>();
  /** What nodes understand from their next start on, if that is not 3, by machine. */
  readonly versions = new Map<string, number>();
  /** The ids of all clusters that ever had a leader. */
  readonly ledClusters = new Set<string>();
  readonly #flags = new Map<string, Flags>();
  readonly #cluster: KvCluster;
  #clients = 0;

  constructor(seed: number, size = 3, timing: Partial<Timing> = {}) {
    this.simulation = new Simulation({ seed });
    this.#cluster = new KvCluster(this.simulation, { size, timing, maxRaftState: 20_000 });
    this.peers = this.#cluster.peers;
    for (const id of this.names) this.#flags.set(id, this.flagsWith(id));
  }

  /** The first nodes. */
  get names(): string[] {
    return Object.keys(this.peers);
  }

  /** What a first node is started with; some addresses in its `--peers` may be others. */
  flagsWith(id: string, others: Readonly<Record<string, string>> = {}): Flags {
    return { id, listen: others[id] ?? this.peers[id] ?? "", peers: { ...this.peers, ...others } };
  }

  /** Starts a node on what its disk holds; resolves when it runs, was refused or has stopped. Flags stay until changed. */
  async start(machine: string, flags: Flags | undefined = this.#flags.get(machine)): Promise<void> {
    if (flags === undefined) throw new Error(`${machine} has no flags yet`);
    this.#flags.set(machine, flags);
    this.refusals.delete(machine);
    this.failures.delete(machine);
    const process = this.simulation.process(machine);
    const stopped = Promise.withResolvers<void>();
    const starting = this.#cluster.start(machine, {
      ...flags,
      version: this.versions.get(machine) ?? 3,
      onEvent: ({ message }) => this.reports.push(`${machine}: ${message}`),
      onStatus: ({ role }) => {
        const clusterId = this.status(machine)?.clusterId ?? "";
        if (role === "leader" && clusterId !== "") this.ledClusters.add(clusterId);
      },
      onStopped: (reason) => {
        if (reason === null || !process.isAlive || process.lives !== lives) return;
        this.reports.push(`${machine}: stopped: ${reason.message}`);
        this.failures.set(machine, reason);
        this.kill(machine, "process");
        stopped.resolve();
      },
    }).catch((error) => {
      if (!(error instanceof Error)) throw error;
      this.refusals.set(machine, error);
      this.kill(machine, "process");
    });
    const { lives } = process;
    await Promise.race([starting, stopped.promise]);
  }

  /** Starts the first nodes. */
  async startAll(): Promise<void> {
    await Promise.all(this.names.map((id) => this.start(id)));
  }

  /** Starts the first nodes, and waits until one of them leads. */
  async found(): Promise<void> {
    await this.startAll();
    await this.until("a leader", () => this.leader() !== null);
  }

  /** Kills a node, by power failure unless told otherwise. */
  kill(machine: string, kind: "power" | "process" = "power", disk?: CrashPolicy): void {
    this.#cluster.kill(machine, kind === "power" && disk !== undefined ? { kind, disk } : kind);
  }

  /** What a machine's disk holds. */
  image(machine: string): DirectoryImage {
    return this.simulation.process(machine).disk.image(dataDir);
  }

  /** Gives a stopped node an empty disk. */
  empty(machine: string): void {
    this.simulation.process(machine).disk.restore(dataDir, new Map(), true);
  }

  /** How a node is; null when it does not run. */
  status(machine: string): KvStatus | null {
    return this.#cluster.servers.get(machine)?.status() ?? null;
  }

  /** The latest configuration in a node's log. Throws when it does not run. */
  configuration(machine: string): Configuration {
    return this.#cluster.server(machine).service.node.status().configuration;
  }

  /** Whether a node runs, and knows that its latest configuration is committed and not joint. */
  isSettled(machine: string): boolean {
    const status = this.#cluster.servers.get(machine)?.service.node.status();
    return status?.configuration.outgoing.length === 0 && status.configurationIndex <= status.commitIndex;
  }

  /** The machine of the leader, or null. */
  leader(): string | null {
    for (const machine of this.#cluster.servers.keys()) {
      const status = this.status(machine);
      if (status?.role === "leader" && status.state === "running") return machine;
    }
    return null;
  }

  /** Waits, within the simulation, until something holds. */
  until(what: string, condition: () => boolean, timeoutMs = 60_000): Promise<void> {
    const { clock, seed } = this.simulation;
    const details = (): string => `seed ${seed}, last events:\n${this.reports.slice(-30).join("\n")}`;
    return until(what, condition, { clock, timeoutMs, intervalMs: 20, details });
  }

  /** Waits until a node is a voter in a committed configuration with that number of voters. */
  untilMember(machine: string, voterCount = this.names.length): Promise<void> {
    return this.until(`${machine} to be one of ${voterCount} voters`, () => {
      const status = this.status(machine);
      const node = this.#cluster.servers.get(this.leader() ?? "")?.service.node.status();
      if (node === undefined || status?.state !== "running" || status.leader === null) return false;
      const { configuration: { voters, outgoing, learners }, configurationIndex, commitIndex } = node;
      const isSettled = outgoing.length === 0 && learners.length === 0 && configurationIndex <= commitIndex;
      return isSettled && voters.length === voterCount && voters.includes(status.memberId);
    });
  }

  /** Waits until a node has applied all that is committed now. */
  async untilCaughtUp(machine: string): Promise<void> {
    await this.until("a leader", () => this.leader() !== null);
    const commitIndex = this.status(this.leader() ?? "")?.commitIndex ?? 0;
    await this.until(`${machine} to have all`, () => (this.status(machine)?.lastApplied ?? -1) >= commitIndex);
  }

  /** Looks for so long, and fails if a node leads, which then lacks what was acknowledged. */
  async hasNoLeaderFor(timeMs: number): Promise<void> {
    const endMs = this.simulation.nowMs + timeMs;
    while (this.simulation.nowMs < endMs) {
      await this.simulation.sleep(200);
      const leader = this.leader();
      if (leader !== null) {
        throw new Error(`seed ${this.simulation.seed}: ${leader} leads without what was acknowledged`);
      }
    }
  }

  /** Appends `count` words to the key "log", and returns what they have added to it. */
  async append(from: number, count: number): Promise<string> {
    await using clerk = this.clerk();
    let words = "";
    for (let word = from; word < from + count; word++) {
      await clerk.append("log", `${word} `);
      words += `${word} `;
    }
    return words;
  }

  /** A Clerk on a machine of its own. */
  clerk(machines: readonly string[] = this.names): Clerk {
    const addresses = machines.map((machine) => this.#cluster.address(machine));
    return this.#cluster.client(`client ${++this.#clients}`, { timeoutMs: Infinity }, addresses);
  }

  /** What each node has for a key once it has applied everything. */
  values(key: string, machines: readonly string[] = this.names): Promise<string[]> {
    return Promise.all(machines.map(async (machine) => {
      await using own = this.clerk([machine]);
      return String(await own.get(key));
    }));
  }

  /** Reads a key from a node's own state, without asking a leader. Rejects when the node does not answer such reads. */
  async staleValue(machine: string, key: string): Promise<string> {
    const read = await this.#cluster.servers.get(machine)?.service.read({ kind: "get", key }, { consistency: "stale" });
    return String(read !== undefined && "value" in read ? read.value : null);
  }

  /** A node's answer to questions of other nodes. */
  about(machine: string): Promise<About> {
    return this.#ask(machine, (node) => node.about());
  }

  /** Asks a node for a change of the members, once, as an operator's program does. */
  change(machine: string, action: MemberChange["action"], name: string, address = ""): Promise<MemberReply> {
    return this.#ask(machine, (node) => node.request({ kind: "change", change: { action, name, address } }));
  }

  async #ask<Result>(machine: string, ask: (node: NodeClient) => Promise<Result>): Promise<Result> {
    const { network, clock } = this.#cluster.platform(`client ${++this.#clients}`);
    const address = this.#flags.get(machine)?.listen ?? "";
    const hello = { ...anonymousHello, role: "member" } as const;
    const node = await NodeClient.dial(address, { network, clock, hello, timeoutMs: 1_000 });
    if (!(node instanceof NodeClient)) throw new Error(node.reason);
    using _node = node;
    return await ask(node);
  }
}
