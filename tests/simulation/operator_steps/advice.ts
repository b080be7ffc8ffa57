/**
 * An operator who does what the nodes' messages say, until all nodes are in one cluster. Beyond the messages, the
 * operator knows only which cluster serves, which directories have data, and that there is a backup. Given a
 * choice, the operator keeps a cluster with data rather than an empty one, and gives no two members the same name.
 *
 * @module
 */
import { Violation } from "../checks/violation.ts";
import { adopt, recover, restore } from "./directory_changes.ts";
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";

/** How long the nodes may give no advice, in milliseconds. A damaged node tries to repair itself for 30 s. */
const maxSilenceMs = 40_000;

/** How long the operator watches after each remedy, in milliseconds. */
const watchMs = 2_000;

const maxRemedies = 15;

/** How a message says that moving a directory aside may lose writes. */
const lossWarning = "may hold the only copy of some writes";

interface Remedy {
  readonly pattern: RegExp;
  /** The condition that the message states. */
  readonly applies?: (machine: Machine, words: string[]) => boolean;
  /** `words` are the groups of the pattern. */
  readonly follow: (machine: Machine, words: string[]) => unknown;
}

export class ObedientOperator {
  readonly #deployment: Deployment;
  /** Whether the operator, given the choice, wants the waiting node's data instead of the serving cluster's. */
  #prefersWaiting: boolean;
  /** The remedies that were followed, for the report. */
  readonly #history: string[] = [];

  constructor(deployment: Deployment, prefersWaiting: boolean) {
    this.#deployment = deployment;
    this.#prefersWaiting = prefersWaiting;
  }

  /** Throws if the advice runs out, or goes round in circles. */
  async run(): Promise<void> {
    const deployment = this.#deployment;
    while (this.#history.length < maxRemedies) {
      await deployment.until(() => deployment.isWhole || this.#next() !== null, maxSilenceMs);
      if (deployment.isWhole) return;
      const follow = this.#next() ?? this.#joinRestored();
      if (follow === null) break;
      await follow();
      await deployment.until(() => deployment.isWhole, watchMs);
    }
    throw new Violation("advice", `the advice does not lead to one cluster: ${this.#history.join("; ")}`);
  }

  #next(): (() => Promise<void>) | null {
    if (this.#deployment.hasSeparateClusters) return () => this.#keepOneCluster();
    for (const { pattern, applies, follow } of this.#remedies) {
      for (const machine of this.#deployment.machines) {
        const [text, ...words] = pattern.exec(machine.message) ?? [];
        if (text === undefined || applies?.(machine, words) === false) continue;
        return async () => {
          this.#history.push(`${machine.name}: ${text}`);
          await follow(machine, words);
        };
      }
    }
    return null;
  }

  /** The least drastic come first. */
  readonly #remedies: readonly Remedy[] = [
    {
      // "If this is its new address" does not hold: a restored node has taken the name.
      pattern: /run: balsa member move \S+ \S+ --servers (\S+)/,
      applies: (machine, [contact = ""]) =>
        machine.clusterId === "" && this.#isTaken(machine.settings.id, machine, contact),
      follow: (machine, [contact = ""]) => this.#rejoin(machine, contact),
    },
    {
      pattern: /first run: balsa member remove (\S+) --servers (\S+)/,
      follow: (_, [name = "", contact = ""]) => this.#deployment.changeMember("remove", name, "", [contact]),
    },
    {
      pattern: /run: balsa member (add|move) (\S+) (\S+) --servers (\S+)/,
      applies: ({ clusterId, message }) => clusterId === "" || !message.includes("empty directory"),
      follow: (_, [action, name = "", address = "", servers = ""]) =>
        this.#deployment.changeMember(action === "add" ? "add" : "move", name, address, servers.split(",")),
    },
    { pattern: /start it with: --join (\S+)/, follow: (machine, [contact = ""]) => this.#join(machine, contact) },
    {
      pattern: /stop the nodes of cluster ([\w-]+)/,
      applies: (machine) => this.#prefersWaiting && this.#isWorthKeeping(machine),
      follow: (machine, [clusterId = ""]) => this.#replaceCluster(clusterId, machine),
    },
    {
      pattern: /`mv [^`]*`\. Start \w+ with an empty directory, and with `--join ([\d.:]+)`/,
      applies: () => this.#isServed,
      follow: (machine, [contact = ""]) => this.#rejoin(machine, contact),
    },
    {
      pattern: /If the cluster still has a leader|To join that cluster, .*`--join HOST:PORT`/,
      applies: () => this.#isServed,
      follow: (machine) => this.#rejoin(machine, this.#deployment.leader?.address ?? ""),
    },
    { pattern: /If it is permanently lost, restart/, follow: (machine) => this.#restart(machine) },
    {
      pattern: /stop the nodes of cluster ([\w-]+)/,
      applies: (machine) => this.#isWorthKeeping(machine),
      follow: (machine, [clusterId = ""]) => this.#replaceCluster(clusterId, machine),
    },
    {
      pattern: /If they are permanently lost, stop \w+, run `balsa disk adopt/,
      follow: async (machine) => {
        await adopt(machine);
        machine.start();
      },
    },
    { pattern: /`balsa disk recover \S+ --accept-loss`/, follow: (machine) => this.#recover([machine]) },
    {
      pattern: /it is a copy, and .*`--join ([\d.:]+)`/,
      follow: (machine, [contact = ""]) => this.#rejoin(machine, contact),
    },
    {
      pattern: /If all disks of their cluster are lost/,
      applies: () => this.#deployment.machines.every(({ program, clusterId }) => program !== null && clusterId === ""),
      follow: () => this.#recover([]),
    },
    {
      pattern: /run this on a member that still has its data/,
      // A node that is starting may yet repair itself.
      applies: () => !this.#isServed && this.#deployment.machines.every((one) => one.program !== null || one.failure),
      follow: () => this.#recover(this.#deployment.machines.filter(({ clusterId }) => clusterId !== "")),
    },
  ];

  get #isServed(): boolean {
    const { leader } = this.#deployment;
    return leader !== undefined && this.#isWorthKeeping(leader);
  }

  #isWorthKeeping(machine: Machine): boolean {
    return machine.hasData || !this.#deployment.machines.some(({ hasData }) => hasData);
  }

  /** Whether a machine other than `asking` runs under this name in the cluster at `contact`. */
  #isTaken(name: string, asking: Machine, contact: string): boolean {
    const others = this.#deployment.machines.filter((machine) => machine !== asking);
    const host = others.find(({ address }) => address === contact);
    const members = others.filter(({ clusterId }) => clusterId !== "" && clusterId === host?.clusterId);
    return [host, ...members].some((machine) => machine?.settings.id === name);
  }

  #restart(machine: Machine): void {
    machine.stop();
    machine.start();
  }

  #join(machine: Machine, contact: string): void {
    machine.settings = { id: machine.settings.id, listen: machine.address, join: [contact] };
    this.#restart(machine);
  }

  #rejoin(machine: Machine, contact: string): void {
    const { writes } = this.#deployment;
    if (machine.message.includes(lossWarning)) writes.waive(machine);
    else if (machine.program !== null) writes.discard(machine);
    machine.moveAside();
    if (this.#isTaken(machine.name, machine, contact)) {
      machine.overrideSettings({ ...machine.settings, id: `${machine.name}b` });
    }
    this.#join(machine, contact);
  }

  /** Stops nodes whose writes the operator has decided against: by choosing another cluster, or by `--accept-loss`. */
  #giveUp(machines: readonly Machine[]): void {
    for (const machine of machines) {
      this.#deployment.writes.waive(machine);
      machine.stop();
    }
  }

  /** Empty nodes cannot find a restore that their settings do not name. The guide says to start them with `--join`. */
  #joinRestored(): (() => void) | null {
    const { leader, machines } = this.#deployment;
    const empty = machines.filter(({ message }) => message.includes("the nodes in --join are in no cluster yet"));
    if (leader === undefined || leader.hasUsualSettings || empty.length === 0) return null;
    return () => {
      this.#history.push(`${leader.name} is joined`);
      for (const machine of empty) this.#rejoin(machine, leader.address);
    };
  }

  /** No node can tell that the clusters are meant to be one, so the operator chooses without advice. */
  async #keepOneCluster(): Promise<void> {
    const leaders = this.#deployment.leaders;
    const chosen = leaders.find(({ hasData }) => hasData) ?? leaders[0]!;
    const { clusterId } = leaders.find(({ clusterId }) => clusterId !== chosen.clusterId)!;
    this.#history.push(`${chosen.name} is chosen`);
    await this.#replaceCluster(clusterId, chosen);
  }

  /** Stops a cluster in favour of `chosen`, and lets its nodes join that. */
  async #replaceCluster(clusterId: string, chosen: Machine): Promise<void> {
    const deployment = this.#deployment;
    this.#prefersWaiting = false;
    const stopped = deployment.machines.filter((machine) => machine.clusterId === clusterId);
    this.#giveUp(stopped);
    await deployment.simulation.sleep(watchMs);
    for (const machine of stopped) this.#rejoin(machine, chosen.address);
  }

  /** Recovers the first directory that has data, or else restores the backup. Then follows the printed steps. */
  async #recover(candidates: readonly Machine[]): Promise<void> {
    const deployment = this.#deployment;
    const { machines, leader } = deployment;
    // "If no other member has the data": another cluster has taken over, so the guide's last step remains.
    if (leader !== undefined && this.#isServed) {
      return candidates.forEach((machine) => this.#rejoin(machine, leader.address));
    }
    this.#giveUp(machines);
    const chosen = await this.#startOver(candidates.filter((machine) => this.#isWorthKeeping(machine)));
    chosen.start();
    for (const machine of machines) if (machine !== chosen) this.#rejoin(machine, chosen.address);
  }

  async #startOver(candidates: readonly Machine[]): Promise<Machine> {
    for (const machine of candidates) if (await recover(machine) === "") return machine;
    const first = this.#deployment.machines[0]!;
    await restore(this.#deployment, first, first.name);
    return first;
  }
}
