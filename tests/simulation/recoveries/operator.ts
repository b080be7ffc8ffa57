/**
 * A simulated operator who handles disasters: most machines go down, a backup must be restored, or a node loses its
 * disk after all other nodes have moved to new addresses. The operator uses the documented commands and follows the
 * advice that nodes print. But the operator also makes mistakes: restarting machines without emptying their old data
 * directories, recovering the same cluster twice, and never updating the flags in a systemd unit file.
 *
 * @module
 */
import { restoreBackup } from "../../../raft/rsm/admin/backup.ts";
import { chooseDirectory, inspectDataDirectory, recoverDataDirectory } from "../../../raft/rsm/admin/disk.ts";
import type { DirectoryReport } from "../../../raft/storage/examine.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { Counters } from "../reports/counters.ts";
import { Violation } from "../checks/violation.ts";
import type { Clients } from "./clients.ts";
import type { Clusters } from "./clusters.ts";
import { dataDir, type RecoveryHosts } from "./machines.ts";

/** Time limit for all nodes to become voters of one cluster and catch up, in milliseconds. */
const settleMs = 120_000;

/** Interval between checks of the nodes, in milliseconds. */
const pollMs = 100;

/** Dependencies of the operator. */
export interface OperatorContext {
  readonly simulation: Simulation;
  readonly machines: RecoveryHosts;
  readonly clusters: Clusters;
  readonly clients: Clients;
  readonly counters: Counters;
}

export class RecoveryOperator {
  readonly #context: OperatorContext;
  readonly #random: SeededRandom;
  /**
   * Whether the operator restarts a node with the current addresses when the node cannot reach its peers. If false, the
   * operator relies only on the nodes' advice.
   */
  #looksUpAddresses = true;
  /**
   * The corrected addresses that each node was last started with. This prevents restarting a node again with the same
   * addresses.
   */
  readonly #corrected = new Map<string, string>();
  /**
   * The number of writes that had completed when all nodes were last known to be caught up. It is reset to 0 when a
   * disk is emptied.
   */
  #fullyReplicated = 0;

  constructor(context: OperatorContext) {
    this.#context = context;
    this.#random = context.simulation.random.stream("operator");
  }

  /** Injects a random disaster and responds to it. */
  async handleDisaster(): Promise<void> {
    const { machines: { names } } = this.#context;
    const disasters = [() => this.#recover(), () => this.#recover(), () => this.#restore()];
    if (names.length > 2) disasters.push(() => this.#loseDiskAfterMoves(), () => this.#recoverByMistake());
    this.#looksUpAddresses = true;
    await this.#random.pick(disasters)();
  }

  /** Follows the nodes' advice until all are caught-up voters of one cluster. Returns that cluster's id. */
  async settle(): Promise<string> {
    const { simulation, machines, clients } = this.#context;
    const deadlineMs = simulation.nowMs + settleMs;
    let answers = "";
    for (;;) {
      const { ended } = clients;
      const clusterId = this.#settled();
      if (clusterId !== null) {
        // Applied entries may not be on every disk yet.
        await simulation.sleep(500);
        this.#fullyReplicated = ended;
        return clusterId;
      }
      if (simulation.nowMs > deadlineMs) {
        throw new Violation(
          "convergence",
          `the operator cannot get all nodes into one cluster: ${machines.describe()}; ${answers}`,
        );
      }
      for (const name of machines.names) answers = await this.#followAdvice(name) || answers;
      await simulation.sleep(pollMs);
    }
  }

  /** Returns the id of the cluster in which all nodes are caught-up voters, or null if there is none. */
  #settled(): string | null {
    const { machines: { names, servers } } = this.#context;
    const leader = servers.find((server) => server.status().role === "leader");
    if (leader === undefined || servers.length < names.length) return null;
    const { configuration: { voters, outgoing } } = leader.service.node.status();
    const { clusterId, commitIndex } = leader.status();
    if (voters.length !== names.length || outgoing.length > 0) return null;
    const isPart = servers.map((server) => server.status()).every((one) =>
      one.clusterId === clusterId && one.waiting === "" && one.lastApplied >= commitIndex
    );
    return isPart ? clusterId : null;
  }

  /**
   * Starts a node if it is down, and otherwise follows the advice in its status. Returns the outcome of the `balsa
   * member` command that it ran, or "" if it ran none.
   */
  async #followAdvice(name: string): Promise<string> {
    const { machines, simulation } = this.#context;
    if (!simulation.process(name).isAlive) {
      machines.start(name);
      return "";
    }
    const waiting = machines.server(name)?.status().waiting ?? "";
    const contact = /start it with: --join (\S+)/.exec(waiting)?.[1];
    if (contact !== undefined) {
      machines.stop(name);
      machines.start(name, { join: [contact] });
      return "";
    }
    if (new RegExp(`[Ss]tart ${name} with an empty directory`).test(waiting)) {
      this.#empty(name);
      machines.start(name);
      return "";
    }
    if (waiting.endsWith(`restart ${name}`)) {
      machines.stop(name);
      machines.start(name);
      return "";
    }
    const addresses = machines.addresses.join();
    const isOutdated = waiting.includes("no answer from") && addresses !== Object.values(machines.peers).join();
    if (this.#looksUpAddresses && isOutdated && this.#corrected.get(name) !== addresses) {
      this.#corrected.set(name, addresses);
      machines.stop(name);
      machines.start(name, { peers: machines.presentPeers });
      return "";
    }
    const [, action, who, address] = /run: balsa member (add|move) (\S+) (\S+)/.exec(waiting) ?? [];
    if ((action !== "add" && action !== "move") || who === undefined || address === undefined) return "";
    return `${action} ${who}: ${await machines.change(action, who, address)}`;
  }

  #empty(name: string): void {
    const { machines } = this.#context;
    machines.stop(name);
    machines.empty(name);
    this.#corrected.delete(name);
    this.#fullyReplicated = 0;
  }

  /**
   * Kills nodes one by one while the clients keep running. Sometimes the leader is partitioned first. It then appends
   * entries that no other node receives, while the other nodes elect a new leader.
   */
  async #stop(names: readonly string[]): Promise<void> {
    const { simulation, machines, clients } = this.#context;
    const { network } = simulation;
    const leader = machines.names.find((name) => machines.server(name)?.status().role === "leader") ?? "";
    const isCutOff = names.length > 2 && this.#random.chance(0.4);
    const others = isCutOff ? machines.names.filter((name) => name !== leader) : [];
    for (const other of others) {
      network.block(leader, other);
      network.block(other, leader);
    }
    for (let client = 0; isCutOff && client < 20; client++) clients.start(1, 0);
    if (isCutOff) await simulation.sleep(this.#random.between(1, 4) * machines.electionTimeoutMs);
    for (const name of this.#random.shuffle(names)) {
      await simulation.sleep(this.#random.between(0, isCutOff ? 100 : 1_500));
      machines.stop(name);
    }
    for (const other of others) {
      network.unblock(leader, other);
      network.unblock(other, leader);
    }
  }

  /**
   * Some machines go down. The operator recovers the cluster from one machine that is still accessible. The other
   * machines return later.
   */
  async #recover(): Promise<void> {
    const { machines, counters } = this.#context;
    const { names } = machines;
    // In a quarter of the cases only some nodes stop, so a majority may still be alive without the operator knowing.
    const silent = this.#random.chance(0.75) ? names : names.filter(() => this.#random.chance(0.6));
    await this.#stop(silent);
    const available = silent.filter(() => this.#random.chance(0.6));
    if (available.length === 0) return;
    const reports = new Map<DirectoryReport, string>();
    for (const name of available) {
      reports.set(await machines.command(name, (platform) => inspectDataDirectory(dataDir, platform)), name);
    }
    const choice = chooseDirectory([...reports.keys()]);
    if (typeof choice === "string") throw new Violation("clusters", `nothing to recover from: ${choice}`);
    const chosen = reports.get(choice.newest) ?? "";
    const formerId = choice.newest.meta?.clusterId ?? "";
    const hasMajority = this.#hasMajority(choice.newest, [...reports.keys()]);
    const keeps = hasMajority ? this.#context.clients.ended : this.#fullyReplicated;
    await this.#recoverFrom(chosen, formerId, keeps);
    counters.add("cluster recovered from a directory");
    const other = available.find((name) => name !== chosen);
    const recoversTwice = other !== undefined && this.#random.chance(0.15);
    if (recoversTwice) {
      counters.add("cluster recovered twice");
      await this.#recoverFrom(other, formerId, this.#fullyReplicated);
    }
    // Do not partition after two recoveries. If two recovered nodes cannot reach each other, each starts serving as its
    // own cluster, and the two clusters never merge (docs/recovery.md).
    await this.#comeBack(names.filter((name) => name !== chosen), chosen, !recoversTwice);
  }

  /** The operator recovers the cluster from a stopped follower while all others are reachable. No write may be lost. */
  async #recoverByMistake(): Promise<void> {
    const { simulation, machines, counters } = this.#context;
    const name = this.#random.pick(machines.names.filter((one) => machines.server(one)?.status().role !== "leader"));
    const formerId = machines.server(name)?.status().clusterId ?? "";
    machines.stop(name);
    await simulation.sleep(this.#random.between(0, 3_000));
    await this.#recoverFrom(name, formerId, Infinity);
    counters.add("cluster recovered beside a living majority");
    machines.start(name);
  }

  async #recoverFrom(name: string, formerId: string, keeps: number): Promise<void> {
    const { machines, clusters } = this.#context;
    const { meta } = await machines.command(name, async (platform) => {
      await recoverDataDirectory(dataDir, platform);
      return await inspectDataDirectory(dataDir, platform);
    });
    clusters.add(meta?.clusterId ?? "", formerId, keeps);
  }

  /**
   * Whether the operator has the data directories of a majority. If so, the newest directory has every acknowledged
   * write.
   */
  #hasMajority({ state }: DirectoryReport, reports: readonly DirectoryReport[]): boolean {
    const { voters = [], outgoing = [] } = state?.configuration ?? {};
    const ids = reports.flatMap(({ meta }) => meta?.memberId ?? []);
    return [voters, outgoing].every((group) =>
      group.length === 0 || 2 * group.filter((id) => ids.includes(id)).length > group.length
    );
  }

  /**
   * Starts the recovered or restored node, `chosen`, and the other nodes. The documentation says to empty the other
   * nodes' data directories first, but the operator forgets some of them.
   */
  async #comeBack(others: readonly string[], chosen: string, mayPartition = true): Promise<void> {
    const { simulation, machines, counters } = this.#context;
    const forgotten = new Set<string>();
    for (const name of others) {
      if (simulation.process(name).isAlive) continue;
      if (this.#random.chance(0.6)) forgotten.add(name);
      else this.#empty(name);
    }
    // A network switch may have failed too. Clients can then reach the old nodes before the new cluster can contact
    // those nodes.
    if (this.#random.chance(0.3) && mayPartition) this.#keepApart(chosen, others);
    const order = this.#random.chance(0.7) ? [chosen, ...others] : this.#random.shuffle([chosen, ...others]);
    for (const name of order) {
      if (forgotten.has(name)) counters.add("former node started beside the new cluster");
      machines.start(name);
      await simulation.sleep(this.#random.pick([0, 20, 300, 3_000]) * this.#random.next());
    }
  }

  /** Cuts the links between a node and the others for a while. */
  #keepApart(name: string, others: readonly string[]): void {
    const { simulation: { network, scheduler }, clusters, counters } = this.#context;
    counters.add("two clusters that cannot reach each other");
    clusters.areApart = true;
    for (const other of others) {
      network.block(name, other);
      network.block(other, name);
    }
    scheduler.after(this.#random.between(2_000, 10_000), () => {
      for (const other of others) {
        network.unblock(name, other);
        network.unblock(other, name);
      }
      clusters.areApart = false;
    });
  }

  /** Restores a backup at the same addresses while the former cluster's directories still exist. */
  async #restore(): Promise<void> {
    const { simulation, machines, clusters, clients, counters } = this.#context;
    const keeps = clients.ended;
    const backup = await machines.backup();
    await simulation.sleep(this.#random.between(0, 3_000));
    const [first = "", ...others] = machines.names;
    await this.#stop(this.#random.chance(0.8) ? machines.names : [first]);
    this.#empty(first);
    const { meta } = await machines.command(first, async (platform) => {
      await restoreBackup(backup, { id: first, peers: machines.presentPeers, dataDir, platform });
      return await inspectDataDirectory(dataDir, platform);
    });
    clusters.add(meta?.clusterId ?? "", backup.info.clusterId, keeps);
    counters.add("backup restored beside the former cluster");
    await this.#comeBack(others, first);
  }

  /**
   * Moves all nodes except one to new addresses. The remaining node keeps its old `--peers` and then loses its disk.
   */
  async #loseDiskAfterMoves(): Promise<void> {
    const { simulation, machines, counters } = this.#context;
    const unlucky = this.#random.pick(machines.names);
    for (const name of machines.names) {
      if (name === unlucky) continue;
      machines.stop(name);
      machines.move(name);
      // The operator gives a moved node the current addresses.
      machines.start(name, { peers: machines.presentPeers });
      await this.settle();
    }
    this.#looksUpAddresses = false;
    this.#empty(unlucky);
    counters.add("disk lost after all others have moved");
    await simulation.sleep(this.#random.pick([0, 500, 5_000]));
    machines.start(unlucky);
  }
}
