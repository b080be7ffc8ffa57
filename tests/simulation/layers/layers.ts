/**
 * A program on `RaftServer` or `ReplicatedStateMachine`, under faults and changes of members. Its machine may wait and
 * keep its state in a file, and it is called on every node, at times beyond its capacity.
 *
 * `history.ts` checks each command, result and read as it happens. After healing, every member must serve, every call
 * must end, and all states must be equal.
 *
 * @module
 */
import { MembersClient, MembersError } from "../../../raft/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { shrinkThresholds } from "../../support/thresholds.ts";
import { Counters } from "../reports/counters.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { Violation } from "../checks/violation.ts";
import { Callers } from "./callers.ts";
import { LayersCluster } from "./cluster.ts";
import { LayersFaults } from "./faults.ts";
import { History } from "./history.ts";
import type { LayersContext } from "./machine.ts";
import { drawLayersPlan, type LayersPlan } from "./plan.ts";
import { checkSlowFollowers } from "./slow_followers.ts";
import type { FileContents } from "./state_file.ts";

/** The time limit of each step after healing, in milliseconds. A slow machine may have to replay the whole run. */
const recoveryMs = 60_000;

class Layers implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly plan: LayersPlan;
  readonly #context: LayersContext;
  readonly #cluster: LayersCluster;
  readonly #callers: Callers;
  readonly #members: MembersClient;

  constructor(seed: number, { record = false }: RunOptions) {
    const simulation = new Simulation({ seed: `layers ${seed}`, record });
    const plan = drawLayersPlan(seed, simulation.random.stream("plan"));
    const random = simulation.random.stream("run");
    this.simulation = simulation;
    this.plan = plan;
    this.#context = { simulation, plan, random, counters: this.counters, history: this.#newHistory() };
    this.#cluster = new LayersCluster(this.#context, ["n1", "n2", "n3"], ["n4"]);
    this.#callers = new Callers(this.#context, this.#cluster);
    const operator = simulation.process("operator").start();
    this.#members = new MembersClient(this.#cluster.addresses, { ...operator, timeoutMs: 1_500 });
    simulation.trace.line(0, `plan: ${JSON.stringify(plan)}`);
  }

  get names(): readonly string[] {
    return this.#cluster.ids;
  }

  get answered(): number {
    return this.#callers.answered;
  }

  async live(): Promise<void> {
    const cluster = this.#cluster;
    const callers = this.#callers;
    const foreignFile = await this.#runFormerCluster();
    const abandonedFiles = this.plan.isDurable ? await this.#runAndRollBack() : new Map();
    await this.#start(cluster, callers);
    const load = new AbortController();
    void callers.run(load.signal);
    const faults = new LayersFaults({ ...this.#context, cluster, callers, foreignFile, abandonedFiles });
    await Promise.all([faults.run(), this.#operate()]);
    for (const id of cluster.ids) await this.#checkServes(id);
    load.abort();
    await this.#checkAgreement();
    if (this.plan.hasSlowFollowers) {
      await checkSlowFollowers(this.#context, cluster, callers);
      await this.#checkAgreement();
    }
    for (const program of [...cluster.programs.values()]) await program.close();
  }

  #newHistory(): History {
    return new History((violation) => this.simulation.scheduler.fail(violation));
  }

  async #start(cluster: LayersCluster, callers: Callers): Promise<void> {
    for (const id of cluster.ids) cluster.start(id);
    for (const id of cluster.initialIds) await this.#until(`${id} starts`, () => callers.read(id));
  }

  /** Bootstraps the cluster, runs a command two terms later, and rolls the directories back. Returns the state files. */
  async #runAndRollBack(): Promise<Map<string, FileContents>> {
    const context = { ...this.#context, history: this.#newHistory(), counters: new Counters() };
    const cluster = new LayersCluster(context, this.#cluster.initialIds, []);
    const callers = new Callers(context, cluster);
    await this.#start(cluster, callers);
    const rollBack = cluster.backUp();
    await this.#start(cluster, callers);
    cluster.killAll();
    await this.#start(cluster, callers);
    await this.#until("a command succeeds", () => callers.write(cluster.leader() ?? "n1"));
    for (const id of cluster.ids) await this.#until(`${id} has the command`, () => callers.read(id));
    cluster.killAll();
    rollBack();
    return new Map(cluster.ids.map((id) => [id, cluster.file(id).lastCommit]));
  }

  /** Returns the state file of another cluster, whose position has a name, an index and a term that will recur. */
  async #runFormerCluster(): Promise<FileContents> {
    const context = { ...this.#context, history: this.#newHistory() };
    const cluster = new LayersCluster(context, ["n1"], []);
    const callers = new Callers(context, cluster);
    cluster.start("n1");
    await this.#until("the former cluster serves", () => callers.write("n1"));
    await cluster.awake("n1")?.close();
    cluster.killAll();
    cluster.empty("n1");
    return cluster.file("n1").lastCommit;
  }

  /** Adds, promotes and removes members while the faults last. */
  async #operate(): Promise<void> {
    const { simulation, plan, random } = this.#context;
    const endMs = simulation.nowMs + plan.chaosMs;
    // A lost disk and a removal together could destroy the majority.
    const names = plan.losesDisk ? ["n4"] : this.names;
    for (let name = "n4"; simulation.nowMs < endMs; name = random.pick(names)) {
      await this.#changeMember(name).catch(ignoreRefusal);
      await simulation.sleep(Math.min(random.between(0, 8_000), Math.max(0, endMs - simulation.nowMs) + 1));
    }
  }

  async #changeMember(name: string): Promise<void> {
    const { random } = this.#context;
    const { members } = await this.#members.list();
    const member = members.find((one) => one.name === name);
    if (member === undefined) await this.#members.add(name, this.#cluster.address(name), { voter: random.chance(0.5) });
    else if (member.isNonVoter && random.chance(0.5)) await this.#members.promote(name);
    else if (members.length >= 3) await this.#members.remove(name);
  }

  async #checkServes(id: string): Promise<void> {
    const cluster = this.#cluster;
    const callers = this.#callers;
    await this.#until(`${id} is a member and serves a read`, async () => {
      await this.#members.add(id, cluster.address(id)).catch(ignoreRefusal);
      return await callers.read(id);
    });
    const writer = (): string => this.plan.forward ? id : cluster.leader() ?? id;
    await this.#until(`a command of ${id} succeeds`, () => callers.write(writer()));
  }

  async #checkAgreement(): Promise<void> {
    const { history } = this.#context;
    const { programs } = this.#cluster;
    const all = () => [...programs.values()];
    await this.#until("all calls have ended", () => !all().some((program) => this.#callers.isWaiting(program)));
    await this.#until(
      "all nodes have all commands",
      () => all().every(({ machine }) => machine.state.count === history.count),
    );
    for (const [id, { machine }] of programs) history.checkState(`at the end, ${id}`, machine.state);
  }

  async #until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    const { simulation } = this;
    const timer = simulation.clock.after(recoveryMs, () => {
      simulation.scheduler.fail(new Violation("liveness", `not within ${recoveryMs / 1000} s: ${what}`));
    });
    while (!await condition()) await simulation.sleep(200);
    timer.cancel();
  }
}

function ignoreRefusal(error: unknown): void {
  if (!(error instanceof MembersError)) throw error;
}

/** Runs the scenario of the lower layers for a seed. Failures of the system under test are reported, not thrown. */
export async function runLayers(seed: number, options: RunOptions = {}): Promise<SeedReport> {
  const scenario = new Layers(seed, options);
  using _tiny = shrinkThresholds(scenario.simulation.random.stream("thresholds"), scenario.plan.tinyShare);
  return await runScenario(seed, options, scenario);
}
