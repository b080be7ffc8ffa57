/**
 * A cluster of production servers in simulated processes: started, killed, paused, restarted; a server that stops without a
 * reason is a violation.
 *
 * @module
 */
import { KvServer } from "../../kv/kv_server.ts";
import { nameOf, type NodeId } from "../../raft/core/types.ts";
import { isSetAside } from "../../raft/storage/directory.ts";
import { metaName } from "../../raft/storage/meta.ts";
import { segmentNumbers } from "../../raft/storage/wal.ts";
import type {
  CrashPolicy,
  DirectoryImage,
  DiskFault,
  SeededRandom,
  SimulatedProcess,
  Simulation,
} from "../../raft/testing/mod.ts";
import type { Counters, FaultName } from "./counters.ts";
import type { Monitor } from "./monitor.ts";
import type { NodeFlags } from "./outsiders.ts";
import type { SwarmPlan } from "./swarm_plan.ts";
import { releases } from "./upgrades.ts";
import { Violation } from "./violation.ts";

/** The data directory of every node, on the disk of its own machine. */
const dataDir = "data";

/** How long all nodes must have understood the newer release before the leader makes use of it unasked, in milliseconds. */
const upgradeAfterMs = 3_000;

/** Pause before a node that its disk has stopped is started again, in milliseconds. */
const restartAfterFailureMs = 500;

/** How a process may end. */
export type Crash =
  | { readonly kind: "process" }
  | { readonly kind: "power"; readonly disk: CrashPolicy };

export class SimulatedCluster {
  /** Names of all nodes. */
  readonly ids: readonly NodeId[];
  /** Where clients reach them, in the same order; changes when a node moves. */
  readonly addresses: string[];
  /** Told of a node that has refused to start; returns whether it was right to. */
  onRefused: ((name: string, error: unknown) => boolean) | null = null;
  readonly #simulation: Simulation;
  readonly #plan: SwarmPlan;
  readonly #counters: Counters;
  readonly #monitor: Monitor;
  readonly #onViolation: (violation: Violation) => void;
  /** What nodes are told of each other in place of {@link flags}, by name. */
  readonly #wrongFlags = new Map<string, NodeFlags>();
  /** What nodes understand from their next start on, if that is not what the older release does, by name. */
  readonly #installed = new Map<string, number>();
  /** What each life of a node understands, by name and number. */
  readonly #versions = new Map<string, number>();
  /** Members whose directories are gone. */
  readonly #lost = new Set<NodeId>();
  readonly #servers = new Map<NodeId, KvServer>();
  readonly #restarts: SeededRandom;
  /** Nodes that will have a reason to stop, and the reason once they have. */
  readonly #expectedStops = new Map<NodeId, Error | null>();

  /** A cluster of which no node runs. */
  constructor(
    simulation: Simulation,
    plan: SwarmPlan,
    counters: Counters,
    monitor: Monitor,
    onViolation: (violation: Violation) => void,
  ) {
    this.#simulation = simulation;
    this.#plan = plan;
    this.#counters = counters;
    this.#monitor = monitor;
    this.#onViolation = onViolation;
    this.#restarts = simulation.random.stream("restarts");
    this.ids = Array.from({ length: plan.nodes }, (_, position) => `n${position + 1}`);
    this.addresses = this.ids.map((_, position) => `127.0.0.1:${7001 + position}`);
    for (const id of this.ids) this.process(id).disk.faults.onHit = (fault) => counters.add(nameOfFault(fault));
  }

  /** The machine of a node. */
  process(id: NodeId): SimulatedProcess {
    return this.#simulation.process(id);
  }

  /** The running server of a node; undefined when it is dead, stopped or only starting. */
  server(id: NodeId): KvServer | undefined {
    const server = this.#servers.get(id);
    return this.process(id).isAlive && server?.service.node.state === "running" ? server : undefined;
  }

  /** Nodes whose process is neither dead nor paused. */
  get awake(): NodeId[] {
    return this.ids.filter((id) => this.process(id).state === "running");
  }

  /** Where a node listens. */
  addressOf(name: string): string {
    return this.addresses[this.ids.indexOf(name)] ?? "";
  }

  /** The member that a node is; null as long as its directory has not entered the cluster. */
  memberOf(name: string): NodeId | null {
    const view = this.#monitor.viewOf(name);
    if (view === undefined || view.state.log.last.index === 0 || this.#lost.has(view.id)) return null;
    // A node that begins with a new directory, as its log cannot be repaired, is seen only once it has opened that.
    const { disk } = this.process(name);
    if (!disk.list(dataDir).includes(metaName)) return null;
    return new TextDecoder().decode(disk.bytes(dataDir, metaName)).includes(view.id) ? view.id : null;
  }

  /** The flags with which a node is to be started: where everything is. */
  get flags(): NodeFlags {
    return { peers: Object.fromEntries(this.ids.map((id, position) => [id, this.addresses[position] ?? ""])) };
  }

  /** From its next start on a node has other flags; null for the right ones. */
  misguide(name: string, flags: NodeFlags | null): void {
    if (flags === null) this.#wrongFlags.delete(name);
    else this.#wrongFlags.set(name, flags);
  }

  /** Nodes that have, or will have, wrong flags. */
  get misguided(): string[] {
    return [...this.#wrongFlags.keys()];
  }

  /** From its next start on a node, which is dead, listens elsewhere. */
  move(name: string, address: string): void {
    this.addresses[this.ids.indexOf(name)] = address;
  }

  /** From its next start on a node runs another release. */
  install(name: string, version: number): void {
    this.#installed.set(name, version);
  }

  /** What a life of a node understands, by its label, `n1#k3#2`; by its name the latest. */
  versionOf(label: string): number {
    const name = nameOf(label);
    const life = label === name ? this.process(name).lives : label.split("#").at(-1);
    return this.#versions.get(`${name}#${life}`) ?? this.#firstVersion;
  }

  /** What all nodes understand at first. */
  get #firstVersion(): number {
    return this.#plan.faults.upgrades > 0 ? releases.older : releases.newer;
  }

  /** Replaces the data directory of a node that is dead; an empty image makes it a new disk. */
  replaceDirectory(name: string, image: DirectoryImage): void {
    this.#lost.add(this.#monitor.identityOf(name));
    this.process(name).disk.restore(dataDir, image, true);
  }

  /** A copy of a node's data directory, as a backup makes it while the node runs on. */
  backUp(name: string): DirectoryImage {
    return this.process(name).disk.image(dataDir);
  }

  /** The node that leads the latest term among those awake, if there is one. */
  leader(): NodeId | undefined {
    let leader: NodeId | undefined;
    let term = -1;
    for (const id of this.awake) {
      const state = this.#monitor.viewOf(id)?.state;
      if (state?.role !== "leader" || state.currentTerm <= term) continue;
      leader = id;
      term = state.currentTerm;
    }
    return leader;
  }

  /** Starts a node that is dead. */
  start(id: NodeId): void {
    const process = this.process(id);
    if (process.isAlive) return;
    this.#servers.delete(id);
    const machine = process.start();
    const life = process.lives;
    const { timing, maxRaftState, walLimits } = this.#plan;
    const version = this.#installed.get(id) ?? this.#firstVersion;
    this.#versions.set(`${id}#${life}`, version);
    const platform = { ...machine, walLimits, version };
    const { disk } = process;
    const trouble = (): number => disk.faults.hits + disk.refusals;
    const troubleBefore = trouble();
    const isDiskToBlame = (): boolean => trouble() > troubleBefore;
    const isThisLife = (): boolean => process.isAlive && process.lives === life;
    const failed = (check: "node-failure" | "node-start", error: unknown): void => {
      if (!isThisLife()) return;
      if (this.#expectedStops.has(id)) {
        this.#expectedStops.set(id, error instanceof Error ? error : new Error(String(error)));
        return;
      }
      if (isDiskToBlame()) return this.#stoppedByDisk(id, life);
      if (check === "node-start" && this.onRefused?.(id, error) === true) return;
      const text = error instanceof Error ? `${error.name}: ${error.message}` : String(error);
      this.#onViolation(new Violation(check, `${id}#${life}: ${text}`, { cause: error }));
    };
    KvServer.start({
      ...{ id, listen: this.addressOf(id), dataDir, timing, maxRaftState, platform },
      ...(this.#wrongFlags.get(id) ?? this.flags),
      timeoutMs: this.#plan.serverTimeoutMs,
      upgradeAfterMs,
      onStopped: (reason) => {
        if (reason !== null) failed("node-failure", reason);
      },
    }).then(
      (server) => {
        if (!isThisLife()) return;
        this.#servers.set(id, server);
        this.#lookForDamage(id, life);
      },
      (error) => failed("node-start", error),
    );
  }

  /** From now on the node may stop by itself: the one thing that is no violation then. */
  expectStop(id: NodeId): void {
    this.#expectedStops.set(id, null);
  }

  /** Why a node has stopped that was expected to; null as long as it has not. */
  stopReason(id: NodeId): Error | null {
    return this.#expectedStops.get(id) ?? null;
  }

  /** Starts all nodes. */
  startAll(): void {
    for (const id of this.ids) this.start(id);
  }

  /** Kills a node's process. */
  kill(id: NodeId, crash: Crash): void {
    const process = this.process(id);
    if (!process.isAlive) return;
    if (this.#monitor.viewOf(id)?.state.role === "leader") this.#counters.add("leader crashed");
    const { disk } = process;
    const { lost, torn } = disk.crashTally;
    process.kill(crash);
    this.#servers.delete(id);
    this.#counters.add("unsynced write lost by a power cut", disk.crashTally.lost - lost);
    this.#counters.add("unsynced write torn by a power cut", disk.crashTally.torn - torn);
  }

  /**
   * Starts a node anew, or the machine it is on. A failed fsync leaves pages that look clean and are not (Rebello et al.,
   * "Can applications recover from fsync failures?", 2020): a new process sees them, a reboot shows what the disk really has.
   */
  restart(id: NodeId): void {
    this.kill(id, this.#restarts.chance(0.5) ? { kind: "process" } : { kind: "power", disk: "none" });
    this.start(id);
  }

  /**
   * No disk of a run damages what was synced: whatever a crash leaves must be known for what it is. A node that takes it for
   * damage finds copies of it elsewhere, so that nothing else tells, until a day on which there are none. A node that has given
   * its identity up keeps all its files, meta among them, and may have had another reason: it was replaced, or it cannot know
   * whether a write that a power cut has torn had been acknowledged (`sync_marker.ts`).
   */
  #lookForDamage(id: NodeId, life: number): void {
    const names = this.process(id).disk.list(dataDir);
    if (segmentNumbers(names).length > 1) this.#counters.add("start from several segments");
    const found = names.filter(isSetAside);
    if (found.length === 0 || found.some((name) => name.endsWith(metaName))) return;
    const message = `${id}#${life} has found damage on a disk that lost only what was not synced: ${found.join(", ")}`;
    this.#onViolation(new Violation("damage", message));
  }

  /** The node has stopped, as it must when its disk fails. An operator starts it again. */
  #stoppedByDisk(id: NodeId, life: number): void {
    this.#counters.add("node stopped by a failing disk");
    const process = this.process(id);
    this.#simulation.scheduler.after(restartAfterFailureMs, () => {
      if (process.lives !== life || !process.isAlive) return;
      this.restart(id);
    });
  }
}

function nameOfFault({ operation, code }: DiskFault): FaultName {
  if (operation === "sync") return "fsync failed";
  return code === "ENOSPC" ? "disk full" : "write failed";
}
