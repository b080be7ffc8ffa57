/**
 * An operator who makes mistakes while the cluster is under fault injection. The operator loses disks, restores old
 * backups, and changes membership at the wrong moment. It also starts nodes twice, starts them with wrong addresses, or
 * starts them on another host. It reads the nodes' messages and follows their instructions.
 *
 * Invariants: no acknowledged write is lost, no misconfiguration harms a node permanently, and there is only one
 * cluster. The operator ensures that a majority of the members always keep their data directories.
 *
 * @module
 */
import { hasQuorum } from "../../../raft/core/configuration.ts";
import { type Configuration, nameOf } from "../../../raft/core/types.ts";
import type { MemberAction, MemberChange } from "../../../raft/members/shared/protocol.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { metaName } from "../../../raft/storage/file_names.ts";
import type { DirectoryImage, SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { believedConfigurations } from "./believed_configurations.ts";
import type { SwarmCluster } from "../world/cluster.ts";
import type { CounterName, Counters } from "../reports/counters.ts";
import type { Monitor } from "../checks/monitor.ts";
import { OperatorConsole } from "./operator_console.ts";
import { type NodeFlags, Outsiders } from "./outsiders.ts";
import type { Recovery } from "./recovery.ts";
import type { SwarmPlan } from "../plans/swarm_plan.ts";
import type { Violation } from "../checks/violation.ts";

/**
 * Duration of the bootstrap phase, in milliseconds. In this phase the nodes start for the first time, and the operator
 * may already make mistakes.
 */
const bootstrapMs = 3_000;

/** Probability that a random node is killed shortly after a disk loss, a membership command or a move. */
const killShare = 0.3;

/** Maximum number of disk events (starts and completions of operations) in one write of the `meta` file. */
const eventsOfStep = 10;

const emptyDirectory: DirectoryImage = new Map();

const counterOfAction: Readonly<Partial<Record<MemberAction, CounterName>>> = {
  add: "member added",
  addNonVoter: "non-voter added",
  remove: "member removed",
  move: "member moved",
};

/** The operator's dependencies. */
export interface OperatorContext {
  readonly simulation: Simulation;
  readonly plan: SwarmPlan;
  readonly cluster: SwarmCluster;
  readonly monitor: Monitor;
  readonly counters: Counters;
  readonly onViolation: (violation: Violation) => void;
}

export class ClumsyOperator {
  readonly #context: OperatorContext;
  readonly #random: SeededRandom;
  readonly #console: OperatorConsole;
  readonly #outsiders: Outsiders;
  /** Nodes whose directory was replaced with an older copy. */
  readonly #copied = new Set<string>();
  /** Nodes whose directories were emptied or replaced. The set is consulted only until the cluster is bootstrapped. */
  readonly #lostEarly = new Set<string>();

  constructor(context: OperatorContext) {
    const { simulation, plan, cluster, onViolation } = context;
    this.#context = context;
    this.#random = simulation.random.stream("operator");
    this.#console = new OperatorConsole(context);
    this.#outsiders = new Outsiders(simulation, plan, onViolation);
    cluster.onRefused = (name, error) => this.#handleRefusal(name, error);
  }

  /** Starts all nodes for the first time. In some runs, mistakes disturb the bootstrap. */
  async bootstrap(recovery: Recovery): Promise<void> {
    const { simulation, plan, cluster, counters } = this.#context;
    const { atBootstrap } = plan.faults.mistakes;
    if (atBootstrap === 0) return cluster.startAll();
    counters.add("bootstrap disturbed");
    for (const name of cluster.ids) recovery.later(0, bootstrapMs / 2, () => cluster.start(name));
    const mistakes = [this.#loseDisk, this.#startTwice, this.#useWrongAddress, this.#moveNode, this.#killNode];
    for (const name of cluster.ids) if (this.#random.chance(0.5)) this.#killAtMeta(name, recovery);
    for (let times = 0; times < atBootstrap; times++) {
      const mistake = this.#random.pick(mistakes);
      recovery.later(0, bootstrapMs, () => mistake.call(this, recovery));
    }
    await simulation.sleep(bootstrapMs);
  }

  /** The mistakes made while the cluster runs, with their rates per minute. */
  actions(recovery: Recovery): { readonly ratePerMinute: number; readonly run: () => void }[] {
    const { mistakes } = this.#context.plan.faults;
    const { lostDisks, oldCopies, doubles, wrongAddresses, strays, commands, moves } = mistakes;
    return [
      { ratePerMinute: lostDisks, run: () => this.#loseDisk(recovery) },
      { ratePerMinute: oldCopies, run: () => this.#restoreOldCopy(recovery) },
      { ratePerMinute: doubles, run: () => this.#startTwice() },
      { ratePerMinute: wrongAddresses, run: () => this.#useWrongAddress(recovery) },
      { ratePerMinute: strays, run: () => this.#forgetNewNode() },
      { ratePerMinute: commands, run: () => this.#command(recovery) },
      { ratePerMinute: moves, run: () => this.#moveNode(recovery) },
      // The operator reads a node's status and follows its advice about as often as it disturbs a node.
      {
        ratePerMinute: lostDisks + commands + moves,
        run: () => void this.followAdvice([this.#random.pick(this.#names)]),
      },
    ];
  }

  /** Corrects the mistakes: every node gets the right flags on its next start, and stray processes are stopped. */
  correctMistakes(): void {
    const { cluster, plan } = this.#context;
    for (const name of cluster.withWrongFlags) this.#correct(name);
    // A removed first node needs contacts, because all the members in its log may have left too.
    const lacksFirst = ({ voters }: Configuration): boolean => !voters.includes(cluster.memberOf("n1") ?? "");
    if (plan.grows && believedConfigurations(this.#context).some(lacksFirst)) this.#correct("n1");
    this.#outsiders.stopAll();
    this.#outsiders.checkNeighbour();
  }

  /** Reads the nodes' `waiting` status and runs the commands it suggests. Resolves to the replies. */
  async followAdvice(names: readonly string[] = this.#names): Promise<string[]> {
    const answers: string[] = [];
    const { cluster } = this.#context;
    for (const name of names) {
      const waiting = cluster.server(name)?.service.node.status().waiting ?? "";
      // The cluster has a leader, but this node gets no answer. Assume that all its peers have moved since it started,
      // and restart it with their current addresses.
      if (cluster.leader() !== undefined && waiting.includes("no answer from")) {
        cluster.kill(name, { kind: "process" });
        cluster.start(name);
        continue;
      }
      const [, action, who, address] = /run: balsa member (add|move) (\S+) (\S+)/.exec(waiting) ?? [];
      if ((action !== "add" && action !== "move") || who === undefined || address === undefined) {
        // Fail if the wording of the advice has changed. If the advice were skipped, the node would wait forever, and
        // the only symptom would be a "convergence" violation.
        if (/balsa member (?:add|move)/.test(waiting)) {
          throw new Error(`The operator cannot parse this advice: ${waiting}`);
        }
        continue;
      }
      const isNonVoter = action === "add" && cluster.joiners.includes(who);
      answers.push(await this.#ask({ action: isNonVoter ? "addNonVoter" : action, name: who, address }));
    }
    return answers;
  }

  get #names(): readonly string[] {
    return this.#context.cluster.ids;
  }

  async #ask(change: MemberChange): Promise<string> {
    const answer = await this.#console.ask(change);
    const name = counterOfAction[change.action];
    if (answer === "done" && name !== undefined) this.#context.counters.add(name);
    return `${change.action} ${change.name} ${change.address}: ${answer}`;
  }

  /** Whether the cluster keeps a quorum if this node's directory is lost, in addition to those lost earlier. */
  #canLoseDirectory(name: string): boolean {
    const { cluster } = this.#context;
    const configurations: readonly Configuration[] = believedConfigurations(this.#context);
    if (configurations.length === 0) {
      const lost = cluster.founders.filter((id) => id === name || this.#lostEarly.has(id));
      return 2 * lost.length < cluster.founders.length;
    }
    return configurations.every((one) =>
      hasQuorum(one, (member) => nameOf(member) !== name && cluster.memberOf(nameOf(member)) === member)
    );
  }

  /** Empties the directory of a dead node, if the cluster can tolerate the loss. */
  #empty(name: string): boolean {
    if (!this.#canLoseDirectory(name)) return false;
    this.#lostEarly.add(name);
    this.#copied.delete(name);
    this.#context.cluster.replaceDirectory(name, emptyDirectory);
    this.#context.counters.add("disk lost");
    return true;
  }

  #loseDisk(recovery: Recovery): void {
    const { cluster } = this.#context;
    const name = this.#random.pick(this.#names);
    if (!this.#canLoseDirectory(name)) return;
    cluster.kill(name, { kind: "process" });
    this.#empty(name);
    // Some operators start the replacement machine with --join, others with the usual flags.
    if (this.#random.chance(0.3)) cluster.overrideFlags(name, { join: this.#othersOf(name) });
    recovery.later(10, 4_000, () => cluster.start(name));
    this.#killSoon(recovery);
  }

  #othersOf(name: string): string[] {
    const { cluster } = this.#context;
    return cluster.ids.filter((id) => id !== name).map((id) => cluster.addressOf(id));
  }

  /** Restores an old copy of the directory, in the mistaken belief that this is how to repair a node. */
  #restoreOldCopy(recovery: Recovery): void {
    const { cluster } = this.#context;
    const name = this.#random.pick(this.#names);
    const copy = cluster.backUp(name);
    recovery.later(500, 20_000, () => {
      if (!this.#canLoseDirectory(name)) return;
      cluster.kill(name, { kind: "process" });
      this.#lostEarly.add(name);
      this.#copied.add(name);
      cluster.replaceDirectory(name, copy);
      recovery.later(10, 2_000, () => cluster.start(name));
    });
  }

  /**
   * Handles a node that refused to start. If an old copy of its directory is the cause, follows the advice in the error
   * message.
   */
  #handleRefusal(name: string, error: unknown): boolean {
    const { cluster, counters } = this.#context;
    if (!this.#copied.has(name) || !(error instanceof StorageError) || error.code !== "copied") return false;
    if (!error.message.includes(`Start ${name} with an empty directory`)) return false;
    counters.add("old directory copy restored");
    this.#copied.delete(name);
    cluster.kill(name, { kind: "process" });
    cluster.replaceDirectory(name, emptyDirectory);
    cluster.start(name);
    return true;
  }

  /** Starts a second process under a node's name, with an empty directory or a copy of that node's directory. */
  #startTwice(): void {
    const { cluster, counters } = this.#context;
    const name = this.#random.pick(this.#names);
    counters.add("second process under one name");
    const { peers, founders } = cluster;
    // If the second process were the only entry in its --peers, it would legitimately bootstrap a separate cluster.
    const isJoining = founders.length === 1 || !founders.includes(name) || this.#random.chance(0.3);
    const flagsAt = (address: string): NodeFlags =>
      isJoining ? { join: cluster.addresses.slice() } : { peers: { ...peers, [name]: address } };
    const hasCopy = cluster.memberOf(name) !== null && this.#random.chance(0.4);
    this.#outsiders.start(name, flagsAt, hasCopy ? cluster.backUp(name) : null);
  }

  /** Makes one address in `--peers` wrong: it points to another node, another cluster, the node itself, or nothing. */
  #useWrongAddress(recovery: Recovery): void {
    const { cluster, counters } = this.#context;
    const { peers, founders } = cluster;
    const [name, mistaken] = [this.#random.pick(founders), this.#random.pick(founders)];
    const wrong = this.#random.pick([
      () => this.#outsiders.neighbour(mistaken),
      () => this.#outsiders.neighbour(mistaken),
      () => this.#random.pick(cluster.addresses),
      () => this.#outsiders.newAddress(),
    ])();
    if (wrong === peers[mistaken]) return;
    counters.add("wrong address in --peers");
    cluster.overrideFlags(name, { peers: { ...peers, [mistaken]: wrong } });
    cluster.kill(name, { kind: "process" });
    recovery.later(10, 500, () => cluster.start(name));
    recovery.later(1_000, 10_000, () => {
      this.#correct(name);
      cluster.start(name);
    });
  }

  #correct(name: string): void {
    const { cluster } = this.#context;
    cluster.overrideFlags(name, null);
    cluster.kill(name, { kind: "process" });
  }

  #forgetNewNode(): void {
    const { cluster, counters } = this.#context;
    counters.add("new node forgotten");
    this.#outsiders.start(`x${this.#random.integer(9)}`, () => ({ join: [this.#random.pick(cluster.addresses)] }));
  }

  /** Runs a membership command, which may or may not make sense. */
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
   * Moves a node to another address, with or without its directory. The other nodes' flags then still name the former
   * address. They find the node anyway if the cluster's configuration recorded the former address, because they then
   * recognize it as outdated. If the configuration has not recorded that address yet, the move is skipped.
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

  /** Kills a node while it persists a bootstrap step, or right afterwards. */
  #killAtMeta(name: string, recovery: Recovery): void {
    const { cluster } = this.#context;
    const { disk } = cluster.process(name);
    // The bootstrap writes the `meta` file in four steps: when the directory is created, and then to store a promise
    // (as in Paxos), the proposed initial configuration, and the cluster's id.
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
