/**
 * The job queue: its throughput and latency beside Deno KV's and BullMQ, the cost of a long queue, and that of an idle
 * worker. Handlers are empty, and a job has 100 bytes.
 *
 * @module
 */
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { cpuMsOf, fail, LoadedCluster, runCount } from "../load.ts";
import { inTurns, median } from "../measure.ts";
import { showStep } from "../progress.ts";
import { balsaClient, denoKvClient, type QueueClient, startBalsa, startBullMq } from "../queue/systems.ts";
import { jobData, slots } from "../queue/workloads.ts";
import { type Findings, shownRange, type Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const trials = 3;
const hourMs = 3_600_000;

/** For each of `--seconds`, a trial of throughput has this many jobs, and an idle worker is woken this often. */
const jobsPerSecond = 2_000;
const wakesPerSecond = 15;

/** The long queue has this many jobs for each of `--keys`, and the short one this share of them. */
const jobsPerKey = 5;
const shortShare = 0.01;

export async function queue({ seconds, keys }: Sizes): Promise<Findings> {
  const jobs = Math.ceil(jobsPerSecond * seconds);
  const comparisons = await compare(jobs, Math.ceil(wakesPerSecond * seconds));
  return { tables: [...comparisons, await backlogs(jobs, jobsPerKey * keys), await idleWrites()], charts: [] };
}

async function compare(jobs: number, wakes: number): Promise<Table[]> {
  await using stack = new AsyncDisposableStack();
  const embedded = stack.use(balsaClient("Balsa, embedded node", []));
  const single = await startBalsa(stack, "Balsa, one node", 1);
  const three = await startBalsa(stack, "Balsa, three nodes", 3);
  const denoKv = stack.use(denoKvClient());
  const bullMq = await startBullMq(stack);
  const all = [embedded, single, three, denoKv, ...bullMq];
  const goals: Goals = new Map([[embedded, [denoKv, 3]], [single, [denoKv, 3]]]);
  if (bullMq[1] !== undefined) goals.set(three, [bullMq[1], 0.7]);
  return [await throughput(all, goals, jobs), await contention([single, three], jobs), await latency(all, wakes)];
}

/** The minimum ratio of a system's throughput to its peer's. */
type Goals = Map<QueueClient, readonly [peer: QueueClient, ratio: number]>;

async function throughput(clients: readonly QueueClient[], goals: Goals, jobs: number): Promise<Table> {
  showStep("queue: throughput");
  const results = await inTurns(clients, trials, async (client) => ({
    add: await client.run("add", { jobs }),
    work: await client.run("work", { jobs }),
  }));
  const rates = (client: QueueClient, workload: "add" | "work"): number[] =>
    results[clients.indexOf(client)]!.map((result) => result[workload].perSecond);
  const comparison = (client: QueueClient): (string | number)[] => {
    const [peer, goal = NaN] = goals.get(client) ?? [];
    if (peer === undefined) return ["", "", ""];
    return [peer.name, median(rates(client, "work")) / median(rates(peer, "work")), goal];
  };
  return {
    title: `Jobs per second of one worker with ${slots} slots`,
    note: `medians and ranges of ${trials} interleaved trials of ${jobs} jobs; Deno KV chooses its own concurrency; ` +
      "BullMQ runs on Node, with appendfsync always, and does not wait for its replicas",
    columns: ["", "adds/s", "jobs/s", "compared with", "ratio of jobs/s", "goal"],
    rows: clients.map((
      one,
    ) => [one.name, shownRange(rates(one, "add")), shownRange(rates(one, "work")), ...comparison(one)]),
  };
}

async function contention(clients: readonly QueueClient[], jobs: number): Promise<Table> {
  showStep("queue: eight workers");
  const rows = [];
  for (const client of clients) {
    await client.run("add", { jobs });
    const { perSecond, claimsPerJob } = await client.run("work", { jobs, workers: 8 });
    rows.push([client.name, perSecond, claimsPerJob]);
  }
  return {
    title: `Eight workers with ${slots} slots in all`,
    note: `one trial of ${jobs} jobs; the workers share a process, and have a Clerk each`,
    columns: ["", "jobs/s", "claims per job (goal: at most 1.2)"],
    rows,
  };
}

async function latency(clients: readonly QueueClient[], jobs: number): Promise<Table> {
  showStep("queue: latency");
  const rows = [];
  for (const client of clients) {
    const { startMs, putMs } = await client.run("wake", { jobs });
    rows.push([client.name, startMs, putMs, startMs / putMs]);
  }
  return {
    title: "Time until an idle worker starts a job",
    note: `from the call that adds it; medians of ${jobs} jobs and puts, each after a pause`,
    columns: ["", "start, ms", "put, ms", "ratio (goal: at most 3)"],
    rows,
  };
}

async function backlogs(jobs: number, longest: number): Promise<Table> {
  const lengths = [Math.ceil(shortShare * longest), longest];
  return {
    title: "The cost of a job in a long queue",
    note: `one node; medians of ${trials} interleaved trials, which each add and run ${jobs} further jobs; ` +
      "CPU time of the node and the worker; the heap is that of the running worker, after a garbage collection",
    columns: ["jobs in the queue", "µs per add", "µs per job", "CPU µs per job", "worker's heap, MiB"],
    rows: [...await backlogRows("waiting", lengths, jobs), ...await backlogRows("delayed", lengths, jobs)],
  };
}

async function backlogRows(state: "waiting" | "delayed", lengths: number[], jobs: number): Promise<Table["rows"]> {
  showStep(`queue: ${state} jobs`);
  await using stack = new AsyncDisposableStack();
  const delayMs = state === "delayed" ? 24 * hourMs : 0;
  const stores = [];
  for (const length of lengths) {
    const { clerk, nodes, pids } = stack.use(await LoadedCluster.start(1));
    const queue = clerk.queue("jobs");
    await runCount(512, length, (done) => void queue.add(jobData, { delayMs }).then(done, fail));
    const client = stack.use(balsaClient(`${length} ${state}`, nodes.addresses));
    stores.push({ client, pids: [...pids, client.pid] });
  }
  const results = await inTurns(stores, trials, async ({ client, pids }) => {
    const added = await client.run("add", { jobs });
    const beforeMs = cpuMsOf(pids);
    const { perSecond, heapMebibytes } = await client.run("work", { jobs });
    return [1e6 / added.perSecond, 1e6 / perSecond, 1000 * (cpuMsOf(pids) - beforeMs) / jobs, heapMebibytes];
  });
  const [short = [], long = []] = results.map(columnMedians);
  return [
    [`${lengths[0]} ${state}`, ...short],
    [`${lengths[1]} ${state}`, ...long],
    ["ratio (goal: at most 1.5)", ...long.map((value, at) => value / short[at]!)],
  ];
}

function columnMedians(rows: readonly number[][]): number[] {
  return rows[0]!.map((_, column) => median(rows.map((row) => row[column]!)));
}

async function idleWrites(): Promise<Table> {
  showStep("queue: an idle hour");
  return {
    title: "What an idle worker writes in an hour",
    note: "one node, in virtual time, with the default options",
    columns: ["", "log entries", "bytes of log"],
    rows: [["no worker", ...await idleHour(false)], ["one worker", ...await idleHour(true)]],
  };
}

async function idleHour(hasWorker: boolean): Promise<[entries: number, bytes: number]> {
  using simulation = new Simulation({ seed: 1 });
  return await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { size: 1, maxRaftState: -1, onEvent() {} });
    await cluster.startAll();
    await using _worker = hasWorker ? cluster.client().queue("jobs").work(() => {}) : null;
    await simulation.sleep(10_000);
    const before = cluster.server("n1").status();
    await simulation.sleep(hourMs);
    const after = cluster.server("n1").status();
    return [after.commitIndex - before.commitIndex, after.logBytes - before.logBytes];
  }, { timeoutMs: 2 * hourMs });
}
