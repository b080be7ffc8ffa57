/**
 * A cluster is repeatedly replaced by a new cluster at the same addresses while its clients keep running. The new
 * cluster is rebuilt from scratch, restored from a backup, or recovered from a copy of a directory. All replacements in
 * a run use the same backup or copy.
 *
 * A client follows the first restore or recovery of its cluster. In any other cluster, its calls must fail at once, and
 * its watches must end. Some clients ignore cluster ids, so no session id, fencing token or lease id from one cluster
 * may work in another. The symptoms would be a lost acknowledged write, or a lock or lease with two holders.
 *
 * @module
 */
import { Clerk, CompactedError, KvServer } from "../../../kv/mod.ts";
import { isReplaced } from "../../../kv/client/errors.ts";
import { restoreBackup } from "../../../raft/rsm/admin/backup.ts";
import { recoverDataDirectory } from "../../../raft/rsm/admin/disk.ts";
import { type SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { dataDir, RecoveryHosts } from "../recoveries/machines.ts";
import { Counters } from "../reports/counters.ts";
import { runScenario, type Scenario } from "../scenario.ts";
import type { RunOptions, SeedReport } from "../reports/seed_report.ts";
import { shrinkThresholds } from "../../support/thresholds.ts";
import { Violation } from "../checks/violation.ts";
import { leaseMs, Program } from "./clients.ts";

/** The ways to replace the cluster. */
const kinds = ["rebuilt", "restored", "recovered"] as const;

const followedKey = "setting";

/** A refusal needs a pause between two rounds of dials, and one round. */
const maxRefusalMs = 1_500;

class Rebuilds implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  answered = 0;
  readonly #random: SeededRandom;
  readonly #kind: typeof kinds[number];
  readonly #machines: RecoveryHosts;
  readonly #programs: Program[] = [];
  /** Fencing tokens and lease ids of all clusters so far. */
  readonly #issued = new Set<number>();
  /** The puts that the previous cluster executed but whose replies were lost. */
  #inFlight: { readonly key: string; readonly outcome: Promise<string> }[] = [];

  constructor(seed: number, { record = false }: RunOptions) {
    this.simulation = new Simulation({ seed: `rebuilds ${seed}`, record });
    this.#random = this.simulation.random.stream("plan");
    this.#kind = kinds[seed % kinds.length] ?? "rebuilt";
    this.#machines = new RecoveryHosts(this.simulation, this.#kind === "recovered" ? 1 : this.#random.pick([1, 3]), {
      timing: { tickMs: 50, heartbeatTicks: 4, electionTimeoutTicks: 10, clockDriftBound: 1.1 },
      maxRaftState: this.#random.pick([-1, 2_000]),
    });
  }

  get names(): readonly string[] {
    return this.#machines.names;
  }

  async live(): Promise<void> {
    for (const name of this.names) this.#machines.start(name);
    await this.#useCluster(0);
    const install = await this.#prepareReplacement();
    for (let generation = 1; generation <= 3; generation++) {
      for (const name of this.names) this.#machines.stop(name);
      for (const name of this.names) this.#machines.empty(name);
      await install();
      for (const name of this.names) this.#machines.start(name);
      this.counters.add("cluster replaced under its clients");
      await this.#useCluster(generation);
      await this.#checkCallsInFlight();
      if (generation < 3) await this.#loseReplies(generation);
    }
    if (this.names.length > 1) await this.#checkForeignNode();
  }

  /** Returns a function that fills the first node's empty directory, with the same contents each time. */
  async #prepareReplacement(): Promise<() => Promise<unknown>> {
    const machines = this.#machines;
    if (this.#kind === "restored") {
      const backup = await machines.backup();
      const options = { id: "n1", peers: machines.peers, dataDir };
      return () => machines.command("n1", (platform) => restoreBackup(backup, { ...options, platform }));
    }
    if (this.#kind !== "recovered") return () => Promise.resolve();
    machines.stop("n1");
    const { disk } = this.simulation.process("n1");
    const copy = disk.image(dataDir);
    return () => {
      disk.restore(dataDir, copy, true);
      return machines.command("n1", (platform) => recoverDataDirectory(dataDir, platform));
    };
  }

  /** Starts a new program, and then lets all programs write. */
  async #useCluster(generation: number): Promise<void> {
    const ignoresClusterIds = this.#random.chance(0.6);
    const newcomer = new Program(this.simulation, `program${generation}`, this.#machines.addresses, ignoresClusterIds);
    await newcomer.start(followedKey);
    this.#checkIssued(newcomer);
    this.#programs.push(newcomer);
    const acknowledged: string[] = [];
    // Write less in each generation, so that old watch positions lie beyond the end of the new cluster's log.
    for (let round = 0; round < 8 - 2 * generation; round++) {
      for (const program of this.#programs) {
        const key = `${generation}/${round}/${program.name}`;
        if (this.#isLeftBehind(program, generation)) {
          await this.#checkRefusal(program, key, round);
          continue;
        }
        const outcome = await program.put(key);
        if (outcome === "done") acknowledged.push(key);
        else if (round > 0) throw new Violation("liveness", `the put of ${key} has failed: ${outcome}`);
      }
    }
    await newcomer.clerk.put(followedKey, `of cluster ${generation}`);
    await this.simulation.sleep(leaseMs / 2);
    const entries = await Array.fromAsync(newcomer.clerk.scan({ prefix: `${generation}/` }));
    const lost = acknowledged.filter((key) => !entries.some((entry) => entry.key === key));
    if (lost.length > 0) {
      throw new Violation("acknowledged-writes", `${lost.join(", ")} were acknowledged, and are lost`);
    }
    const strays = entries.filter(({ key }) => !acknowledged.includes(key) && !key.startsWith(`${generation}/0/`));
    if (strays.length > 0) throw new Violation("clusters", `${strays[0]?.key} was refused, and is stored`);
    this.answered += acknowledged.length;
    this.#checkHolders();
    this.#checkWatches(generation);
  }

  /** Whether the cluster of this generation is neither the program's, nor a successor of it. */
  #isLeftBehind(program: Program, generation: number): boolean {
    const started = this.#programs.indexOf(program);
    const isSuccessor = this.#kind !== "rebuilt" && started === 0 && generation === 1;
    return !program.ignoresClusterIds && started < generation && !isSuccessor;
  }

  async #checkRefusal(program: Program, key: string, round: number): Promise<void> {
    const startMs = this.simulation.nowMs;
    const outcome = await program.put(key);
    if (outcome !== "replaced") throw new Violation("clusters", `in another cluster, the put of ${key} is ${outcome}`);
    // In the first round, some nodes may be in no cluster yet.
    const tookMs = this.simulation.nowMs - startMs;
    if (round > 0 && tookMs > maxRefusalMs) throw new Violation("liveness", `a refusal has taken ${tookMs} ms`);
  }

  #checkIssued({ name, lock, lease }: Program): void {
    for (const id of [lock?.token, lease?.id].filter((id) => id !== undefined)) {
      const highest = Math.max(0, ...this.#issued);
      if (id <= highest) {
        throw new Violation("clusters", `${name} got the id ${id}, after an earlier program got ${highest}`);
      }
      this.#issued.add(id);
    }
  }

  #checkHolders(): void {
    const holders = this.#programs.filter(({ lock }) => lock?.isHeld).map(({ name }) => name);
    if (holders.length > 1) throw new Violation("mutual-exclusion", `${holders.join(" and ")} hold the lock`);
    const leases = this.#programs.flatMap(({ lease }) => lease?.isHeld ? [lease.id] : []);
    if (new Set(leases).size < leases.length) {
      throw new Violation("lease", `two programs hold the same lease; the held leases are ${leases.join(", ")}`);
    }
  }

  #checkWatches(generation: number): void {
    for (const [started, program] of this.#programs.entries()) {
      const { name, ignoresClusterIds, followed, followError, watchError } = program;
      if (ignoresClusterIds) continue;
      const isLeftBehind = this.#isLeftBehind(program, generation);
      if ((followed === `of cluster ${generation}`) === isLeftBehind) {
        throw new Violation("watch", `in cluster ${generation}, ${name} sees the value "${followed}"`);
      }
      if (isReplaced(followError) !== isLeftBehind) {
        throw new Violation("watch", `in cluster ${generation}, follow() of ${name} has the error ${followError}`);
      }
      // A successor lacks the history, so a watch has ended there.
      const hasFollowed = this.#kind !== "rebuilt" && started === 0;
      const hasEnded = hasFollowed ? watchError instanceof CompactedError : isReplaced(watchError);
      if (started < generation ? !hasEnded : watchError !== null) {
        throw new Violation("watch", `in cluster ${generation}, the watch of ${name} has the error ${watchError}`);
      }
    }
  }

  /**
   * Lets the cluster execute one put from each program, and drops the replies. The caller must stop the cluster next.
   */
  async #loseReplies(generation: number): Promise<void> {
    const { network } = this.simulation;
    const links = this.#programs.flatMap(({ name }) => this.names.map((node) => [node, name] as const));
    for (const [node, name] of links) network.block(node, name);
    // A client that ignores cluster ids misses the replacement, and its session may still exist in the backup or copy. Its retry
    // then succeeds in the new cluster. That is correct, because the first execution was lost with the old cluster, but
    // `#checkCallsInFlight` expects "unknown". So such clients take part only if the cluster is rebuilt from scratch.
    const programs = this.#programs.filter((program) =>
      program.ignoresClusterIds ? this.#kind === "rebuilt" : !this.#isLeftBehind(program, generation)
    );
    this.#inFlight = programs.map((program) => {
      const key = `in flight/${generation}/${program.name}`;
      return { key, outcome: program.put(key) };
    });
    await this.simulation.sleep(100);
    for (const [node, name] of links) network.unblock(node, name);
  }

  /**
   * Checks the calls that were in flight during the replacement. The new cluster cannot know whether such a call has
   * run, so the call must fail as "unknown": it must neither run again nor be reported as not done.
   */
  async #checkCallsInFlight(): Promise<void> {
    for (const { key, outcome } of this.#inFlight.splice(0)) {
      const found = await outcome;
      if (found !== "unknown") throw new Violation("clusters", `the outcome of the put of "${key}" is ${found}`);
    }
  }

  /**
   * Starts one machine with the data directory of an unrelated single-node cluster, and checks that new clients do not
   * read from it.
   */
  async #checkForeignNode(): Promise<void> {
    const machines = this.#machines;
    machines.stop("n2");
    machines.empty("n2");
    await machines.command("n2", async (platform) => {
      const listen = "127.0.0.1:7099";
      const foreign = await KvServer.start({ id: "n2", listen, peers: { n2: listen }, dataDir, platform });
      await foreign.clerk().put(followedKey, "of the foreign cluster");
    });
    machines.start("n2");
    await this.simulation.sleep(2_000);
    for (let count = 0; count < 6; count++) {
      await using clerk = new Clerk(machines.addresses, this.simulation.process(`reader${count}`).start());
      const value = await clerk.get(followedKey);
      if (value !== "of cluster 3") throw new Violation("clusters", `a new client has read the value "${value}"`);
    }
  }
}

/** Runs the rebuild scenario for a seed. Failures of the system under test are reported, not thrown. */
export async function runRebuilds(seed: number, options: RunOptions = {}): Promise<SeedReport> {
  const scenario = new Rebuilds(seed, options);
  using _tiny = shrinkThresholds(scenario.simulation.random.stream("thresholds"), seed % 4 === 0 ? 0.5 : 0);
  return await runScenario(seed, options, scenario);
}
