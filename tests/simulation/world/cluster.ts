/**
 * A cluster of production servers in simulated processes that can be started, killed, paused and restarted. A server
 * that stops unexpectedly is a violation.
 *
 * @module
 */
import { KvServer } from "../../../kv/kv_server.ts";
import { nameOf, type NodeId } from "../../../raft/core/types.ts";
import { isSetAside } from "../../../raft/storage/directory.ts";
import { metaName, segmentNumbers } from "../../../raft/storage/file_names.ts";
import type {
  CrashPolicy,
  DirectoryImage,
  DiskFault,
  SeededRandom,
  SimulatedProcess,
  Simulation,
} from "../../../raft/testing/mod.ts";
import type { Counters, FaultName } from "../reports/counters.ts";
import type { Monitor } from "../checks/monitor.ts";
import type { NodeFlags } from "../faults/outsiders.ts";
import type { SwarmPlan } from "../plans/swarm_plan.ts";
import { releases } from "../faults/upgrades.ts";
import { Violation } from "../checks/violation.ts";

/** The name of every node's data directory. Each node has its own machine and disk. */
const dataDir = "data";

/**
 * Once all nodes run the newer release, the leader waits this many milliseconds before it upgrades the cluster version.
 */
const upgradeAfterMs = 3_000;

/** Delay before restarting a node that a disk failure has stopped, in milliseconds. */
const restartAfterFailureMs = 500;

/** How a process is killed. */
export type Crash =
  | { readonly kind: "process" }
  | { readonly kind: "power"; readonly disk: CrashPolicy };

export class SwarmCluster {
  /** Names of all nodes. */
  readonly ids: readonly NodeId[];
  /** The nodes that bootstrap the cluster, and those that join it as non-voters. Either kind may change its role. */
  readonly founders: readonly NodeId[];
  readonly joiners: readonly NodeId[];
  /** The nodes' addresses, in the same order. An entry changes when its node moves. */
  readonly addresses: string[];
  /** Called when a node refuses to start. Returns whether the refusal was justified. */
  onRefused: ((name: string, error: unknown) => boolean) | null = null;
  /**
   * Whether n1 starts with the single node's defaults. The operator replaces them, as the node's warning advises,
   * before its directory or an address changes.
   */
  keepsDefaults: boolean;
  readonly #simulation: Simulation;
  readonly #plan: SwarmPlan;
  readonly #counters: Counters;
  readonly #monitor: Monitor;
  readonly #onViolation: (violation: Violation) => void;
  /** Flags that override {@link flagsOf}, by node name. */
  readonly #wrongFlags = new Map<string, NodeFlags>();
  /**
   * The highest cluster version that each node will support from its next start, keyed by node name. A node that keeps
   * the initial version has no entry.
   */
  readonly #installed = new Map<string, number>();
  /**
   * The highest cluster version that each incarnation of a node supports, keyed by node name and incarnation number.
   * Each start of a node's process begins a new incarnation.
   */
  readonly #versions = new Map<string, number>();
  /** Members whose directories are gone. */
  readonly #lost = new Set<NodeId>();
  readonly #servers = new Map<NodeId, KvServer>();
  readonly #restarts: SeededRandom;
  /** Nodes that are expected to stop. The value is the node's error, or null until the node has stopped. */
  readonly #expectedStops = new Map<NodeId, Error | null>();

  /** Creates the cluster without starting any node. */
  constructor(
    simulation: Simulation,
    plan: SwarmPlan,
    counters: Counters,
    monitor: Monitor,
    onViolation: (violation: Violation) => void,
  ) {
    this.#simulation = simulation;
    this.#plan = plan;
    this.keepsDefaults = plan.grows;
    this.#counters = counters;
    this.#monitor = monitor;
    this.#onViolation = onViolation;
    this.#restarts = simulation.random.stream("restarts");
    this.ids = Array.from({ length: plan.nodes + plan.nonVoters }, (_, position) => `n${position + 1}`);
    this.founders = this.ids.slice(0, plan.nodes);
    this.joiners = this.ids.slice(plan.nodes);
    this.addresses = this.ids.map((_, position) => `127.0.0.1:${7001 + position}`);
    for (const id of this.ids) this.process(id).disk.faults.onHit = (fault) => counters.add(nameOfFault(fault));
  }

  /** The machine of a node. */
  process(id: NodeId): SimulatedProcess {
    return this.#simulation.process(id);
  }

  /** The running server of a node; undefined when it is dead, stopped or still starting. */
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

  /** The node's member id, or null if the node has not joined the cluster with its current data directory. */
  memberOf(name: string): NodeId | null {
    const view = this.#monitor.viewOf(name);
    if (view === undefined || view.state.log.last.index === 0 || this.#lost.has(view.id)) return null;
    // A node whose log is beyond repair starts over with a new directory and a new member id. The monitor reports the
    // old id until the node has opened that directory, so check that the id is still in the `meta` file.
    const { disk } = this.process(name);
    if (!disk.list(dataDir).includes(metaName)) return null;
    return new TextDecoder().decode(disk.bytes(dataDir, metaName)).includes(view.id) ? view.id : null;
  }

  /** The current address of every founder. */
  get peers(): Record<string, string> {
    return Object.fromEntries(this.founders.map((id) => [id, this.addressOf(id)]));
  }

  /** Returns the correct start flags of a node. */
  flagsOf(name: string): NodeFlags {
    if (this.founders.includes(name)) return { peers: this.peers };
    return { join: this.ids.filter((id) => id !== name).map((id) => this.addressOf(id)) };
  }

  /** Overrides a node's flags from its next start. Null restores the correct flags. */
  overrideFlags(name: string, flags: NodeFlags | null): void {
    if (name === "n1") this.keepsDefaults = false;
    if (flags === null) this.#wrongFlags.delete(name);
    else this.#wrongFlags.set(name, flags);
  }

  /** Nodes that have, or will have, wrong flags. */
  get withWrongFlags(): string[] {
    return [...this.#wrongFlags.keys()];
  }

  /** Changes the address of a dead node. The node listens on the new address from its next start. */
  move(name: string, address: string): void {
    this.keepsDefaults = false;
    this.addresses[this.ids.indexOf(name)] = address;
  }

  /** Makes a node run another release from its next start. */
  install(name: string, version: number): void {
    this.#installed.set(name, version);
  }

  /**
   * Returns the version that an incarnation of a node supports. `label` is either a member id followed by an
   * incarnation number (`n1#k3#2`), or a node name (`n1`), which selects the latest incarnation.
   */
  versionOf(label: string): number {
    const name = nameOf(label);
    const life = label === name ? this.process(name).lives : label.split("#").at(-1);
    return this.#versions.get(`${name}#${life}`) ?? releases.older;
  }

  /** Replaces the data directory of a node that is dead. An empty image simulates a new disk. */
  replaceDirectory(name: string, image: DirectoryImage): void {
    if (name === "n1") this.keepsDefaults = false;
    this.#lost.add(this.#monitor.identityOf(name));
    this.process(name).disk.restore(dataDir, image, true);
  }

  /** Copies a node's data directory while the node keeps running, as a file-level backup would. */
  backUp(name: string): DirectoryImage {
    return this.process(name).disk.image(dataDir);
  }

  /** The leader with the highest term among the nodes that are awake, if any. */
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
    const version = this.#installed.get(id) ?? releases.older;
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
      listen: this.addressOf(id),
      dataDir,
      timing,
      maxRaftState: this.#plan.hasProportionalSnapshots ? undefined : maxRaftState,
      platform,
      ...this.#identityOf(id),
      timeoutMs: this.#plan.serverTimeoutMs,
      upgradeAfterMs,
      onStopped: (reason) => {
        if (reason !== null) failed("node-failure", reason);
      },
    }).then(
      (server) => {
        if (!isThisLife()) return;
        this.#servers.set(id, server);
        this.#checkForDamage(id, life);
      },
      (error) => failed("node-start", error),
    );
  }

  /** Returns the name and contacts for a node's next start. */
  #identityOf(id: NodeId): Partial<NodeFlags & { id: string }> {
    const { disk, lives } = this.process(id);
    const isUnchanged = id === "n1" && this.keepsDefaults && !disk.list(dataDir).some(isSetAside);
    if (!isUnchanged) return { id, ...this.#wrongFlags.get(id) ?? this.flagsOf(id) };
    if (lives > 1) this.#counters.add("first node restarted with its defaults");
    return {};
  }

  /** From now on it is not a violation if this node stops. */
  expectStop(id: NodeId): void {
    this.#expectedStops.set(id, null);
  }

  /** The error that caused a node's expected stop, or null if the node has not stopped. */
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
   * Restarts a node's process or reboots its machine. The two differ after a failed fsync, which leaves pages in the
   * page cache that are marked clean but were never written (Rebello et al., "Can applications recover from fsync
   * failures?", 2020). A new process still reads those pages, whereas a reboot reveals what is really on disk.
   */
  restart(id: NodeId): void {
    this.kill(id, this.#restarts.chance(0.5) ? { kind: "process" } : { kind: "power", disk: "none" });
    this.start(id);
  }

  /**
   * Reports a violation if a node has set aside (renamed) files as corrupt. The simulated disks never corrupt synced
   * data, so a node must treat any damage that a crash leaves as a torn write. A node that mistakes a torn write for
   * corruption repairs itself from its peers, which hides the bug until no intact copy is left.
   *
   * The exception is a node that has set aside all its files, including `meta`, to start over with a new member id.
   * Such a node may have a valid reason: another member has replaced it, or it cannot know whether a write torn by a
   * power cut had been acknowledged (`sync_marker.ts`).
   */
  #checkForDamage(id: NodeId, life: number): void {
    const names = this.process(id).disk.list(dataDir);
    if (segmentNumbers(names).length > 1) this.#counters.add("start from several segments");
    const found = names.filter(isSetAside);
    if (found.length === 0 || found.some((name) => name.endsWith(metaName))) return;
    const message = `${id}#${life} has found damage on a disk that lost only unsynced data: ${found.join(", ")}`;
    this.#onViolation(new Violation("damage", message));
  }

  /** Restarts a node, as an operator would, after it has correctly stopped because of a disk failure. */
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
