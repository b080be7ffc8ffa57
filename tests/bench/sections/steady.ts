/**
 * The latency of puts that arrive at a steady rate, while the servers write large files. Each store runs alone on new
 * servers. Unless there is only one trial, all then run again in reverse order.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { outputOf } from "../peers/processes.ts";
import { allStores, balsaStores } from "../records/stores.ts";
import { fill, type Latencies, steadyPerSecond, steadyPuts } from "../records/workloads.ts";
import { type Findings, shownNumber } from "../report.ts";
import type { Sizes } from "../sizes.ts";

/** A measurement is this many times as long as those of other parts, so that it spans several snapshots. */
const lengthFactor = 10;
/** Each poll of a catch-up opens connections, so frequent ones would add to the load. */
const pollMs = 100;

type Row = readonly [name: string, latencies: Latencies];

/** Measures Balsa beside Valkey and etcd. */
export async function steady({ keys, seconds, trials }: Sizes): Promise<Findings> {
  const rows: Row[] = [];
  for (const start of inBothOrders(await allStores(), trials)) {
    await using stack = new AsyncDisposableStack();
    const store = await start(stack, keys);
    await store.steady(seconds);
    rows.push([store.name, await store.steady(lengthFactor * seconds)]);
  }
  return findingsOf("Latency at a steady rate", keys, rows);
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
  return trials === 1 ? items : [...items, ...items.toReversed()];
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
  return {
    tables: [{
      title,
      note: `${shownNumber(keys)} records of 1 kB; ${steadyPerSecond} puts a second, counted from when each was due`,
      columns: ["store", "seconds", "p50 ms", "p99 ms", "p99.9 ms", "max ms"],
      rows: rows.map(([name, own]) => [name, own.calls / steadyPerSecond, own.p50Ms, own.p99Ms, own.p999Ms, own.maxMs]),
    }],
    charts: [],
  };
}
