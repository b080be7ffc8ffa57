/**
 * A sharded store in a simulation: a controller's servers, groups, and clients.
 *
 * @module
 */
import { Clerk } from "../../kv/client/clerk.ts";
import { KvServer } from "../../kv/kv_server.ts";
import { ShardController } from "../../kv/shards/client/controller.ts";
import { ShardClerk } from "../../kv/shards/client/clerk.ts";
import { controllerClusterName, type GroupId, type Groups } from "../../kv/shards/config.ts";
import { ShardServer } from "../../kv/shards/server/server.ts";
import { type ShardsBackup, shardsBackupOf } from "../../kv/shards/backup/file.ts";
import { restoreShardsBackup } from "../../kv/shards/backup/restore.ts";
import { stateOfShards } from "../../kv/shards/backup/save.ts";
import { type Backup, restoreBackup } from "../../raft/rsm/admin/backup.ts";
import type { recoverDataDirectory } from "../../raft/rsm/admin/disk.ts";
import { CborWriter } from "../../raft/common/encoding/cbor_writer.ts";
import type { NodeEvent } from "../../raft/common/monitoring/events.ts";
import { openSnapshot } from "../../raft/common/encoding/snapshot_header.ts";
import { fetchView } from "../../raft/rsm/service/client/view_fetch.ts";
import type { KillOptions, Simulation } from "../../raft/testing/mod.ts";
import type { ReleaseModule } from "./last_release.ts";

/** Options of {@link ShardedWorld}. */
export interface ShardedWorldOptions {
  /** The group numbers. No group has joined initially. */
  readonly groups: readonly GroupId[];
  /** Number of servers in each group and in the controller. Defaults to 3. */
  readonly servers?: number;
  /** Number of further servers in each group, which wait to be added as non-voters. Defaults to 0. */
  readonly nonVoters?: number;
  /** Number of shards. Defaults to 12. */
  readonly shardCount?: number;
  /** Whether the store uses hash tags, which place keys with the same `{tag}` in one shard; false by default. */
  readonly hashTags?: boolean;
  /** Log size that triggers a snapshot, in bytes. Defaults to 4,000; null leaves the servers' option unset. */
  readonly maxRaftState?: number | null;
  /** Size of the chunks in which a shard moves, in bytes. */
  readonly chunkBytes?: number;
  /** Distinguishes the machines and ports of several worlds in one simulation. Defaults to 0. */
  readonly site?: number;
  /**
   * Returns the cluster version that a group's servers support; called at each start. Defaults to the current version.
   */
  readonly versionOf?: (group: GroupId) => number;
  /** Returns the release that a group's servers run, unless it is this one; called at each start. */
  readonly releaseOf?: (group: GroupId) => ReleaseModule | undefined;
  /** Returns the heap limit of a group's servers, in bytes; called at each start. */
  readonly heapLimitOf?: (group: GroupId) => number;
  /** See `ShardServerOptions.upgradeAfterMs`. */
  readonly upgradeAfterMs?: number | undefined;
  /** The servers' key, which a store with tokens needs. A function is called at each start. */
  readonly nodeKey?: string | ((name: string) => string | undefined);
  /** Called when a server stops without being asked to. */
  readonly onStopped?: (name: string, reason: Error) => void;
}

export class ShardedWorld {
  /** Names of the controller's servers. */
  readonly controllerNames: readonly string[];
  /** Addresses of the controller's servers. */
  readonly controllers: readonly string[];
  /** The errors that servers have reported. */
  readonly events: NodeEvent[] = [];
  /** The warnings that the groups' servers have reported. */
  readonly warnings: NodeEvent[] = [];
  readonly #simulation: Simulation;
  readonly #options: ShardedWorldOptions;
  readonly #servers = new Map<string, ShardServer>();
  readonly #controllerServers = new Map<string, KvServer>();
  /** All groups, including retired ones. */
  readonly #groups: GroupId[];
  /** Groups whose machines are turned off. {@link start} does nothing for their servers. */
  readonly #off = new Set<GroupId>();
  /** Whether the controller is being restored. Other requests to start or kill its servers are ignored meanwhile. */
  #isRestoring = false;
  /** Groups that have been replaced permanently. */
  readonly #retired = new Set<GroupId>();
  /** The addresses of the non-voters that have moved. */
  readonly #movedTo = new Map<string, string>();
  #moves = 0;
  #clients = 0;

  /** Creates the store without starting any server. */
  constructor(simulation: Simulation, options: ShardedWorldOptions) {
    this.#simulation = simulation;
    this.#options = options;
    this.#groups = [...options.groups];
    this.controllerNames = Array.from({ length: this.#size }, (_, at) => `${this.#prefix}c${at + 1}`);
    this.controllers = Object.values(this.#controllerPeers);
  }

  /** The running servers of the controller. */
  get controllerServers(): readonly KvServer[] {
    return [...this.#controllerServers.values()];
  }

  /** Names of a group's servers, the non-voters last. */
  namesOf(group: GroupId): readonly string[] {
    const length = this.#size + (this.#options.nonVoters ?? 0);
    return Array.from({ length }, (_, at) => `${this.#prefix}g${group}-${at + 1}`);
  }

  /** Names of the servers that join a group as non-voters. */
  nonVotersOf(group: GroupId): readonly string[] {
    return this.namesOf(group).slice(this.#size);
  }

  /** The group of a server; undefined for a server of the controller. */
  groupOf(name: string): GroupId | undefined {
    return this.#groups.find((group) => this.namesOf(group).includes(name));
  }

  /** The address of a group's server. */
  addressOf(name: string): string {
    const group = this.groupOf(name) ?? 0;
    const port = this.#firstPort + 100 + 10 * this.#groups.indexOf(group) + this.namesOf(group).indexOf(name);
    return this.#movedTo.get(name) ?? `127.0.0.1:${port}`;
  }

  /** Gives a non-voter a new address from its next start. */
  moveNonVoter(name: string): void {
    this.#movedTo.set(name, `127.0.0.2:${this.#firstPort + this.#moves++}`);
  }

  /** Names of all servers of all groups. */
  get groupNames(): readonly string[] {
    return this.#groups.flatMap((group) => this.namesOf(group));
  }

  /** The groups that have not been retired, whether or not they have joined. */
  get groupsInUse(): readonly GroupId[] {
    return this.#groups.filter((group) => !this.#retired.has(group));
  }

  /** Returns the groups' addresses in the form that `join` takes. */
  groups(...ids: readonly GroupId[]): Groups {
    return Object.fromEntries(ids.map((group) => [group, Object.values(this.#peersOf(group))]));
  }

  /** Starts everything. */
  startAll(): void {
    for (const name of [...this.controllerNames, ...this.groupNames]) this.start(name);
  }

  /** Starts a server unless it is already running. */
  start(name: string): void {
    const process = this.#simulation.process(name);
    const group = this.groupOf(name);
    if (process.isAlive || (group === undefined ? this.#isRestoring : this.#off.has(group))) return;
    const platform = process.start();
    const life = process.lives;
    const isThisLife = (): boolean => process.isAlive && process.lives === life;
    const failed = (reason: unknown): void => {
      if (!isThisLife() || reason === null) return;
      const error = reason instanceof Error ? reason : new Error(String(reason));
      if (this.#options.onStopped === undefined) this.#simulation.scheduler.fail(error);
      else this.#options.onStopped(name, error);
    };
    const { maxRaftState = 4_000 } = this.#options;
    const nodeKey = this.#nodeKeyOf(name);
    const common = {
      id: name,
      dataDir: "data",
      platform,
      maxRaftState: maxRaftState ?? undefined,
      onStopped: failed,
      ...nodeKey && { nodeKey },
    };
    if (group === undefined) {
      const peers = this.#controllerPeers;
      KvServer.start({ ...common, listen: peers[name] ?? "", peers, clusterName: controllerClusterName }).then(
        (server) => {
          if (isThisLife()) this.#controllerServers.set(name, server);
        },
        failed,
      );
      return;
    }
    const peers = this.#peersOf(group);
    const { chunkBytes, versionOf, upgradeAfterMs } = this.#options;
    (this.#options.releaseOf?.(group)?.ShardServer ?? ShardServer).start({
      ...common,
      listen: this.addressOf(name),
      ...name in peers ? { peers } : { join: Object.values(peers) },
      group,
      controllers: this.controllers,
      askTimeoutMs: 500,
      ...(chunkBytes === undefined ? {} : { chunkBytes }),
      platform: {
        ...platform,
        ...versionOf && { version: versionOf(group) },
        ...this.#options.heapLimitOf && { heapLimitBytes: this.#options.heapLimitOf(group) },
      },
      upgradeAfterMs,
      onEvent: (event) => {
        if (event.level === "error") this.events.push(event);
        if (event.level === "warn") this.warnings.push(event);
      },
    }).then(
      (server) => {
        if (isThisLife()) this.#servers.set(name, server);
      },
      failed,
    );
  }

  /** Kills a server. */
  kill(name: string, options?: KillOptions): void {
    if (this.#isRestoring && this.controllerNames.includes(name)) return;
    this.#simulation.process(name).kill(options);
    this.#servers.delete(name);
    this.#controllerServers.delete(name);
  }

  /** Kills all servers. */
  killAll(): void {
    for (const name of [...this.controllerNames, ...this.groupNames]) this.kill(name);
  }

  /** Restarts all of the controller's servers with empty directories. */
  wipeController(): void {
    for (const name of this.controllerNames) this.empty(name);
  }

  /** Returns a backup of all shards. */
  async saveShards(signal?: AbortSignal, token?: string): Promise<ShardsBackup> {
    const platform = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    await using controller = this.controller(this.controllers, token);
    const { chunks, ...origin } = await stateOfShards(controller, { platform, token, ...signal && { signal } });
    const bytes = new CborWriter();
    for await (const chunk of chunks) bytes.raw(chunk);
    const read = async function* (from = 0): AsyncGenerator<Uint8Array> {
      yield bytes.view().subarray(from);
    };
    const { header: { applied: last, clusterTimeMs } } = await openSnapshot(read());
    return await shardsBackupOf({ info: { ...origin, last, clusterTimeMs, bytes: bytes.length }, chunks: read }, "it");
  }

  /** Restores a backup of all shards into the given groups. The groups and the controller must be empty. */
  async restoreShards(backup: ShardsBackup, ...groups: readonly GroupId[]): Promise<void> {
    const platform = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    const listen = `127.0.0.1:${this.#firstPort + 99}`;
    await restoreShardsBackup(backup, this.controllers, {
      platform,
      listen,
      nodeKey: this.#nodeKeyOf("restore"),
      groups: this.groups(...groups),
    });
  }

  /** Restarts all of a group's servers with empty directories. */
  wipe(group: GroupId): void {
    for (const name of this.namesOf(group)) this.empty(name);
  }

  /** Restarts a server with an empty directory. */
  empty(name: string): void {
    this.kill(name);
    this.#simulation.process(name).disk.restore("data", new Map());
    this.start(name);
  }

  /** Whether a group can survive the loss of any one disk: all its servers are caught-up members. */
  isWhole(group: GroupId): boolean {
    const leader = this.#servers.get(this.leaderOf(group) ?? "");
    if (leader === undefined || this.#size < 3) return false;
    const { configuration: { voters, outgoing, nonVoters = [] } } = leader.node.status();
    const { commitIndex } = leader.status();
    const members = [...voters, ...nonVoters];
    const names = this.namesOf(group);
    return outgoing.length === 0 && members.length === names.length && names.every((name) => {
      const server = this.#servers.get(name);
      return server !== undefined && members.includes(server.node.id) && server.status().lastApplied >= commitIndex;
    });
  }

  /** Returns a backup of the controller. */
  async backup(): Promise<Backup> {
    const { network, clock } = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    const options = { network, clock, clusterName: controllerClusterName };
    const { node: { clusterId }, chunks } = await fetchView(this.controllers, options);
    const parts = await Array.fromAsync(chunks);
    const read = async function* (): AsyncGenerator<Uint8Array> {
      yield* parts;
    };
    const { header: { applied: last, clusterTimeMs } } = await openSnapshot(read());
    const info = { clusterName: controllerClusterName, clusterId, last, clusterTimeMs, bytes: 0 };
    return { info, chunks: read };
  }

  /** Destroys the controller's machines and starts new ones from a backup. */
  async restoreController(backup: Backup): Promise<void> {
    const [first = ""] = this.controllerNames;
    for (const name of this.controllerNames) {
      this.kill(name);
      this.#simulation.process(name).disk.restore("data", new Map());
    }
    this.#isRestoring = true;
    const process = this.#simulation.process(first);
    const common = { id: first, peers: this.#controllerPeers, dataDir: "data", clusterName: controllerClusterName };
    await restoreBackup(backup, { ...common, platform: process.start() });
    process.kill();
    this.#isRestoring = false;
    for (const name of this.controllerNames) this.start(name);
  }

  /** Kills a server, runs an offline command such as `recoverDataDirectory` on its directory, and restarts it. */
  async runOffline(name: string, command: typeof recoverDataDirectory): Promise<void> {
    this.kill(name);
    await command("data", this.#simulation.process(name).start());
    this.kill(name);
    this.start(name);
  }

  /** Turns off all machines of a group until {@link turnOn} is called. */
  turnOff(group: GroupId): void {
    this.#off.add(group);
    for (const name of this.namesOf(group)) this.kill(name);
  }

  /** Turns a group's machines on again, with their data intact. */
  turnOn(group: GroupId): void {
    this.#off.delete(group);
    for (const name of this.namesOf(group)) this.start(name);
  }

  /** Retires a group permanently, and starts a replacement group on new machines. */
  replace(group: GroupId): void {
    this.#retired.add(group);
    const successor = Math.max(...this.#groups) + 1;
    this.#groups.push(successor);
    for (const name of this.namesOf(successor)) this.start(name);
  }

  /** The running server of that name. */
  server(name: string): ShardServer | undefined {
    return this.#servers.get(name);
  }

  /** The running servers of all groups. */
  get servers(): readonly ShardServer[] {
    return [...this.#servers.values()];
  }

  /** The name of a group's leader, if one is known. */
  leaderOf(group: GroupId): string | undefined {
    return this.namesOf(group).find((name) => this.#servers.get(name)?.status().role === "leader");
  }

  /** A client of the controller. */
  controller(controllers = this.controllers, token?: string): ShardController {
    const { network, clock, random } = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    const { shardCount = 12, hashTags = false } = this.#options;
    return new ShardController(controllers, {
      network,
      clock,
      random,
      shardCount,
      hashTags,
      token,
      attemptTimeoutMs: 500,
      timeoutMs: Infinity,
    });
  }

  /** A client of the store. */
  clerk(timeoutMs = Infinity, controllers = this.controllers): ShardClerk {
    const { network, clock, random } = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    return new ShardClerk(controllers, { network, clock, random, timeoutMs, attemptTimeoutMs: 500 });
  }

  /** A client that treats the controller as an ordinary cluster. */
  controllerClerk(): Clerk {
    const { network, clock, random } = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    return new Clerk(this.controllers, { network, clock, random, timeoutMs: 2_000, attemptTimeoutMs: 500 });
  }

  /** Returns a client that has the current configuration and is then cut off from the controller. */
  async witness(): Promise<ShardClerk> {
    const clerk = this.clerk(500);
    const name = `${this.#prefix}client ${this.#clients}`;
    await clerk.configuration({ timeoutMs: 5_000 });
    for (const controller of this.controllerNames) {
      this.#simulation.network.block(name, controller);
      this.#simulation.network.block(controller, name);
    }
    return clerk;
  }

  /** Names of all clients so far. */
  get clientNames(): readonly string[] {
    return Array.from({ length: this.#clients }, (_, at) => `${this.#prefix}client ${at + 1}`);
  }

  /**
   * Cuts the links between the machines in `names` and those in `others`. Returns a function that restores the links.
   */
  cutOff(names: readonly string[], others: readonly string[]): () => void {
    return this.#block(names.flatMap((name) => others.map((other) => [name, other] as const)));
  }

  /**
   * Cuts the groups off from each other and from the machines in `more`. Returns a function that restores the links.
   */
  separate(groups: readonly GroupId[], more: readonly string[] = []): () => void {
    return this.#block(groups.flatMap((group) => {
      const others = groups.filter((other) => other !== group).flatMap((other) => this.namesOf(other));
      return this.namesOf(group).flatMap((name) => [...others, ...more].map((other) => [name, other] as const));
    }));
  }

  /**
   * Cuts the leaders of different groups off from each other. Returns a function that restores the links.
   *
   * Shards still move, because any server of the former owner can send them. The former owner keeps its copy of a shard
   * until its leader is notified that the shard has arrived, and that notification is now blocked. So former owners
   * accumulate copies, and may hold several copies of one shard.
   */
  separateLeaders(): () => void {
    const leaders = this.groupsInUse.flatMap((group) => this.leaderOf(group) ?? []);
    return this.#block(leaders.flatMap((from, at) => leaders.slice(at + 1).map((to) => [from, to] as const)));
  }

  #block(links: readonly (readonly [from: string, to: string])[]): () => void {
    const { network } = this.#simulation;
    for (const [from, to] of links) {
      network.block(from, to);
      network.block(to, from);
    }
    return () => {
      for (const [from, to] of links) {
        network.unblock(from, to);
        network.unblock(to, from);
      }
    };
  }

  /** Whether a server has reached configuration `number` and has no move in progress. */
  isAtRest(name: string, number: number): boolean {
    const status = this.#servers.get(name)?.groupStatus();
    return status !== undefined && status.number >= number && status.obligations === 0 &&
      status.shards.every(({ state, peer }) => state === "serving" || (state === "lost" && peer === 0));
  }

  /** Waits until all servers of these groups have reached configuration `number` and have no move in progress. */
  async settled(number: number, groups: readonly GroupId[], timeoutMs = 60_000): Promise<void> {
    const endMs = this.#simulation.nowMs + timeoutMs;
    for (const name of groups.flatMap((group) => this.namesOf(group))) {
      while (!this.isAtRest(name, number)) {
        if (this.#simulation.nowMs > endMs) {
          throw new Error(`${name} has not settled: ${JSON.stringify(this.#servers.get(name)?.groupStatus())}`);
        }
        await this.#simulation.sleep(50);
      }
    }
  }

  #nodeKeyOf(name: string): string | undefined {
    const { nodeKey } = this.#options;
    return typeof nodeKey === "function" ? nodeKey(name) : nodeKey;
  }

  get #prefix(): string {
    return this.#options.site === undefined ? "" : `s${this.#options.site}`;
  }

  get #firstPort(): number {
    return 7001 + 1000 * (this.#options.site ?? 0);
  }

  get #size(): number {
    return this.#options.servers ?? 3;
  }

  get #controllerPeers(): Record<string, string> {
    return Object.fromEntries(this.controllerNames.map((name, at) => [name, `127.0.0.1:${this.#firstPort + at}`]));
  }

  #peersOf(group: GroupId): Record<string, string> {
    return Object.fromEntries(this.namesOf(group).slice(0, this.#size).map((name) => [name, this.addressOf(name)]));
  }
}
