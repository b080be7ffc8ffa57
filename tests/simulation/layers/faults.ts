/**
 * The faults of the main run that suit any server, and those that only a state file can suffer.
 *
 * @module
 */
import type { CrashPolicy } from "../../../raft/testing/mod.ts";
import { crashAtIo, crashAtSegment, slowDiskForAWhile } from "../faults/disk_damage.ts";
import { crashPolicies } from "../faults/nemesis_context.ts";
import { flapLinks, inflictPartition } from "../faults/partitions.ts";
import type { Recovery } from "../faults/recovery.ts";
import type { Callers } from "./callers.ts";
import type { LayersCluster } from "./cluster.ts";
import type { LayersContext } from "./machine.ts";
import type { FileContents } from "./state_file.ts";

interface LayersFaultContext extends LayersContext {
  readonly cluster: LayersCluster;
  readonly callers: Callers;
  /** The state file of a node in another cluster. */
  readonly foreignFile: FileContents;
  /** The members' own state files, from a time that was lost when all data directories were rolled back. */
  readonly abandonedFiles: ReadonlyMap<string, FileContents>;
}

/** The run is short, so no fault lasts longer than this, in milliseconds. */
const maxFaultMs = 2_500;

export class LayersFaults implements Recovery {
  readonly #context: LayersFaultContext;
  #isHealed = false;

  constructor(context: LayersFaultContext) {
    this.#context = context;
  }

  /** Injects a random subset of the faults for the plan's time, and then undoes them. */
  async run(): Promise<void> {
    const { simulation, plan, cluster, callers, random } = this.#context;
    const overload = (id: string): void => callers.burst(id, 150);
    const faults = [overload, ...this.#allFaults().filter(() => random.chance(0.7))];
    const endMs = simulation.nowMs + plan.chaosMs;
    if (plan.losesDisk) simulation.clock.after(random.between(0, plan.chaosMs), () => this.#loseDisk());
    while (simulation.nowMs < endMs) {
      await simulation.sleep(random.between(0, 1_500));
      simulation.network.setFaults(random.pick([null, null, ...plan.faults.frameFaults]));
      random.pick(faults)(random.pick([...cluster.ids, cluster.leader() ?? "n1"]));
    }
    this.#heal();
  }

  later(minMs: number, maxMs: number, callback: () => void): void {
    const { simulation, random } = this.#context;
    simulation.clock.after(minMs + (Math.min(maxMs, maxFaultMs) - minMs) * random.next() ** 2, () => {
      if (!this.#isHealed) callback();
    });
  }

  cutPower(id: string, disk?: CrashPolicy): void {
    const { plan, cluster, counters, random } = this.#context;
    counters.add("power lost");
    cluster.kill(id, { kind: "power", disk: disk ?? random.pick(crashPolicies) });
    if (plan.isDurable && random.chance(0.7)) {
      cluster.file(id).loseTail(random);
      counters.add("state file lost its tail");
    }
    this.#restart(id);
  }

  #allFaults(): ((id: string) => void)[] {
    const context = this.#context;
    const { simulation: { network }, plan, cluster, random } = context;
    const fileFaults = [
      (id: string) => this.#revertFile(id),
      (id: string) => this.#replaceFile(id),
      (id: string) => this.#reviveFile(id),
    ];
    return [
      () => inflictPartition(context, this),
      () => flapLinks(context, this),
      () => cluster.ids.forEach((id) => this.cutPower(id)),
      (id) => network.resetConnections(id),
      (id) => this.cutPower(id),
      (id) => this.#restart(id),
      (id) => void this.#close(id),
      (id) => this.#pause(id),
      (id) => crashAtIo(context, this, id),
      (id) => crashAtSegment(context, this, id),
      (id) => slowDiskForAWhile(context, this, id),
      (id) => cluster.process(id).time.jumpWall(random.between(-60_000, 60_000)),
      (id) => cluster.awake(cluster.leader() ?? id)?.node.transferLeadership(id),
      ...plan.isDurable ? fileFaults : [],
    ];
  }

  #heal(): void {
    const { simulation: { network }, plan, cluster } = this.#context;
    this.#isHealed = true;
    network.setFaults(null);
    network.heal();
    for (const id of cluster.ids) {
      const process = cluster.process(id);
      for (const to of cluster.ids) network.setLinkLatency(id, to, null);
      process.disk.observer = null;
      process.disk.profile = plan.disk;
      process.resume();
      cluster.start(id);
    }
  }

  #restart(id: string): void {
    const { cluster } = this.#context;
    cluster.kill(id, { kind: "process" });
    if (this.#isHealed) cluster.start(id);
    else this.later(10, maxFaultMs, () => cluster.start(id));
  }

  async #close(id: string): Promise<void> {
    const { cluster } = this.#context;
    const program = cluster.awake(id);
    if (program === undefined) return;
    await program.close();
    if (cluster.programs.get(id) === program) this.#restart(id);
  }

  #pause(id: string): void {
    const process = this.#context.cluster.process(id);
    process.pause();
    this.later(20, maxFaultMs, () => process.resume());
  }

  #loseDisk(): void {
    const { cluster, counters, random } = this.#context;
    const id = random.pick(cluster.initialIds);
    this.#restart(id);
    cluster.empty(id);
    counters.add("disk lost");
  }

  #revertFile(id: string): void {
    const { cluster, counters, random } = this.#context;
    this.#restart(id);
    cluster.file(id).revert(random);
    counters.add("state file replaced by an old copy");
  }

  #replaceFile(id: string): void {
    const { cluster, foreignFile, counters, random } = this.#context;
    const other = random.pick(cluster.ids.filter((other) => other !== id));
    const garbage = new Uint8Array(random.integer(20));
    this.#restart(id);
    cluster.file(id).corrupt(random.pick([cluster.file(other).lastCommit.position, foreignFile.position, garbage]));
    counters.add("state file replaced by a foreign one");
  }

  /** Brings back a file from before the rollback. Its cluster, member and index are right, but not its term. */
  #reviveFile(id: string): void {
    const { cluster, abandonedFiles, history, counters } = this.#context;
    const file = abandonedFiles.get(id);
    // A cluster that was rolled back can repeat both an index and its term, which no position can reveal.
    if (file === undefined || !history.hasPassedInEarlierTerm(file.state)) return;
    this.#restart(id);
    cluster.file(id).corrupt(file.position);
    counters.add("state file from before a rollback");
  }
}
