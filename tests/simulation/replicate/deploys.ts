/**
 * The scenario "deploys": a `replicate()` program with timers, effects and idempotency keys, under rolling deploys,
 * rollbacks, migrations that throw, kills, pauses and partitions. An *edition* is one revision of the program's code
 * (see `deploys_program.ts`). At the end comes a job that hangs, blocks or crashes its node (see `deploys_jobs.ts`).
 * With every fourth seed, the nodes begin with directories of an old cluster version, and must migrate them.
 *
 * The scenario checks these properties:
 *
 * - Each step of a migration takes effect once and in order, and only after a majority has run its version. Each command
 *   sees a state that has the format and the fields of its own edition, and so does a read once all nodes run it.
 * - A scheduled command takes effect once and not early, unless it was replaced or cancelled, or throws.
 * - An effect succeeds at least once, and never starts before the command that scheduled it is committed, nor if it was
 *   cancelled before its time. Its attempts have the same id and consecutive numbers. Each recurring run has its own id.
 * - Within the retention time, an idempotency key has one result and one execution. Then the key is removed. The keys
 *   stay within their memory limit.
 * - Calls succeed as long as a majority runs an edition that can work with the current state, also beside a bad job.
 *
 * @module
 */
import { connect, type Connected, type ConnectOptions } from "../../../raft/replicate/connect.ts";
import { CallError } from "../../../raft/rsm/service/client/contracts/call_error.ts";
import { CommandError } from "../../../raft/replicate/program/calls.ts";
import type { EffectContext } from "../../../raft/replicate/program/program.ts";
import { replicate } from "../../../raft/replicate/replicate.ts";
import { ReplicatedMap } from "../../../raft/replicate/state/replicated_map.ts";
import { StateError } from "../../../raft/replicate/state/copy.ts";
import type { ServiceOptions } from "../../../raft/rsm/service/server/serving_node.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { type ServerKind, SimulatedCluster } from "../../support/simulated_cluster.ts";
import { shrinkThresholds } from "../../support/thresholds.ts";
import { Counters } from "../reports/counters.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { type EndCheckName, Violation } from "../checks/violation.ts";
import { Attempts, BadJobs } from "./deploys_jobs.ts";
import {
  type App,
  batchesPerStep,
  formOf,
  lastEdition,
  type Misdeed,
  misdeeds,
  type Order,
  programOf,
  retentionMs,
  type State,
  versionOf,
} from "./deploys_program.ts";
import { restoreOldDisks } from "../../releases/old_disks/restore.ts";

type NodeSettings = ServiceOptions & { readonly program: ReturnType<typeof programOf> };

/** Timeout of the calls that must succeed, in milliseconds. */
const patientMs = 30_000;

/** Events that no injected fault can explain. */
const forbiddenEvents = ["stateDiffers", "callRanTwice", "requestFailed"];

class DeploysScenario implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  answered = 0;
  readonly #random: SeededRandom;
  readonly #cluster: SimulatedCluster<App, NodeSettings, Connected<App>, ConnectOptions>;
  /** The edition that is being deployed. */
  #edition = 0;
  /** Whether the nodes begin with old directories. */
  readonly #isUpgrade: boolean;
  #isCalm = false;
  #serial = 0;
  /** The first answer to each request: a position, or the message of its error. */
  readonly #answers = new Map<string, number | string>();
  /** The id of each mail that has started, by position, and the positions of those that have succeeded. */
  readonly #mailIds = new Map<number, string>();
  readonly #mailed = new Set<number>();
  /** The positions of the charges that have started. */
  readonly #charged = new Set<number>();
  readonly #attempts = new Attempts();
  #badJobs: BadJobs | null = null;
  /** The highest version of the program that each node has run. */
  readonly #highest = new Map<string, number>();
  readonly #maxKeyBytes: number | undefined;

  constructor(seed: number, { record = false }: RunOptions) {
    this.#isUpgrade = seed % 4 === 0;
    const network = { latency: { minMs: 1, maxMs: 6 } };
    this.simulation = new Simulation({ seed: `deploys ${seed}`, record, network });
    const random = this.#random = this.simulation.random.stream("scenario");
    this.#maxKeyBytes = random.chance(0.4) ? 1_000 : undefined;
    const kind: ServerKind<App, NodeSettings, Connected<App>, ConnectOptions> = {
      // In the options of a simulated server, `version` selects the Balsa release. The program's own `version` is
      // therefore passed inside `program`.
      start: ({ program, ...options }) =>
        replicate({ ...options, version: undefined, ...program } as never) as Promise<App>,
      connect: (addresses, options) => connect<App>(addresses, options),
    };
    this.#cluster = new SimulatedCluster(this.simulation, kind, {
      size: random.pick([1, 3, 3, 3, 3]),
      maxRaftState: random.pick([3_000, 20_000, 1e9]),
      onStopped: (error) => error !== null && this.#fail("node-failure", `a node has stopped: ${error.message}`),
      onEvent: ({ event, message, node }) => {
        if (event === "stateUpgrading" && !this.#isCalm && random.chance(0.3)) this.#spawn(this.#interrupt(node));
        if (forbiddenEvents.includes(event)) this.#fail("divergence", `${event}: ${message}`);
        if (event === "programBlocked") this.counters.add("leader with a program that cannot serve");
      },
    });
  }

  get names(): readonly string[] {
    return this.#cluster.ids;
  }

  async live(): Promise<void> {
    const [cluster, random] = [this.#cluster, this.#random];
    const isUpgrade = this.#isUpgrade;
    // Edition 0 has deleted a field in them, at a cluster version that does not record that.
    if (isUpgrade) await restoreOldDisks(this.simulation, `deploys, version 6, size ${cluster.ids.length}`);
    // The nodes that bootstrap a new cluster may run different editions.
    const start = (id: string): Promise<void> => this.#start(id, isUpgrade ? 0 : random.pick([0, 0, 1, 2]));
    await Promise.all(cluster.ids.map(start));
    await using client = cluster.client();
    const working = this.#work(client);
    if (isUpgrade) await this.#migrate(client);
    else this.#spawn(client.call.drop(undefined, { timeoutMs: patientMs }));
    // A deploy to all nodes at once needs a migration that the rolling deploys have left for it.
    const isAtOnce = random.chance(0.5);
    for (; this.#edition < (isAtOnce ? lastEdition - 1 : lastEdition); this.#edition += random.pick([1, 1, 2])) {
      for (const id of cluster.ids) {
        await this.simulation.sleep(random.between(0, 300));
        if (random.chance(0.3)) await this.#fault();
        if (random.chance(0.7)) {
          await this.#deploy(id, this.#edition, random.chance(0.25) ? random.integer(batchesPerStep) : null);
        }
      }
    }
    if (isAtOnce) await this.#deployAtOnce();
    if (isAtOnce && cluster.ids.length > 1) await this.#deployCanary();
    // Until a call has been answered, the cluster may have no state, and therefore nothing to migrate.
    if (this.answered > 0 && random.chance(0.3)) await this.#deployBrokenMigration();
    // The newest edition is on a majority, and the third node may be outdated.
    for (const id of cluster.ids) await this.#deploy(id, id === "n3" ? random.integer(lastEdition + 1) : lastEdition);
    // Pause the deploys, so that one leader stays long enough to retry effects and to remove idempotency keys.
    await this.simulation.sleep(3_000);
    await this.#placeOrder(client, "last");
    for (const id of cluster.ids.slice(2)) await this.#deploy(id, lastEdition);
    const misdeed = random.pick(misdeeds);
    await this.#misbehave(client, misdeed);
    this.#isCalm = true;
    await working;
    await this.#drain();
    this.#attempts.check();
    this.#check(await client.read((state) => state, { timeoutMs: patientMs }) as State, misdeed);
  }

  /** Edition 0 stays until it has run a command, because a program with a `version` would fill in the deleted field. */
  async #migrate(client: Connected<App>): Promise<void> {
    const placing = this.#placeOrder(client, "first");
    await this.simulation.sleep(this.#random.between(0, 1_000));
    await Promise.all([placing, this.#fault()]);
    this.counters.add("old cluster migrated");
  }

  async #placeOrder(client: Connected<App>, name: string): Promise<void> {
    const order = { name, delayMs: 0, key: null, ending: "return" } as const;
    await client.call.order(order, { timeoutMs: patientMs }).catch((error) => this.#fail("liveness", String(error)));
  }

  #fail(check: EndCheckName, message: string): void {
    this.simulation.scheduler.fail(new Violation(check, message));
  }

  /** Runs a call in the background. It may time out, and it never settles if its node is killed. */
  #spawn(call: Promise<unknown>): void {
    call.catch((error) => error instanceof CallError || this.simulation.scheduler.fail(error));
  }

  async #start(
    id: string,
    edition: number,
    { brokenBatch = null as number | null } = {},
  ): Promise<void> {
    const version = versionOf(edition);
    this.#highest.set(id, Math.max(version, this.#highest.get(id) ?? 0));
    const effect =
      <Argument>(body: (argument: Argument, context: EffectContext, app: App) => unknown) =>
      async (argument: Argument, context: EffectContext): Promise<unknown> => {
        const app = await started;
        this.#attempts.add(context, app.status().term, (violation) => this.simulation.scheduler.fail(violation));
        return await body(argument, context, app);
      };
    const program = programOf(edition, {
      unique: () => `error ${++this.#serial}`,
      effects: {
        mail: effect(([position, name]: [number, string], context, app) =>
          this.#mail(app, edition, position, name, context)
        ),
        charge: effect((position: number) => this.#charged.add(position)),
        report: effect(() => this.#send()),
        badEffect: effect((misdeed: Misdeed) => this.#badJobs?.misbehave(misdeed, id)),
      },
      onBadTimer: (misdeed) => void this.#badJobs?.misbehave(misdeed, id),
      onMigrate: () => {
        // A follower only tries the migration on a copy.
        if (this.#cluster.servers.get(id)?.status().role !== "leader") return;
        const count = [...this.#highest.values()].filter((highest) => highest >= version).length;
        if (count < this.names.length / 2) this.#fail("members", `only ${id} has run version ${version}, and migrates`);
      },
      brokenBatch,
      newMap: () => new ReplicatedMap(),
      maxKeyBytes: this.#maxKeyBytes,
    });
    const started: Promise<App> = this.#cluster.start(id, { program });
    await started;
  }

  async #mail(app: App, edition: number, position: number, name: string, { id, signal }: EffectContext): Promise<void> {
    const isReused = [...this.#mailIds].some(([other, known]) => (other === position) !== (known === id));
    if (isReused) this.#fail("acknowledged-writes", `mail ${position} has a second id, or the id of another mail`);
    if (this.#mailIds.has(position)) this.counters.add("effect repeated");
    this.#mailIds.set(position, id);
    // A stale read shows what the node has applied at this moment. Waiting for further entries could hide a mail that
    // started too early.
    const [found, form] = await app.read((state) => [state.orders.get(position)?.name, formOf(state)], {
      consistency: "stale",
    }).catch((error) => {
      const isTooNew = error instanceof StateError && !signal.aborted;
      if (isTooNew) this.#fail("acknowledged-writes", `edition ${edition} has started a mail on a newer form`);
      throw error;
    });
    if (found !== name) this.#fail("acknowledged-writes", `mail ${position} has started before its commit`);
    if (form !== versionOf(edition) && !signal.aborted) {
      this.#fail("acknowledged-writes", `edition ${edition} has started a mail on form ${form}`);
    }
    await this.#send();
    this.#mailed.add(position);
  }

  /** Calls an unreliable service, and ignores the effect's signal. */
  async #send(): Promise<void> {
    await this.simulation.sleep(this.#isCalm ? 1 : this.#random.pick([1, 1, 1, 30, 200, 1_800]));
    if (!this.#isCalm && this.#random.chance(0.25)) throw new Error("no route");
  }

  async #deploy(id: string, edition: number, brokenBatch: number | null = null): Promise<void> {
    if (this.#random.chance(0.5)) {
      this.#attempts.allowRepeats(this.#cluster.servers.get(id)?.status());
      await this.#cluster.stop(id);
    } else this.#cluster.kill(id, this.#random.pick(["power", "process"] as const));
    await this.#start(id, edition, { brokenBatch });
  }

  /** Stops all nodes, and starts them with the newest edition. Their first reads must wait for the migration. */
  async #deployAtOnce(): Promise<void> {
    for (const [id, app] of this.#cluster.servers) {
      this.#attempts.allowRepeats(app.status());
      await this.#cluster.stop(id);
    }
    await Promise.all(this.names.map((id) => this.#start(id, lastEdition)));
    // With a slow disk, a follower applies the migration well after the leader has answered.
    const { disk } = this.simulation.process(this.#random.pick(this.names));
    const { profile } = disk;
    if (this.names.length > 1) disk.profile = { ...profile, sync: { ...profile.sync, minMs: 600, maxMs: 900 } };
    const apps = [...this.#cluster.servers.values()];
    for (const form of await Promise.all(apps.map((app) => app.read(formOf, { timeoutMs: patientMs })))) {
      if (form !== versionOf(lastEdition)) this.#fail("linearizability", `the newest edition has read form ${form}`);
    }
    disk.profile = profile;
  }

  /** Deploys a new version to one node, and restarts the leader so that this node gets elected. It must not migrate. */
  async #deployCanary(): Promise<void> {
    await this.#deploy("n1", lastEdition + 1);
    for (let restarts = 0; restarts < 3; restarts++) {
      await this.simulation.sleep(500);
      const leader = this.#cluster.leader() ?? "n1";
      if (leader !== "n1") await this.#deploy(leader, lastEdition);
    }
  }

  /** Deploys a broken migration to all nodes, so that whichever node leads must run it. */
  async #deployBrokenMigration(): Promise<void> {
    for (const id of this.#cluster.ids) await this.#deploy(id, lastEdition + 1, 0);
    await this.simulation.sleep(1_500);
  }

  /** Pauses or cuts off the leader for a while, or rolls it back to any earlier edition. */
  async #fault(): Promise<void> {
    const [{ simulation }, random] = [this, this.#random];
    const id = this.#cluster.leader() ?? "n1";
    if (random.chance(0.4)) return await this.#deploy(id, random.integer(this.#edition + 1));
    if (random.chance(0.5)) return await this.#pause(id, random.between(500, 2_000));
    simulation.network.partition([[id], this.names.filter((other) => other !== id)]);
    await simulation.sleep(random.between(0, 900));
    simulation.network.heal();
  }

  /** As on a suspended machine, the node's timers fire before its messages arrive. */
  async #pause(id: string, durationMs: number): Promise<void> {
    const { simulation } = this;
    simulation.process(id).pause();
    simulation.network.disconnect(id, "hold");
    await simulation.sleep(durationMs);
    simulation.process(id).resume();
    simulation.clock.after(20, () => simulation.network.reconnect(id));
  }

  /** Runs a bad job. Resolves when it is gone, and all nodes are running again. */
  async #misbehave(client: Connected<App>, misdeed: Misdeed): Promise<void> {
    const { simulation } = this;
    const recoveries: Promise<void>[] = [];
    this.#badJobs = new BadJobs({
      simulation,
      client,
      crash: (id) => {
        this.counters.add("job crashed its node");
        this.#cluster.kill(id);
        recoveries.push(simulation.sleep(this.#random.between(50, 500)).then(() => this.#start(id, lastEdition)));
      },
      pause: (id, durationMs) => recoveries[recoveries.length] = this.#pause(id, durationMs),
    });
    await this.#badJobs.run(misdeed);
    for (const recovery of recoveries) await recovery;
  }

  /** Cuts off a leader while its migration is in flight. */
  async #interrupt(id: string): Promise<void> {
    const { simulation } = this;
    await simulation.sleep(this.#random.between(0, 8));
    simulation.network.partition([[id], this.names.filter((other) => other !== id)]);
    await simulation.sleep(700);
    simulation.network.heal();
  }

  /** Places orders. Some have an idempotency key, and are repeated from other processes. */
  async #work(client: Pick<App, "call">): Promise<void> {
    const [{ simulation }, random] = [this, this.#random];
    const anyCaller = (): Pick<App, "call"> => random.pick([client, ...this.#cluster.servers.values()]);
    for (; !this.#isCalm; await simulation.sleep(random.between(0, 250))) {
      const order: Order = {
        name: `order ${++this.#serial}`,
        delayMs: random.pick([0, 20, 300, 1_500]),
        key: random.pick([null, null, "a", "b"]),
        ending: random.pick(["return", "return", "return", "throw", "cancel", "fail later"] as const),
      };
      const untilMs = simulation.nowMs + retentionMs;
      const isKeyed = random.chance(0.5);
      for (const delayMs of isKeyed ? [0, random.pick([0, 5]), random.between(0, 1_900)] : [0]) {
        this.#spawn(simulation.sleep(delayMs).then(() => this.#order(anyCaller(), order, isKeyed, untilMs)));
      }
      if (order.key === null) continue;
      // A second order with the same timer key replaces the first order's timer at about the time when that timer is
      // due.
      const rival = { ...order, name: `${order.name} again`, delayMs: 300 };
      const rivalMs = order.delayMs + random.between(-10, 10);
      this.#spawn(simulation.sleep(Math.max(0, rivalMs)).then(() => this.#order(anyCaller(), rival, false, 0)));
    }
    await simulation.sleep(2_000);
  }

  async #order({ call }: Pick<App, "call">, order: Order, isKeyed: boolean, untilMs: number): Promise<void> {
    const { name } = order;
    const answer = await call.order(order, { timeoutMs: 2_000, idempotencyKey: isKeyed ? name : null }).catch(
      (error) => {
        if (error instanceof CommandError) return error.message;
        if (error instanceof StateError && isKeyed && this.#maxKeyBytes !== undefined) return null;
        throw error;
      },
    );
    this.#checkKeys();
    if (answer === null) return;
    this.answered++;
    const first = this.#answers.get(name) ?? answer;
    this.#answers.set(name, first);
    if (first !== answer && this.simulation.nowMs < untilMs) {
      this.#fail("acknowledged-writes", `${name} has the results ${first} and ${answer}`);
    }
  }

  /** A key takes more than 200 bytes, and the last one may exceed the limit. */
  #checkKeys(): void {
    if (this.#maxKeyBytes === undefined) return;
    const keys = Number(this.#cluster.servers.get("n1")?.status().figures.idempotencyKeys ?? 0);
    if (keys > this.#maxKeyBytes / 200 + 1) {
      this.#fail("limits", `${keys} keys are stored in ${this.#maxKeyBytes} bytes`);
    }
  }

  /** Waits until the recurring timer has fired again, and only recurring work and the timers that threw are left. */
  async #drain(): Promise<void> {
    const cluster = this.#cluster;
    const app = cluster.server("n1");
    const lastTick = (): Promise<unknown> => app.read(({ ticks }) => ticks.at(-1), { timeoutMs: patientMs });
    const before = await lastTick();
    for (const endMs = this.simulation.nowMs + 4 * patientMs;; await this.simulation.sleep(500)) {
      const hasTicked = await lastTick() !== before;
      const { commands: _commands, ...figures } = app.status().figures;
      const { timers, effects, retrying, idempotencyKeys, stateVersion } = figures;
      const isIdle = timers === 1 && effects === 1 && (retrying ?? idempotencyKeys) === undefined;
      if (hasTicked && isIdle && stateVersion === versionOf(lastEdition)) break;
      if (this.simulation.nowMs > endMs) throw new Violation("liveness", `no progress with ${JSON.stringify(figures)}`);
    }
    for await (const { name, error } of app.jobs.list({ state: "failed", timeoutMs: patientMs })) {
      if (error !== "the timer fails") throw new Violation("liveness", `the harmless ${name} has failed: ${error}`);
    }
  }

  #check({ orders, migrations, problems, badTimers }: State, misdeed: Misdeed): void {
    const wrong = [...problems];
    if (badTimers !== Number(misdeed === "timer crashes")) wrong.push(`the bad timer took effect ${badTimers} times`);
    if (migrations.some(([from, to], at) => to !== from + 1 || from !== (migrations[at - 1]?.[1] ?? from))) {
      wrong.push(`the migrations were ${JSON.stringify(migrations)}`);
    }
    const lastMs = new Map<string, number>();
    for (const [position, { name, atMs, expected, fired, isChargeCancelled }] of orders) {
      if (isChargeCancelled && this.#charged.has(position)) wrong.push(`the cancelled charge ${position} has started`);
      if (fired !== expected) wrong.push(`timer ${position} took effect ${fired} times instead of ${expected}`);
      if (!this.#mailed.has(position)) wrong.push(`mail ${position} has never succeeded`);
      if (atMs - (lastMs.get(name) ?? 0) < retentionMs) wrong.push(`${name} took effect twice`);
      lastMs.set(name, atMs);
    }
    for (const [name, answer] of this.#answers) {
      if (typeof answer === "number" ? orders.get(answer)?.name !== name : lastMs.has(name)) {
        wrong.push(`${name} has the result ${answer}, which the state contradicts`);
      }
    }
    if (wrong.length > 0) throw new Violation("acknowledged-writes", wrong.slice(0, 3).join("; "));
    this.counters.add("state migrated", migrations.length);
  }
}

/** Runs the scenario of a seed. Failures of the system under test are returned, never thrown. */
export async function runDeploys(seed: number, options: RunOptions = {}): Promise<SeedReport> {
  const scenario = new DeploysScenario(seed, options);
  const random = scenario.simulation.random.stream("thresholds");
  using _tiny = shrinkThresholds(random, random.pick([0, 0, 0.3, 0.7]));
  return await runScenario(seed, options, scenario);
}
