/**
 * The operations scenario: clients call every public operation of the store, with and without access tokens that are
 * restricted to a key prefix, while nodes are killed, lose power and are partitioned. Most seeds also shrink the
 * internal thresholds of the production code, so that rare branches run often.
 *
 * | what must hold | checked in |
 * |---|---|
 * | no node stops or fails a request, all can restart from disk, every reply is one CBOR value | `cluster.ts` |
 * | answers, exports and backups agree with a model; no key has the same version twice | `model.ts` |
 * | invalid calls are refused; no token reaches or sees a key outside its prefix | `client.ts` |
 * | a write that failed with any code but "unknown" was not done | `model.ts`, `impatient_client.ts` |
 * | a write with an idempotency key takes effect once, and every repeat gets its result | `idempotency.ts` |
 * | every replica can take over the watch of a quiet key, however much else was written | `standby_checker.ts` |
 *
 * @module
 */
import { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Counters } from "../reports/counters.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { shrinkThresholds } from "../../support/thresholds.ts";
import { Violation, violationOf } from "../checks/violation.ts";
import { addToken } from "./administration.ts";
import { prefixes } from "./arguments.ts";
import { Client, type Generator, type World } from "./client.ts";
import { OperationsCluster } from "./cluster.ts";
import { generators } from "./generators.ts";
import { keyedWrite, repeatRequests } from "./idempotency.ts";
import { ImpatientClient, impatientPrefix } from "./impatient_client.ts";
import { expectSame } from "./model.ts";
import { StandbyChecker } from "./standby_checker.ts";
import { largestReplies } from "./watches.ts";
import { writeAny } from "./writes.ts";

/**
 * Duration of the fault phase, and the time limit for each step on a healed cluster. Both are in milliseconds of
 * virtual time.
 */
const faultsMs = 8_000;
const settleMs = 120_000;

class Operations implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly #cluster: OperationsCluster;
  readonly #impatient: ImpatientClient;
  readonly #random: SeededRandom;
  /**
   * Each client, and the name of the generator that it is running. A generator makes random calls and checks their
   * results.
   */
  readonly #clients = new Map<Client, string>();
  #isOver = false;

  constructor(seed: number, { record = false }: RunOptions) {
    this.simulation = new Simulation({ seed: `operations ${seed}`, record });
    this.#random = this.simulation.random.stream("plan");
    this.#cluster = new OperationsCluster(this.simulation, this.counters);
    this.#impatient = new ImpatientClient(this.simulation);
  }

  get names(): readonly string[] {
    return this.#cluster.names;
  }

  get answered(): number {
    return [...this.#clients.keys()].reduce((sum, { answered }) => sum + answered, 0);
  }

  async live(): Promise<void> {
    const cluster = this.#cluster;
    cluster.heal();
    const { admin, impatientToken } = await this.#within("creating the tokens", this.#connect());
    const calls = Promise.all([
      ...[...this.#clients.keys()].map((client) => this.#work(client)),
      this.#impatient.run(cluster.addresses, impatientToken, () => this.#isOver),
    ]).catch((error) => this.simulation.scheduler.fail(error));
    await cluster.injectFaults(faultsMs);
    this.#isOver = true;
    await this.#within("the last calls", calls);
    cluster.losePower();
    cluster.heal();
    await this.#within("the restart", this.#checkState(admin));
  }

  /** Creates the tokens (in most seeds) and the clients. The first client has all rights. */
  async #connect(): Promise<{ admin: Client; impatientToken: string | undefined }> {
    const { simulation, counters } = this;
    const { addresses } = this.#cluster;
    const hasTokens = this.#random.chance(0.7);
    const { network, clock, random } = simulation.process("operator").start();
    const add = async (name: string, prefix: string | null, token?: string): Promise<string | undefined> => {
      const rights = { name, read: true, write: true, admin: prefix === null, prefix };
      const connection = { network, clock, random, token, timeoutMs: Infinity };
      return hasTokens ? await addToken(addresses, connection, rights) : undefined;
    };
    const adminToken = await add("admin", null);
    const world: World = { simulation, counters, addresses, adminToken, impatient: this.#impatient };
    const [first = "", ...others] = this.#random.shuffle(prefixes).slice(0, 3);
    const admin = new Client(world, "c1", first, undefined);
    this.#clients.set(admin, "");
    for (const [at, prefix] of others.entries()) {
      const name = `c${at + 2}`;
      this.#clients.set(new Client(world, name, prefix, await add(name, prefix, adminToken)), "");
    }
    return { admin, impatientToken: await add("impatient", impatientPrefix, adminToken) };
  }

  /** Runs all generators in random order, with writes in between, until the faults are over. */
  async #work(client: Client): Promise<void> {
    const { random } = client;
    if (random.chance(0.04)) await this.#run(client, largestReplies, "largest replies");
    for (;;) {
      for (const [generator, name] of random.shuffle(generators)) {
        if (this.#isOver) return;
        await this.#run(client, generator, name);
        if (random.chance(0.5)) await this.#run(client, writeAny, "write");
        if (random.chance(0.1)) await this.#run(client, keyedWrite, "keyed write");
        await this.simulation.sleep(random.between(0, 120));
      }
    }
  }

  async #run(client: Client, generator: Generator, name: string): Promise<void> {
    const what = `${name} under ${JSON.stringify(client.prefix)}`;
    this.#clients.set(client, what);
    this.simulation.trace.line(this.simulation.nowMs, what);
    try {
      await generator(client);
    } catch (error) {
      const { check, message } = violationOf(error);
      throw new Violation(check, `${what}: ${message}`, { cause: error });
    }
    this.#clients.set(client, "");
  }

  /** Compares the whole store with the models, and the replicas with each other. */
  async #checkState(admin: Client): Promise<void> {
    for (const client of this.#clients.keys()) await repeatRequests(client, client.keyed);
    const entries = await Array.fromAsync(admin.clerk.scan());
    for (const { model, prefix } of this.#clients.keys()) {
      const own = entries.filter(({ key }) => key.startsWith(prefix));
      model.observe(own, model.keys({ prefix }), false, "acknowledged-writes");
    }
    this.#impatient.check(entries, this.#impatient.acknowledged);
    for (;; await this.simulation.sleep(100)) {
      const statuses = this.#cluster.servers.map((server) => server.status());
      if (statuses.length < this.names.length || new Set(statuses.map(({ lastApplied }) => lastApplied)).size > 1) {
        continue;
      }
      return expectSame(
        new Set(statuses.map(({ hash }) => hash)).size,
        1,
        "the number of distinct replica states",
        "convergence",
      );
    }
  }

  /** Fails the run unless a step completes in time. */
  async #within<Result>(what: string, step: Promise<Result>): Promise<Result> {
    const timer = this.simulation.clock.after(settleMs, () => {
      const running = [...this.#clients.values()].filter((name) => name !== "").join(", ");
      this.simulation.scheduler.fail(
        new Violation("liveness", `${what} did not complete; in flight: ${running || "none"}`),
      );
    });
    const result = await step;
    timer.cancel();
    return result;
  }
}

/** Runs the operations scenario of a seed. Failures of the system under test are returned, never thrown. */
export async function runOperations(seed: number, options: RunOptions = {}): Promise<SeedReport> {
  const random = new SeededRandom(`operations ${seed}`).stream("thresholds");
  using _thresholds = shrinkThresholds(random, random.pick([0, 0.5, 1]));
  const scenario = new Operations(seed, options);
  using _standbys = new StandbyChecker((violation) => {
    if (options.only?.has(violation.check) !== false) scenario.simulation.scheduler.fail(violation);
  });
  return await runScenario(seed, options, scenario);
}
