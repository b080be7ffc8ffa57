/**
 * The machines of one sequence, and their beginning: a cluster that works, with a backup and a copy of each directory.
 * Both lack the last writes. The nodes have default options.
 *
 * @module
 */
import { openSnapshot } from "../../../raft/common/encoding/snapshot_header.ts";
import { hasQuorum } from "../../../raft/core/configuration.ts";
import { nameOf } from "../../../raft/core/types.ts";
import { areRelated } from "../../../raft/members/discovery/lineage.ts";
import { MembersClient, MembersError } from "../../../raft/members/client.ts";
import type { Platform } from "../../../raft/mod.ts";
import type { Backup } from "../../../raft/rsm/admin/backup.ts";
import { fetchView } from "../../../raft/rsm/service/client/view_fetch.ts";
import { singleNodeAt } from "../../../raft/server/single_node.ts";
import type { DirectoryImage, Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import type { Library } from "./layers.ts";
import { Machine, type Settings } from "./machine.ts";
import type { Beginning, Sequence } from "./sequences.ts";
import { Writes } from "./writes.ts";

const peers = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

/** Pause between two checks of a condition, in milliseconds. */
const pollMs = 100;

function settingsOf(beginning: Beginning): Settings[] {
  const named = Object.entries(peers).map(([id, listen]) => ({ id, listen }));
  if (beginning === "peers") return named.map((node) => ({ ...node, peers }));
  const joining = beginning === "grown" ? named.slice(1) : [];
  return [singleNodeAt(peers.n1), ...joining.map((node) => ({ ...node, join: [peers.n1] }))];
}

/** Whether the cluster of `one` has a member at the address of `other`. An unrelated cluster must also have its name. */
function lists(one: Machine, other: Machine): boolean {
  const members = [...one.program?.node.status().configuration.addresses ?? []];
  return members.filter(([, address]) => address === other.address)
    .some(([id]) => areRelated(one, other) || nameOf(id) === other.settings.id);
}

export class Deployment {
  readonly simulation: Simulation;
  readonly machines: readonly Machine[];
  readonly writes: Writes;
  /** That of a grown cluster's first node is from its time as a single node. */
  readonly oldCopies = new Map<Machine, DirectoryImage>();
  backup!: Backup;
  readonly #beginning: Beginning;
  readonly #operator: Platform;

  constructor(simulation: Simulation, { beginning, layer }: Sequence, libraryOf: (name: string) => Library) {
    this.simulation = simulation;
    this.#beginning = beginning;
    this.machines = settingsOf(beginning).map((settings) =>
      new Machine(simulation.process(settings.id), layer, libraryOf(settings.id), settings)
    );
    this.writes = new Writes(simulation, this.machines);
    this.#operator = simulation.process("operator").start();
  }

  /** The nodes that lead, and do not wait. */
  get leaders(): Machine[] {
    return this.machines.filter(({ leads, message }) => leads && message === "");
  }

  get leader(): Machine | undefined {
    return this.leaders[0];
  }

  /** Whether all nodes are voters of one cluster, and have caught up. */
  get isWhole(): boolean {
    const { leader, machines } = this;
    const { voters = [], outgoing = [] } = leader?.program?.node.status().configuration ?? {};
    return outgoing.length === 0 &&
      machines.every(({ program }) => program !== null && voters.includes(program.node.id) && program.node.hasCaughtUp);
  }

  /** A cluster of several voters, of which a majority runs and does not wait. */
  get clusterWithMajority(): string | undefined {
    const running = this.machines.filter(({ message }) => message === "");
    return running.find(({ program, clusterId }) => {
      const configuration = program?.node.status().configuration;
      if (configuration === undefined || configuration.voters.length < 2) return false;
      const ids = running.filter((one) => one.clusterId === clusterId).map((one) => one.program?.node.id);
      return hasQuorum(configuration, (id) => ids.includes(id));
    })?.clusterId || undefined;
  }

  /** Whether a restore with settings of its own serves beside another cluster, and neither lists the other. */
  get hasSeparateClusters(): boolean {
    const { leaders } = this;
    return leaders.filter(({ hasUsualSettings }) => !hasUsualSettings).some((restored) => {
      const others = leaders.filter(({ clusterId }) => clusterId !== restored.clusterId);
      return others.length > 0 && others.every((other) => !lists(other, restored) && !lists(restored, other));
    });
  }

  async begin(): Promise<void> {
    for (const machine of this.machines) machine.start();
    await this.#write();
    for (const machine of this.#beginning === "grown" ? this.machines : []) {
      if (machine.name === "n1") this.oldCopies.set(machine, machine.image());
      else await this.changeMember("add", machine.name, machine.address, [peers.n1]);
    }
    if (!await this.until(() => this.isWhole, 5_000)) throw new Violation("harness", "the cluster does not form");
    this.backup = await this.#takeBackup();
    for (const machine of this.machines) if (!this.oldCopies.has(machine)) this.oldCopies.set(machine, machine.image());
    for (let count = 0; count < 3; count++) await this.#write();
    this.writes.run();
  }

  /** Returns whether the condition came true in time. */
  async until(condition: () => boolean, timeoutMs: number): Promise<boolean> {
    for (let waitedMs = 0; waitedMs < timeoutMs; waitedMs += pollMs) {
      if (condition()) return true;
      await this.simulation.sleep(pollMs);
    }
    return condition();
  }

  /** Runs `balsa member add`, `move` or `remove`. If that fails, the node repeats its advice. */
  async changeMember(
    action: "add" | "move" | "remove",
    name: string,
    address: string,
    servers: string[],
  ): Promise<void> {
    await new MembersClient(servers, { ...this.#operator, timeoutMs: 3_000 })[action](name, address).catch((error) => {
      if (!(error instanceof MembersError)) throw error;
    });
  }

  describe(): string {
    return this.machines.map((machine) => `  ${machine.describe()}`).join("\n");
  }

  async #write(): Promise<void> {
    await this.until(() => this.leader !== undefined, 5_000);
    const { leader } = this;
    if (leader === undefined) throw new Violation("harness", "the cluster has no leader");
    await this.writes.write(leader);
  }

  async #takeBackup(): Promise<Backup> {
    const view = await fetchView(this.machines.map(({ address }) => address), this.#operator);
    const saved = await Array.fromAsync(view.chunks, (chunk) => chunk.slice());
    async function* chunks(): AsyncGenerator<Uint8Array> {
      yield* saved;
    }
    const { header: { applied: last, clusterTimeMs } } = await openSnapshot(chunks());
    return { info: { ...view.node, last, clusterTimeMs, bytes: 0 }, chunks };
  }
}
