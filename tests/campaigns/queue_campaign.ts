/**
 * Runs a job queue on real processes, and kills workers and leaders. At the end, the writes of each job must have
 * committed exactly once, and the queue must have left no key.
 *
 * @module
 */
import type { Clerk } from "../../mod.ts";
import { SeededRandom } from "../../raft/testing/mod.ts";
import { ProcessCluster } from "../support/process_cluster.ts";
import { Subprocess } from "../support/subprocess.ts";
import { until } from "../support/until.ts";
import type { FirstAttempt } from "./queue_worker.ts";

/** The result of {@link runQueueCampaign}. */
export interface QueueReport {
  readonly workerKills: number;
  readonly leaderKills: number;
  /** The number of jobs that lost an attempt to a fault. */
  readonly interrupted: number;
  readonly problems: readonly string[];
}

/** Each round adds this many jobs, and kills the leader and up to two workers. */
const roundJobs = 2_000;
const workerCount = 3;
const addsInFlight = 32;
const throwingShare = 0.02;
const killedExitCode = 137;

class Workers implements AsyncDisposable {
  readonly #command: readonly string[];
  readonly #running: Subprocess[];
  kills = 0;

  constructor(addresses: readonly string[]) {
    const script = new URL("./queue_worker.ts", import.meta.url).href;
    this.#command = [Deno.execPath(), "run", "-qA", "--no-config", script, ...addresses];
    this.#running = Array.from({ length: workerCount }, () => this.#start());
  }

  /** Replaces killed workers until `condition` holds. */
  superviseUntil(what: string, condition: () => Promise<boolean>): Promise<void> {
    return until(what, async () => {
      for (const [at, worker] of this.#running.entries()) {
        if (worker.isRunning) continue;
        await expectExit(worker, killedExitCode);
        this.kills++;
        this.#running[at] = this.#start();
      }
      return await condition();
    }, { timeoutMs: 120_000, intervalMs: 20 });
  }

  async close(): Promise<void> {
    for (const worker of this.#running) await worker.process.stdin.close();
    for (const worker of this.#running) await expectExit(worker, 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#running.map((worker) => worker[Symbol.asyncDispose]()));
  }

  #start(): Subprocess {
    return new Subprocess(this.#command, { stdin: "piped" });
  }
}

async function expectExit(worker: Subprocess, expected: number): Promise<void> {
  const code = await worker.exit();
  if (code !== expected) throw new Error(`A worker exited with code ${code}: ${worker.printed}`);
}

/** Runs a campaign on three nodes. */
export async function runQueueCampaign(jobs: number, seed: number): Promise<QueueReport> {
  const random = new SeededRandom(`queue ${seed}`);
  await using nodes = ProcessCluster.start();
  await using clerk = nodes.client();
  await using workers = new Workers(nodes.addresses);
  let leaderKills = 0;

  async function killLeaderAfter(completed: number): Promise<void> {
    await workers.superviseUntil(`${completed} jobs`, async () => Number(await clerk.get("completed")) >= completed);
    const leader = await nodes.leader();
    await nodes.kill(leader);
    leaderKills++;
    nodes.start(leader);
  }

  for (let first = 0; first < jobs; first += roundJobs) {
    const count = Math.min(roundJobs, jobs - first);
    const killAfter = first + Math.ceil(random.next() * count / 2);
    await Promise.all([addJobs(clerk, first, count, random), killLeaderAfter(killAfter)]);
  }
  await workers.superviseUntil("the queue to drain", () => isDrained(clerk));
  await workers.close();
  const interrupted = Number(await clerk.get("interrupted"));
  return { workerKills: workers.kills, leaderKills, interrupted, problems: await problemsOf(clerk, jobs) };
}

async function addJobs(clerk: Clerk, first: number, count: number, random: SeededRandom): Promise<void> {
  const plan = Array.from({ length: count }, (): FirstAttempt => random.chance(throwingShare) ? "throw" : "complete");
  for (const share of [random.next(), random.next()]) plan[Math.floor(share * count)] = "kill";
  const remaining = plan.entries();
  await Promise.all(Array.from({ length: addsInFlight }, async () => {
    for (const [at, data] of remaining) await clerk.queue("jobs").add(data, { id: `${first + at}` });
  }));
}

/** Whether no job is left, and the keys of the dead workers are swept. */
async function isDrained(clerk: Clerk): Promise<boolean> {
  if (await clerk.count({ prefix: "jobs/@jobs/" }) > 0) return false;
  for await (const { key } of clerk.scan({ prefix: "jobs/@workers/" })) {
    if ((await clerk.lockState(key)).token === 0) return false;
  }
  return true;
}

async function problemsOf(clerk: Clerk, jobs: number): Promise<string[]> {
  const problems = await Array.fromAsync(clerk.scan({ prefix: "jobs/" }), ({ key }) => `the key ${key} is left`);
  const entries = await Array.fromAsync(clerk.scan({ prefix: "done/" }));
  const commits = new Map(entries.map(({ key, value }) => [key, Number(value)]));
  for (let job = 0; job < jobs; job++) {
    const count = commits.get(`done/${job}`) ?? 0;
    if (count !== 1) problems.push(`the writes of job ${job} have committed ${count} times`);
  }
  return problems;
}
