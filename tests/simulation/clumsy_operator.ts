/**
 * An operator who makes mistakes while the cluster is under fire: loses disks, puts backups back, starts nodes twice, with wrong
 * addresses or elsewhere, changes members at the wrong moment. It reads messages, and does what they say.
 *
 * What must hold: no acknowledged write is lost, no node is harmed for good by what it was told, and there is one cluster. It
 * never destroys so much that no majority of the members has its directory.
 *
 * @module
 */
import { hasQuorum } from "../../raft/core/configuration.ts";
import { type Configuration, nameOf } from "../../raft/core/types.ts";
import type { MemberAction, MemberChange } from "../../raft/members/protocol.ts";
import { StorageError } from "../../raft/ports/file_system.ts";
import { metaName } from "../../raft/storage/meta.ts";
import type { DirectoryImage, SeededRandom, Simulation } from "../../raft/testing/mod.ts";
import { believedConfigurations } from "./believed_configurations.ts";
import type { SimulatedCluster } from "./cluster.ts";
import type { Counters } from "./counters.ts";
import type { Monitor } from "./monitor.ts";
import { OperatorsConsole } from "./operator_console.ts";
import { type NodeFlags, Outsiders } from "./outsiders.ts";
import type { Recovery } from "./recovery.ts";
import type { SwarmPlan } from "./swarm_plan.ts";
import type { Violation } from "./violation.ts";

/** The nodes are started, and the mistakes made meanwhile, within so many milliseconds. */
const foundingMs = 3_000;

/** Share of the mistakes in whose middle a process is killed. */
const killShare = 0.3;

/** Disk operations begin and end so often, at the most, while the file `meta` is written once. */
const eventsOfStep = 10;

const emptyDirectory: DirectoryImage = new Map();

/** What the operator works with. */
export interface OperatorContext {
  /** The world. */
  readonly simulation: Simulation;
  /** What is to happen in it. */
  readonly plan: SwarmPlan;
  /** The nodes. */
  readonly cluster: SimulatedCluster;
  /** What is known of them. */
  readonly monitor: Monitor;
  /** Counts of what was done. */
  readonly counters: Counters;
  /** Told of what must not be. */
  readonly onViolation: (violation: Violation) => void;
}

export class ClumsyOperator {
  readonly #context: OperatorContext;
  readonly #random: SeededRandom;
  readonly #console: OperatorsConsole;
  readonly #outsiders: Outsiders;
  /** Nodes in whose place an older copy of their directory lies. */
  readonly #copied = new Set<string>();
  /** Nodes whose disks were lost before the cluster was founded. */
  readonly #lostEarly = new Set<string>();

  /** Does nothing yet. */
  constructor(context: OperatorContext) {
    const { simulation, plan, cluster, onViolation } = context;
    this.#context = context;
    this.#random = simulation.random.stream("operator");
    this.#console = new OperatorsConsole(context);
    this.#outsiders = new Outsiders(simulation, plan, onViolation);
    cluster.onRefused = (name, error) => this.#isTold(name, error);
  }

  /** Starts all nodes for the first time; in some runs not as it should be done. */
  async found(recovery: Recovery): Promise<void> {
    const { simulation, plan, cluster, counters } = this.#context;
    const { atFounding } = plan.faults.mistakes;
    if (atFounding === 0) return cluster.startAll();
    counters.add("founding disturbed");
    for (const name of cluster.ids) recovery.later(0, foundingMs / 2, () => cluster.start(name));
    const mistakes = [this.#loseDisk, this.#startTwice, this.#mistakeAddress, this.#moveNode, this.#killNode];
    for (const name of cluster.ids) if (this.#random.chance(0.5)) this.#killAtMeta(name, recovery);
    for (let times = 0; times < atFounding; times++) {
      const mistake = this.#random.pick(mistakes);
      recovery.later(0, foundingMs, () => mistake.call(this, recovery));
    }
    await simulation.sleep(foundingMs);
  }

  /** What goes wrong while the cluster runs, with rates a minute. */
  actions(recovery: Recovery): { readonly ratePerMinute: number; readonly run: () => void }[] {
    const { mistakes } = this.#context.plan.faults;
    const { lostDisks, oldCopies, doubles, wrongAddresses, strays, commands, moves } = mistakes;
    return [
      { ratePerMinute: lostDisks, run: () => this.#loseDisk(recovery) },
      { ratePerMinute: oldCopies, run: () => this.#putCopyBack(recovery) },
      { ratePerMinute: doubles, run: () => this.#startTwice() },
      { ratePerMinute: wrongAddresses, run: () => this.#mistakeAddress(recovery) },
      { ratePerMinute: strays, run: () => this.#forgetNewNode() },
      { ratePerMinute: commands, run: () => this.#command(recovery) },
      { ratePerMinute: moves, run: () => this.#moveNode(recovery) },
      // It looks after its nodes about as often as it does something to them.
      { ratePerMinute: lostDisks + commands + moves, run: () => void this.obey([this.#random.pick(this.#names)]) },
    ];
  }

  /** Notices its mistakes: all nodes have the right flags when they are started next, and only they run. */
  makeGood(): void {
    const { cluster } = this.#context;
    for (const name of cluster.misguided) this.#correct(name);
    this.#outsiders.stopAll();
    this.#outsiders.checkNeighbour();
  }

  /** Reads what nodes wait for, and runs the commands that they name; resolves to the answers. */
  async obey(names: readonly string[] = this.#names): Promise<string[]> {
    const answers: string[] = [];
    const { cluster } = this.#context;
    for (const name of names) {
      const waiting = cluster.server(name)?.service.node.status().waiting ?? "";
      // All others have moved since it was started: it gets flags with their present addresses.
      if (cluster.leader() !== undefined && waiting.includes("no answer from")) {
        cluster.kill(name, { kind: "process" });
        cluster.start(name);
        continue;
      }
      const [, action, who, address] = /run: balsa member (add|move) (\S+) (\S+)/.exec(waiting) ?? [];
      if ((action !== "add" && action !== "move") || who === undefined || address === undefined) {
        // Without this the node would wait for ever, and only "convergence" would tell.
        if (/balsa member (?:add|move)/.test(waiting)) throw new Error(`The operator cannot read: ${waiting}`);
        continue;
      }
      answers.push(await this.#ask({ action, name: who, address }));
    }
    return answers;
  }

  get #names(): readonly string[] {
    return this.#context.cluster.ids;
  }

  async #ask(change: MemberChange): Promise<string> {
    const answer = await this.#console.ask(change);
    const counted = { add: "member added", remove: "member removed", move: "member moved", lead: null } as const;
    const name = counted[change.action];
    if (answer === "done" && name !== null) this.#context.counters.add(name);
    return `${change.action} ${change.name} ${change.address}: ${answer}`;
  }

  /** Whether the cluster can go on when this node's directory is lost, too. */
  #isDispensable(name: string): boolean {
    const { cluster } = this.#context;
    const configurations: readonly Configuration[] = believedConfigurations(this.#context);
    if (configurations.length === 0) {
      const lost = new Set([...this.#lostEarly, name]);
      return 2 * lost.size < cluster.ids.length;
    }
    return configurations.every((one) =>
      hasQuorum(one, (member) => nameOf(member) !== name && cluster.memberOf(nameOf(member)) === member)
    );
  }

  /** Empties the directory of a node that is dead, if the others can do without. */
  #empty(name: string): boolean {
    if (!this.#isDispensable(name)) return false;
    this.#lostEarly.add(name);
    this.#copied.delete(name);
    this.#context.cluster.replaceDirectory(name, emptyDirectory);
    this.#context.counters.add("disk lost");
    return true;
  }

  #loseDisk(recovery: Recovery): void {
    const { cluster } = this.#context;
    const name = this.#random.pick(this.#names);
    if (!this.#isDispensable(name)) return;
    cluster.kill(name, { kind: "process" });
    this.#empty(name);
    // Some operators have a new machine join the cluster, others start it as they always do.
    if (this.#random.chance(0.3)) cluster.misguide(name, { join: this.#othersOf(name) });
    recovery.later(10, 4_000, () => cluster.start(name));
    this.#killSoon(recovery);
  }

  #othersOf(name: string): string[] {
    const { cluster } = this.#context;
    return cluster.ids.filter((id) => id !== name).map((id) => cluster.addressOf(id));
  }

  /** Puts a backup back, in the belief that this is how a node is restored. */
  #putCopyBack(recovery: Recovery): void {
    const { cluster } = this.#context;
    const name = this.#random.pick(this.#names);
    const copy = cluster.backUp(name);
    recovery.later(500, 20_000, () => {
      if (!this.#isDispensable(name)) return;
      cluster.kill(name, { kind: "process" });
      this.#lostEarly.add(name);
      this.#copied.add(name);
      cluster.replaceDirectory(name, copy);
      recovery.later(10, 2_000, () => cluster.start(name));
    });
  }

  /** A node has refused to start: if that is because of a copy, the message says what to do. */
  #isTold(name: string, error: unknown): boolean {
    const { cluster, counters } = this.#context;
    if (!this.#copied.has(name) || !(error instanceof StorageError) || error.code !== "copied") return false;
    if (!error.message.includes(`Start ${name} with an empty directory`)) return false;
    counters.add("older copy put back");
    this.#copied.delete(name);
    cluster.kill(name, { kind: "process" });
    cluster.replaceDirectory(name, emptyDirectory);
    cluster.start(name);
    return true;
  }

  /** A second process with a node's name, with nothing in its directory or with a copy of the node's. */
  #startTwice(): void {
    const { cluster, counters } = this.#context;
    const name = this.#random.pick(this.#names);
    counters.add("second process under one name");
    const peers = Object.fromEntries(cluster.ids.map((id) => [id, cluster.addressOf(id)]));
    // Alone in its --peers it would rightly found a cluster of its own.
    const isJoining = cluster.ids.length === 1 || this.#random.chance(0.3);
    const flagsAt = (address: string): NodeFlags =>
      isJoining ? { join: cluster.addresses.slice() } : { peers: { ...peers, [name]: address } };
    const hasCopy = cluster.memberOf(name) !== null && this.#random.chance(0.4);
    this.#outsiders.start(name, flagsAt, hasCopy ? cluster.backUp(name) : null);
  }

  /** One address in `--peers` is wrong: that of another node, of another cluster's, of the node itself, or of none. */
  #mistakeAddress(recovery: Recovery): void {
    const { cluster, counters } = this.#context;
    const [name, mistaken] = [this.#random.pick(this.#names), this.#random.pick(this.#names)];
    const peers = Object.fromEntries(cluster.ids.map((id) => [id, cluster.addressOf(id)]));
    const wrong = this.#random.pick([
      () => this.#outsiders.neighbour(mistaken),
      () => this.#outsiders.neighbour(mistaken),
      () => this.#random.pick(cluster.addresses),
      () => this.#outsiders.newAddress(),
    ])();
    if (wrong === peers[mistaken]) return;
    counters.add("wrong address in --peers");
    cluster.misguide(name, { peers: { ...peers, [mistaken]: wrong } });
    cluster.kill(name, { kind: "process" });
    recovery.later(10, 500, () => cluster.start(name));
    recovery.later(1_000, 10_000, () => {
      this.#correct(name);
      cluster.start(name);
    });
  }

  #correct(name: string): void {
    const { cluster } = this.#context;
    cluster.misguide(name, null);
    cluster.kill(name, { kind: "process" });
  }

  #forgetNewNode(): void {
    const { cluster, counters } = this.#context;
    counters.add("new node forgotten");
    this.#outsiders.start(`x${this.#random.integer(9)}`, () => ({ join: [this.#random.pick(cluster.addresses)] }));
  }

  /** Changes the members by a command, which may make sense or not. */
  #command(recovery: Recovery): void {
    const { cluster } = this.#context;
    const name = this.#random.pick(this.#names);
    const action: MemberAction = this.#random.pick(["add", "add", "remove", "move", "lead"]);
    const isRight = this.#random.chance(0.8);
    const address = isRight ? cluster.addressOf(name) : this.#random.pick(cluster.addresses);
    void this.#ask({ action, name, address: action === "add" || action === "move" ? address : "" });
    this.#killSoon(recovery);
  }

  /**
   * A node gets another address, with its directory or without. The others have outdated flags then, which is harmless once the
   * cluster has had the former address.
   */
  #moveNode(recovery: Recovery): void {
    const { cluster, counters } = this.#context;
    const name = this.#random.pick(this.#names);
    const configurations = believedConfigurations(this.#context);
    const isKnown = configurations.some(({ addresses }) => [...addresses.values()].includes(cluster.addressOf(name)));
    if (configurations.length > 0 && !isKnown) return;
    counters.add("node started at another address");
    cluster.kill(name, { kind: "process" });
    cluster.move(name, this.#outsiders.newAddress());
    if (this.#random.chance(0.4)) this.#empty(name);
    for (const other of configurations.length === 0 ? cluster.ids : []) {
      cluster.kill(other, { kind: "process" });
      if (other !== name) recovery.later(10, 1_000, () => cluster.start(other));
    }
    recovery.later(10, 3_000, () => cluster.start(name));
    this.#killSoon(recovery);
  }

  #killNode(recovery: Recovery): void {
    const { cluster } = this.#context;
    const name = this.#random.pick(this.#names);
    if (this.#random.chance(0.4)) return recovery.cutPower(name);
    cluster.kill(name, { kind: "process" });
    recovery.later(10, 2_000, () => cluster.start(name));
  }

  /** Kills a node while it writes down a step of the founding, or right after that. */
  #killAtMeta(name: string, recovery: Recovery): void {
    const { cluster } = this.#context;
    const { disk } = cluster.process(name);
    // The directory is made; then a promise, a draft and the cluster's id are written.
    let steps = this.#random.integer(4);
    let events = this.#random.integer(eventsOfStep);
    const crash = (): void => {
      disk.observer = null;
      if (this.#random.chance(0.5)) return recovery.cutPower(name);
      cluster.kill(name, { kind: "process" });
      recovery.later(10, 2_000, () => cluster.start(name));
    };
    disk.observer = ({ name: file, operation, phase }) => {
      if (!file.startsWith(metaName)) return;
      // Each step syncs the file once.
      if (steps > 0) steps -= operation === "sync" && phase === "after" ? 1 : 0;
      else if (events-- === 0) crash();
    };
  }

  #killSoon(recovery: Recovery): void {
    if (this.#random.chance(killShare)) recovery.later(1, 1_500, () => this.#killNode(recovery));
  }
}
