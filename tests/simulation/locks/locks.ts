/**
 * Programs contend for one lock, while nodes and programs are killed, paused and cut off, and wall clocks jump. Some
 * programs give up waiting. One polls for the lock instead of joining its queue. No two programs may hold the lock at
 * once, and no waiter may be overtaken unless its lease has expired.
 *
 * With every fifth seed, the nodes begin with directories of a cluster version without lock queues, in which the lock
 * is taken, and must migrate them.
 *
 * After the faults, the scenario checks that the lock passes promptly to the next waiter, and that it expires even if
 * no client writes.
 *
 * @module
 */
import { minWireVersion } from "../../../raft/core/version.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { shrinkThresholds } from "../../support/thresholds.ts";
import { Counters } from "../reports/counters.ts";
import { dataDir, RecoveryHosts } from "../recoveries/machines.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { Violation, violationOf } from "../checks/violation.ts";
import { Contender, type Contest, lockName } from "./contender.ts";
import { GrantChecker } from "./grant_checker.ts";
import { restoreOldDisks } from "../../releases/old_disks/restore.ts";

/** The programs that contend during the faults. The last one polls. */
const programs = ["p1", "p2", "p3", "p4", "poller"];

const faultCount = 10;

/** The cluster versions at which an upgrade begins. They need different migrations. */
const oldVersions = [3, 5, 6];

/**
 * How long it may take on a healthy cluster until the next waiter has the lock, in milliseconds. A waiter with a long
 * lease renews it much less often, so it meets this limit only if it is notified of the grant.
 */
const promptMs = 500;

/** A lease duration, in milliseconds. It is so long that no renewal is due during the checks on the healthy cluster. */
const longLeaseMs = 60_000;

/** Injects a fault, and returns the function that ends it. */
type Fault = () => () => void;

class Locks implements Scenario, Contest {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly holders: Contest["holders"] = [];
  /** Whether the nodes begin with old directories. */
  readonly #isUpgrade: boolean;
  readonly #random: SeededRandom;
  readonly #machines: RecoveryHosts;

  constructor(seed: number, { record = false }: RunOptions) {
    this.simulation = new Simulation({ seed: `locks ${seed}`, record });
    this.#random = this.simulation.random.stream("plan");
    this.#isUpgrade = seed % 5 === 0;
    const options = {
      timing: { tickMs: 50, heartbeatTicks: 4, electionTimeoutTicks: 10, clockDriftBound: 1.1 },
      maxRaftState: this.#random.pick([-1, 1_000, 1_000]),
    };
    this.#machines = new RecoveryHosts(this.simulation, 3, options);
  }

  get names(): readonly string[] {
    return this.#machines.names;
  }

  get addresses(): readonly string[] {
    return this.#machines.addresses;
  }

  get answered(): number {
    return this.holders.length;
  }

  async live(): Promise<void> {
    const { simulation } = this;
    if (this.#isUpgrade) {
      await restoreOldDisks(simulation, `lock taken, version ${this.#random.pick(oldVersions)}`, dataDir);
    }
    for (const name of this.names) this.#machines.start(name);
    // The first fault may hit the migration.
    if (!this.#isUpgrade) await simulation.sleep(2_000);
    for (const name of programs) this.#startProgram(name);
    for (let count = 0; count < faultCount; count++) {
      await simulation.sleep(this.#random.between(0, 1_000));
      const end = this.#random.pick(this.#faults)();
      // Clocks jump during the fault, for example while a node is down. Upgrade runs skip this, because at the old
      // cluster version a jump can end a lease early.
      if (!this.#isUpgrade) this.#stepClocks();
      await simulation.sleep(this.#random.pick([100, 800, 2_500]));
      end();
    }
    for (const name of programs) simulation.process(name).kill();
    await simulation.sleep(8_000);
    if (this.#isUpgrade) this.#checkMigrated();
    await this.#checkHandovers();
  }

  #checkMigrated(): void {
    for (const name of this.names) {
      const found = this.#machines.server(name)?.status().clusterVersion;
      if (found !== minWireVersion) {
        throw new Violation("versions", `${name} is at cluster version ${found}, not ${minWireVersion}`);
      }
    }
    this.counters.add("old cluster migrated");
  }

  get #faults(): readonly Fault[] {
    const { simulation, simulation: { network } } = this;
    const node = (): string => {
      const leader = this.names.find((name) => this.#machines.server(name)?.status().role === "leader");
      return leader !== undefined && this.#random.chance(0.6) ? leader : this.#random.pick(this.names);
    };
    const program = (): string => this.#random.pick(programs);
    const kill = (name: string, restart: (name: string) => void): () => void => {
      simulation.process(name).kill();
      return () => restart(name);
    };
    const cutOff = (name: string): () => void => {
      network.disconnect(name, this.#random.pick(["drop", "hold"] as const));
      return () => network.reconnect(name);
    };
    const pause = (name: string): () => void => {
      simulation.process(name).pause();
      return () => simulation.process(name).resume();
    };
    return [
      () => kill(node(), (name) => this.#machines.start(name)),
      () => {
        const restarts = this.names.map((name) => kill(name, (name) => this.#machines.start(name)));
        return () => restarts.forEach((restart) => restart());
      },
      () => cutOff(node()),
      () => pause(node()),
      () => kill(program(), (name) => this.#startProgram(name)),
      () => cutOff(program()),
      () => pause(program()),
    ];
  }

  /**
   * Sometimes makes the wall clock of one node, or of all nodes, jump. The jump is either just below the clock
   * difference that members tolerate (one second), or much larger.
   */
  #stepClocks(): void {
    if (this.#random.chance(0.5)) return;
    const byMs = this.#random.pick([900, 900, 5_000, 7_200_000]) * (this.#random.chance(0.75) ? 1 : -1);
    const names = this.#random.chance(0.5) ? this.names : [this.#random.pick(this.names)];
    for (const name of names) this.simulation.process(name).time.jumpWall(byMs);
    this.counters.add("wall clock jump");
  }

  #startProgram(name: string): void {
    const contender = new Contender(this, name, name === programs.at(-1));
    const random = this.#random.stream(`${name} ${this.simulation.process(name).lives}`);
    contender.contend(random).catch((error) => this.simulation.scheduler.fail(violationOf(error)));
  }

  /**
   * Passes the lock down a queue in which one waiter gives up, one closes its Clerk, and one dies while it holds the
   * lock. Then checks that a lock that is never renewed expires although no client writes.
   */
  async #checkHandovers(): Promise<void> {
    const { simulation } = this;
    const join = async (name: string, leaseMs: number, signal?: AbortSignal) => {
      const contender = new Contender(this, name);
      await contender.clerk.put(name, "");
      const acquiring = contender.acquire(leaseMs, { signal });
      acquiring.catch(() => {});
      await simulation.sleep(promptMs);
      return { clerk: contender.clerk, acquiring };
    };
    const first = await this.#within(15_000, "the first acquisition", (await join("first", longLeaseMs)).acquiring);
    const cancel = new AbortController();
    await join("cancels", longLeaseMs, cancel.signal);
    const closes = await join("closes", longLeaseMs);
    const second = await join("second", longLeaseMs);
    const dies = await join("dies", 1_000);
    const last = await join("last", longLeaseMs);
    cancel.abort();
    await closes.clerk.close();
    await first.release();
    await (await this.#within(promptMs, "the handover after a release", second.acquiring)).release();
    await this.#within(promptMs, "the second handover", dies.acquiring);
    simulation.process("dies").kill();
    await (await this.#within(1_000 + promptMs, "the handover after a death", last.acquiring)).release();

    await last.clerk.acquireLock(lockName, 1_000);
    await simulation.sleep(1_000 + promptMs);
    const { token } = await last.clerk.lockState(lockName);
    if (token !== 0) throw new Violation("lock-queue", `token ${token} has not expired on a quiet cluster`);
  }

  async #within<Result>(timeoutMs: number, what: string, promise: Promise<Result>): Promise<Result> {
    const result = await Promise.race([promise, this.simulation.sleep(timeoutMs).then(() => null)]);
    if (result === null) throw new Violation("lock-queue", `${what} took more than ${timeoutMs} ms`);
    return result;
  }
}

/** Runs the lock scenario for a seed. Failures of the system under test are reported, not thrown. */
export async function runLocks(seed: number, options: RunOptions = {}): Promise<SeedReport> {
  const scenario = new Locks(seed, options);
  const { simulation, counters } = scenario;
  using _tiny = shrinkThresholds(simulation.random.stream("thresholds"), seed % 3 === 0 ? 0.5 : 0);
  using _checker = new GrantChecker(lockName, counters, (violation) => {
    if (options.only?.has(violation.check) !== false) simulation.scheduler.fail(violation);
  });
  return await runScenario(seed, options, scenario);
}
