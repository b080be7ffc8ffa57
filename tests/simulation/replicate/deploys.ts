/**
 * The scenario "deploys": a `replicate()` program with timers, effects and idempotency keys, under rolling deploys,
 * rollbacks, migrations that throw, kills and partitions. An *edition* is one revision of the program's code (see
 * `deploys_program.ts`). The program's only effect is a simulated mail, one for each order.
 *
 * The scenario checks these properties:
 *
 * - Each migration takes effect once. Each command sees a state that has the format and the fields of its own edition.
 * - A scheduled command takes effect once and not early, unless it was replaced or cancelled, or throws.
 * - An effect succeeds at least once, and never starts before the command that scheduled it is committed. All attempts
 *   of an effect have the same id, and a node never runs two of them at the same time.
 * - Within the retention time, an idempotency key has one result and one execution. Then the key is removed.
 * - Calls succeed as long as one member runs an edition that can work with the current state.
 *
 * @module
 */
import { currentVersion } from "../../../raft/core/version.ts";
import { connect, type Connected, type ConnectOptions } from "../../../raft/replicate/connect.ts";
import {
  CallError,
  CommandError,
  type EffectContext,
  replicate,
  type Replicated,
} from "../../../raft/replicate/replicate.ts";
import type { ServiceOptions } from "../../../raft/service/server/server.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { type ServerKind, SimulatedCluster } from "../../support/simulated_cluster.ts";
import { shrinkThresholds } from "../../support/thresholds.ts";
import { Counters } from "../counters.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../seed_report.ts";
import { type EndCheckName, Violation } from "../violation.ts";
import {
  type Commands,
  lastEdition,
  type Order,
  programOf,
  retentionMs,
  type State,
  versionOf,
} from "./deploys_program.ts";

type App = Replicated<State, Commands>;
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
  #isUpgrade = false;
  #isCalm = false;
  #serial = 0;
  /** The first answer to each request: a position, or the message of its error. */
  readonly #answers = new Map<string, number | string>();
  /** The id of each mail that has started, by position, and the positions of those that have succeeded. */
  readonly #mailIds = new Map<number, string>();
  readonly #mailed = new Set<number>();

  constructor(seed: number, { record = false }: RunOptions) {
    const network = { latency: { minMs: 1, maxMs: 6 } };
    this.simulation = new Simulation({ seed: `deploys ${seed}`, record, network });
    const random = this.#random = this.simulation.random.stream("scenario");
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
    const isUpgrade = this.#isUpgrade = random.chance(0.25);
    // The nodes that bootstrap a new cluster may run different editions.
    const start = (id: string): Promise<void> =>
      isUpgrade ? this.#start(id, 0, { release: 6 }) : this.#start(id, random.pick([0, 0, 1, 2]));
    await Promise.all(cluster.ids.map(start));
    await using client = cluster.client();
    const working = this.#work(client);
    if (!isUpgrade) this.#spawn(client.call.drop(undefined, { timeoutMs: patientMs }));
    for (; this.#edition < lastEdition; this.#edition += random.pick([1, 1, 2])) {
      for (const id of cluster.ids) {
        await this.simulation.sleep(random.between(0, 300));
        if (random.chance(0.3)) await this.#fault();
        if (random.chance(0.7)) await this.#deploy(id, this.#edition, random.chance(0.15));
      }
    }
    // Until a call has been answered, the cluster may have no state, and therefore nothing to migrate.
    if (this.answered > 0 && random.chance(0.3)) await this.#deployBrokenMigration();
    // The newest edition is on one node at least, and the others may be outdated.
    for (const id of cluster.ids) {
      await this.#deploy(id, id === "n1" ? lastEdition : random.integer(lastEdition + 1), false);
    }
    // Pause the deploys, so that one leader stays long enough to retry effects and to remove idempotency keys.
    await this.simulation.sleep(3_000);
    this.#isCalm = true;
    await working;
    const last = { name: "last", delayMs: 0, key: null, ending: "return" } as const;
    await client.call.order(last, { timeoutMs: patientMs }).catch((error) => this.#fail("liveness", String(error)));
    await this.#drain();
    this.#check(await client.read((state) => state, { timeoutMs: patientMs }) as State);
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
    { release = currentVersion, isMigrationBroken = false } = {},
  ): Promise<void> {
    const sending = new Set<string>();
    const mail = async ([position, name]: [number, string], context: EffectContext): Promise<void> => {
      if (sending.has(context.id)) this.#fail("mutual-exclusion", `${id} runs mail ${position} twice at a time`);
      sending.add(context.id);
      await this.#mail(await started, edition, position, name, context).finally(() => sending.delete(context.id));
    };
    const program = programOf(edition, {
      unique: () => `error ${++this.#serial}`,
      mail,
      isMigrationBroken,
      isUpgrade: this.#isUpgrade,
    });
    const started: Promise<App> = this.#cluster.start(id, { program, version: release });
    await started;
  }

  async #mail(app: App, edition: number, position: number, name: string, { id, signal }: EffectContext): Promise<void> {
    const isReused = [...this.#mailIds].some(([other, known]) => (other === position) !== (known === id));
    if (isReused) this.#fail("acknowledged-writes", `mail ${position} has a second id, or the id of another mail`);
    if (this.#mailIds.has(position)) this.counters.add("effect repeated");
    this.#mailIds.set(position, id);
    // A stale read shows what the node has applied at this moment. Waiting for further entries could hide a mail that
    // started too early.
    const [found, form] = await app.read(({ orders, form }) => [orders.get(position)?.name, form], {
      consistency: "stale",
    });
    if (found !== name) this.#fail("acknowledged-writes", `mail ${position} has started before its commit`);
    if (form !== versionOf(edition) && !signal.aborted) {
      this.#fail("acknowledged-writes", `edition ${edition} has started a mail on form ${form}`);
    }
    await this.simulation.sleep(this.#isCalm ? 1 : this.#random.pick([1, 1, 30, 200, 1_800]));
    if (!this.#isCalm && this.#random.chance(0.25)) throw new Error("no route");
    this.#mailed.add(position);
  }

  async #deploy(id: string, edition: number, isMigrationBroken: boolean): Promise<void> {
    if (this.#random.chance(0.5)) await this.#cluster.stop(id);
    else this.#cluster.kill(id, this.#random.pick(["power", "process"] as const));
    await this.#start(id, edition, { isMigrationBroken });
  }

  /** Deploys a broken migration to all nodes, so that whichever node leads must run it. */
  async #deployBrokenMigration(): Promise<void> {
    for (const id of this.#cluster.ids) await this.#deploy(id, lastEdition + 1, true);
    await this.simulation.sleep(1_500);
  }

  /** Cuts off the leader for a while, or rolls it back to any earlier edition. */
  async #fault(): Promise<void> {
    const [{ simulation }, random] = [this, this.#random];
    const id = this.#cluster.leader() ?? "n1";
    if (random.chance(0.5)) return await this.#deploy(id, random.integer(this.#edition + 1), false);
    simulation.network.partition([[id], this.names.filter((other) => other !== id)]);
    await simulation.sleep(random.between(0, 900));
    simulation.network.heal();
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
        throw error;
      },
    );
    this.answered++;
    const first = this.#answers.get(name) ?? answer;
    this.#answers.set(name, first);
    if (first !== answer && this.simulation.nowMs < untilMs) {
      this.#fail("acknowledged-writes", `${name} has the results ${first} and ${answer}`);
    }
  }

  /** Waits until the recurring timer has fired again, and no other timer, effect or idempotency key is left. */
  async #drain(): Promise<void> {
    const cluster = this.#cluster;
    for (const id of cluster.ids.slice(1)) await this.#deploy(id, lastEdition, false);
    const app = cluster.server("n1");
    const lastTick = (): Promise<unknown> => app.read(({ ticks }) => ticks.at(-1), { timeoutMs: patientMs });
    const before = await lastTick();
    for (const endMs = this.simulation.nowMs + 4 * patientMs;; await this.simulation.sleep(500)) {
      const hasTicked = await lastTick() !== before;
      const { commands: _commands, ...figures } = app.status().figures;
      const { timers, effects, retrying, idempotencyKeys, stateVersion } = figures;
      const isIdle = timers === 1 && (effects ?? retrying ?? idempotencyKeys) === undefined;
      if (hasTicked && isIdle && stateVersion === versionOf(lastEdition)) return;
      if (this.simulation.nowMs > endMs) throw new Violation("liveness", `no progress with ${JSON.stringify(figures)}`);
    }
  }

  #check({ orders, migrations, problems }: State): void {
    const wrong = [...problems];
    if (migrations.some(([from, to], at) => from >= to || from !== (migrations[at - 1]?.[1] ?? from))) {
      wrong.push(`the migrations were ${JSON.stringify(migrations)}`);
    }
    const lastMs = new Map<string, number>();
    for (const [position, { name, atMs, expected, fired }] of orders) {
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
