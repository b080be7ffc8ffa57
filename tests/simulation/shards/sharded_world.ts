/**
 * A sharded store in a simulation: a controller's servers, groups, and clients.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import { KvServer } from "../../../kv/kv_server.ts";
import { ShardController } from "../../../kv/shards/client/controller.ts";
import { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { controllerClusterName, type GroupId, type Groups } from "../../../kv/shards/config.ts";
import { ShardServer } from "../../../kv/shards/server/server.ts";
import {
  restoreShardsBackup,
  type ShardsBackup,
  shardsBackupOf,
  stateOfShards,
} from "../../../kv/shards/client/backup.ts";
import { type Backup, restoreBackup } from "../../../raft/admin/backup.ts";
import { CborWriter } from "../../../raft/encoding/cbor_writer.ts";
import type { NodeEvent } from "../../../raft/monitoring/events.ts";
import { openSnapshot } from "../../../raft/node/state_machine.ts";
import { fetchView } from "../../../raft/service/views.ts";
import type { KillOptions, Simulation } from "../../../raft/testing/mod.ts";

/** What the world has. */
export interface ShardedWorldOptions {
  /** Groups by number; none has joined. */
  readonly groups: readonly GroupId[];
  /** Servers of each group, and of the controller; 3 unless given. */
  readonly servers?: number;
  /** Shards; 12 unless given. */
  readonly shardCount?: number;
  /** Bytes of log beyond which a snapshot is taken. */
  readonly maxRaftState?: number;
  /** Bytes of the pieces in which a shard moves. */
  readonly pieceBytes?: number;
  /** Distinguishes the machines and ports of several worlds in one simulation; 0 unless given. */
  readonly site?: number;
  /** Returns the version that a server of a group understands, each time that it starts; the current one unless given. */
  readonly versionOf?: (group: GroupId) => number;
  /** See `ShardServerOptions.upgradeAfterMs`. */
  readonly upgradeAfterMs?: number;
  /** Called when a server stops without being asked to. */
  readonly onStopped?: (name: string, reason: Error) => void;
}

export class ShardedWorld {
  /** Names of the controller's servers. */
  readonly controllerNames: readonly string[];
  /** Where the controller's servers are. */
  readonly controllers: readonly string[];
  /** The errors that servers have reported. */
  readonly events: NodeEvent[] = [];
  readonly #simulation: Simulation;
  readonly #options: ShardedWorldOptions;
  readonly #servers = new Map<string, ShardServer>();
  readonly #controllerServers = new Map<string, KvServer>();
  /** All groups that there ever were. */
  readonly #groups: GroupId[];
  /** Groups whose machines are off, whatever the operators believe. */
  readonly #off = new Set<GroupId>();
  /** Whether the controller's machines are being replaced: they are not started or killed otherwise meanwhile. */
  #isRestoring = false;
  /** Groups that never count again. */
  readonly #retired = new Set<GroupId>();
  #clients = 0;

  /** Nothing runs yet. */
  constructor(simulation: Simulation, options: ShardedWorldOptions) {
    this.#simulation = simulation;
    this.#options = options;
    this.#groups = [...options.groups];
    this.controllerNames = Array.from({ length: this.#size }, (_, at) => `${this.#prefix}c${at + 1}`);
    this.controllers = Object.values(this.#controllerPeers);
  }

  /** Names of a group's servers. */
  namesOf(group: GroupId): readonly string[] {
    return Array.from({ length: this.#size }, (_, at) => `${this.#prefix}g${group}-${at + 1}`);
  }

  /** Names of all servers of all groups. */
  get groupNames(): readonly string[] {
    return this.#groups.flatMap((group) => this.namesOf(group));
  }

  /** Groups that can have shards. */
  get groupsInUse(): readonly GroupId[] {
    return this.#groups.filter((group) => !this.#retired.has(group));
  }

  /** A group as it joins. */
  groups(...ids: readonly GroupId[]): Groups {
    return Object.fromEntries(ids.map((group) => [group, Object.values(this.#peersOf(group))]));
  }

  /** Starts everything. */
  startAll(): void {
    for (const name of [...this.controllerNames, ...this.groupNames]) this.start(name);
  }

  /** Starts a server that is dead. */
  start(name: string): void {
    const process = this.#simulation.process(name);
    const group = this.#groups.find((id) => this.namesOf(id).includes(name));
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
    const common = { id: name, dataDir: "data", platform, maxRaftState, onStopped: failed };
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
    const { pieceBytes, versionOf, upgradeAfterMs } = this.#options;
    ShardServer.start({
      ...common,
      ...{ listen: peers[name] ?? "", peers, group, controllers: this.controllers, askTimeoutMs: 500 },
      ...(pieceBytes === undefined ? {} : { pieceBytes }),
      ...versionOf && { platform: { ...platform, version: versionOf(group) } },
      upgradeAfterMs,
      onEvent: (event) => void (event.level === "error" && this.events.push(event)),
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

  /** All directories of the controller are lost; its servers are started on empty ones. */
  wipeController(): void {
    for (const name of this.controllerNames) this.empty(name);
  }

  /** Returns a backup of all shards. */
  async saveShards(signal?: AbortSignal): Promise<ShardsBackup> {
    const platform = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    await using controller = this.controller();
    const { chunks, ...origin } = await stateOfShards(controller, { platform, ...signal && { signal } });
    const bytes = new CborWriter();
    for await (const chunk of chunks) bytes.raw(chunk);
    const read = async function* (from = 0): AsyncGenerator<Uint8Array> {
      yield bytes.view().subarray(from);
    };
    const { header: { applied: last, clusterTimeMs } } = await openSnapshot(read());
    return await shardsBackupOf({ info: { ...origin, last, clusterTimeMs, bytes: bytes.length }, chunks: read }, "it");
  }

  /** Restores a backup of all shards into groups; they and the controller must be empty. */
  async restoreShards(backup: ShardsBackup, ...groups: readonly GroupId[]): Promise<void> {
    const platform = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    const listen = `127.0.0.1:${this.#firstPort + 99}`;
    await restoreShardsBackup(backup, this.controllers, { platform, listen, groups: this.groups(...groups) });
  }

  /** All directories of a group are lost; its servers are started on empty ones. */
  wipe(group: GroupId): void {
    for (const name of this.namesOf(group)) this.empty(name);
  }

  /** The directory of a server is lost; it is started on an empty one. */
  empty(name: string): void {
    this.kill(name);
    this.#simulation.process(name).disk.restore("data", new Map());
    this.start(name);
  }

  /** Whether a group can do without any one of its disks: all servers are voters, and have what was committed. */
  isWhole(group: GroupId): boolean {
    const leader = this.#servers.get(this.leaderOf(group) ?? "");
    if (leader === undefined || this.#size < 3) return false;
    const { configuration: { voters, outgoing } } = leader.node.status();
    const { commitIndex } = leader.status();
    return outgoing.length === 0 && voters.length === this.#size && this.namesOf(group).every((name) => {
      const server = this.#servers.get(name);
      return server !== undefined && voters.includes(server.node.id) && server.status().lastApplied >= commitIndex;
    });
  }

  /** Returns a backup of the controller. */
  async backup(): Promise<Backup> {
    const { network, clock } = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    const options = { network, clock, clusterName: controllerClusterName };
    const { node: { clusterId }, chunks } = await fetchView(this.controllers, options);
    const pieces = await Array.fromAsync(chunks);
    const read = async function* (): AsyncGenerator<Uint8Array> {
      yield* pieces;
    };
    const { header: { applied: last, clusterTimeMs } } = await openSnapshot(read());
    const info = { clusterName: controllerClusterName, clusterId, last, clusterTimeMs, bytes: 0 };
    return { info, chunks: read };
  }

  /** The controller's machines burn; new ones begin with a backup. */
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

  /** All machines of a group are off until {@link turnOn}. */
  turnOff(group: GroupId): void {
    this.#off.add(group);
    for (const name of this.namesOf(group)) this.kill(name);
  }

  /** They are on again, with what they had. */
  turnOn(group: GroupId): void {
    this.#off.delete(group);
    for (const name of this.namesOf(group)) this.start(name);
  }

  /** A group never counts again; another one, on machines of its own, takes its place. */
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

  /** Servers of groups that run. */
  get servers(): readonly ShardServer[] {
    return [...this.#servers.values()];
  }

  /** The name of a group's leader, if one is known. */
  leaderOf(group: GroupId): string | undefined {
    return this.namesOf(group).find((name) => this.#servers.get(name)?.status().role === "leader");
  }

  /** A client of the controller. */
  controller(controllers = this.controllers): ShardController {
    const { network, clock, random } = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    const { shardCount = 12 } = this.#options;
    return new ShardController(controllers, {
      ...{ network, clock, random, shardCount, attemptTimeoutMs: 500, timeoutMs: Infinity },
    });
  }

  /** A client of the store. */
  clerk(timeoutMs = Infinity, controllers = this.controllers): ShardClerk {
    const { network, clock, random } = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    return new ShardClerk(controllers, { network, clock, random, timeoutMs, attemptTimeoutMs: 500 });
  }

  /** A client of the controller that takes it for an ordinary cluster. */
  controllerClerk(): Clerk {
    const { network, clock, random } = this.#simulation.process(`${this.#prefix}client ${++this.#clients}`).start();
    return new Clerk(this.controllers, { network, clock, random, timeoutMs: 2_000, attemptTimeoutMs: 500 });
  }

  /** A client that knows who has the shards now, and will not hear of any change. */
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

  /** Cuts machines off from others; returns what takes that back. */
  cutOff(names: readonly string[], others: readonly string[]): () => void {
    return this.#block(names.flatMap((name) => others.map((other) => [name, other] as const)));
  }

  /** Cuts the servers of groups off from those of the others, and from `more`; returns what takes that back. */
  separate(groups: readonly GroupId[], more: readonly string[] = []): () => void {
    return this.#block(groups.flatMap((group) => {
      const others = groups.filter((other) => other !== group).flatMap((other) => this.namesOf(other));
      return this.namesOf(group).flatMap((name) => [...others, ...more].map((other) => [name, other] as const));
    }));
  }

  /**
   * Cuts the leaders of different groups off from each other; returns what takes that back. Shards move all the same, as any
   * server gives them out, but only a leader can be told that its copy is not needed any more: former owners keep copies, even
   * several of one shard.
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

  /** Whether a server is at configuration `number`, or beyond, and nothing is under way there. */
  isAtRest(name: string, number: number): boolean {
    const status = this.#servers.get(name)?.groupStatus();
    return status !== undefined && status.number >= number && status.obligations === 0 &&
      status.shards.every(({ state, peer }) => state === "serving" || (state === "lost" && peer === 0));
  }

  /** Waits until all servers of these groups are at configuration `number`, and nothing is under way there. */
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
    const place = this.#groups.indexOf(group);
    return Object.fromEntries(
      this.namesOf(group).map((name, at) => [name, `127.0.0.1:${this.#firstPort + 100 + 10 * place + at}`]),
    );
  }
}
