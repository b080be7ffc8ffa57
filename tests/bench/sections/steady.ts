/**
 * The latency of puts that arrive at a steady rate, while the servers write large files. Each store runs alone on new
 * servers. There are up to three trials, and the second has the reverse order.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { alternating } from "../measure.ts";
import { outputOf } from "../peers/processes.ts";
import { allStores, balsaStores, type StartStore } from "../records/stores.ts";
import { fill, type Latencies, steadyPerSecond, steadyPuts } from "../records/workloads.ts";
import { type Findings, shownNumber, shownRange } from "../report.ts";
import type { Sizes } from "../sizes.ts";

/** A measurement is this many times as long as those of other parts, so that it spans several snapshots. */
const lengthFactor = 10;
/** Each poll of a catch-up opens connections, so frequent ones would add to the load. */
const pollMs = 100;
const maxTrials = 3;

type Row = readonly [name: string, latencies: Latencies];

/** Measures Balsa beside Valkey and etcd. */
export async function steady(sizes: Sizes): Promise<Findings> {
  return findingsOf("Latency at a steady rate", sizes.keys, await measureEach(await allStores(), sizes));
}

/** Measures a single node of Balsa. */
export async function steadySingle(sizes: Sizes): Promise<Findings> {
  return findingsOf("Latency of one node at a steady rate", sizes.keys, await measureEach(await balsaStores(1), sizes));
}

async function measureEach(stores: readonly StartStore[], { keys, seconds, trials }: Sizes): Promise<Row[]> {
  const rows: Row[] = [];
  for (const start of inBothOrders(stores, trials)) {
    await using stack = new AsyncDisposableStack();
    const store = await start(stack, keys);
    await store.steady(seconds);
    rows.push([store.name, await store.steady(lengthFactor * seconds)]);
  }
  return rows;
}

/** Measures Balsa for as long as a backup takes, and for as long as a follower catches up. */
export async function steadyBulk({ keys, seconds, trials }: Sizes): Promise<Findings> {
  const rows: Row[] = [];
  for (const start of inBothOrders(await balsaStores(), trials)) {
    await using stack = new AsyncDisposableStack();
    const { name, nodes, client, steady } = await start(stack, keys);
    await steady(seconds);
    rows.push([`${name}, during a backup`, await steadyPuts(client, keys, backUp(nodes))]);

    const leader = await nodes.leader();
    const follower = nodes.ids.find((id) => id !== leader) ?? leader;
    await nodes.kill(follower);
    // The follower misses as many bytes as the store holds.
    await fill(client, keys);
    await steady(seconds);
    rows.push([`${name}, during a catch-up`, await steadyPuts(client, keys, catchUp(nodes, follower, leader))]);
  }
  return findingsOf("Latency at a steady rate, beside bulk transfers", keys, rows);
}

function inBothOrders<Item>(items: readonly Item[], trials: number): readonly Item[] {
  return Array.from({ length: Math.min(trials, maxTrials) }, (_, trial) => alternating(items, trial)).flat();
}

/** Saves a backup on the nodes' disk. Another process does so, with this code, so that it cannot delay the client. */
async function backUp({ directory, addresses }: ProcessCluster): Promise<void> {
  const module = JSON.stringify(import.meta.resolve("../../../raft/rsm/admin/backup.ts"));
  const program = `import { saveBackup } from ${module}; await saveBackup(Deno.args[0], Deno.args.slice(1));`;
  await outputOf(Deno.execPath(), ["eval", "--no-config", program, `${directory}/backup`, ...addresses]);
}

/** Starts a follower, and waits until it has applied what the leader had a moment before. */
async function catchUp(nodes: ProcessCluster, follower: string, leader: string): Promise<void> {
  nodes.start(follower);
  await until(`${follower} to catch up`, async () => {
    const target = (await nodes.status(leader))?.lastApplied ?? Infinity;
    await sleep(pollMs);
    return ((await nodes.status(follower))?.lastApplied ?? 0) >= target;
  }, { timeoutMs: 600_000 });
}

function findingsOf(title: string, keys: number, rows: readonly Row[]): Findings {
  const summaries = [...Map.groupBy(rows, ([name]) => name)].map(([name, own]) => {
    const runs = own.map(([, latencies]) => latencies);
    const metrics = ["p50Ms", "p99Ms", "p999Ms", "maxMs"] as const;
    const seconds = shownRange(runs.map(({ calls }) => calls / steadyPerSecond));
    return [name, seconds, ...metrics.map((metric) => shownRange(runs.map((run) => run[metric])))];
  });
  return {
    tables: [{
      title,
      note: `${shownNumber(keys)} records of 1 kB; ${steadyPerSecond} puts a second, counted from when each was due; ` +
        "medians and ranges of the trials",
      columns: ["store", "seconds", "p50 ms", "p99 ms", "p99.9 ms", "max ms"],
      rows: summaries,
    }],
    charts: [],
  };
}
