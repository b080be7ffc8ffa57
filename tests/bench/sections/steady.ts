/**
 * The latency of puts that arrive at a steady rate, while the servers write large files. Each store runs alone on new
 * servers. There are up to three trials, and the second has the reverse order.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { peakMebibytesOf } from "../load.ts";
import { alternating } from "../measure.ts";
import { outputOf } from "../peers/processes.ts";
import { denoKvTable, type GrowingTable, replicatedMap, type StartTable, storeTable } from "../records/tables.ts";
import {
  allStores,
  type BalsaStore,
  balsaStores,
  electionCounter,
  type StartStore,
  type Store,
} from "../records/stores.ts";
import {
  fill,
  keyOf,
  type Latencies,
  record,
  type Records,
  steadyPerSecond,
  steadyPuts,
} from "../records/workloads.ts";
import { type Findings, shownNumber, shownRange, type Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";

/** A measurement is this many times as long as those of other parts, so that it spans several snapshots. */
const lengthFactor = 10;
/** Each poll of a catch-up opens connections, so frequent ones would add to the load. */
const pollMs = 100;
const maxTrials = 3;
/** The sizes at which a growing table is measured, as shares of `--keys`. */
const tableShares = [1 / 4, 1 / 2, 1];
const keysPerCommand = 100;

type Row = Latencies & Usage;

type Servers = Store | Pick<BalsaStore, "nodes" | "elections">;

interface Usage {
  readonly name: string;
  /** Since the store's previous row, or since before its fill. NaN for a peer. */
  readonly elections: number;
  /** The highest resident memory that any of the running servers has had. */
  readonly peakMebibytes: number;
}

async function rowOf(name: string, store: Servers, latencies: Latencies): Promise<Row> {
  return { ...latencies, ...await usageOf(name, store) };
}

async function usageOf(name: string, store: Servers): Promise<Usage> {
  const pids = "nodes" in store ? store.nodes.ids.map((id) => store.nodes.pid(id)) : store.pids;
  const elections = await store.elections?.() ?? NaN;
  return { name, elections, peakMebibytes: Math.max(...pids.map(peakMebibytesOf)) };
}

function recordsOf({ keys, valueBytes, ttlSeconds }: Sizes): Records {
  const records = { keys, record: valueBytes === 0 ? record : "".padEnd(valueBytes, record) };
  return ttlSeconds === 0 ? records : { ...records, ttlMs: 1000 * ttlSeconds };
}

/** Measures Balsa beside Valkey and etcd. */
export async function steady(sizes: Sizes): Promise<Findings> {
  const stores = sizes.ttlSeconds === 0 ? await allStores() : await balsaStores();
  return await measureEach("Latency at a steady rate", stores, sizes);
}

/** Measures a single node of Balsa. */
export async function steadySingle(sizes: Sizes): Promise<Findings> {
  return await measureEach("Latency of one node at a steady rate", await balsaStores(1), sizes);
}

async function measureEach(
  title: string,
  stores: readonly StartStore<Store | BalsaStore>[],
  sizes: Sizes,
): Promise<Findings> {
  const { seconds, trials } = sizes;
  const records = recordsOf(sizes);
  const rows: Row[] = [];
  const restarts: Restart[] = [];
  for (const start of inBothOrders(stores, trials)) {
    await using stack = new AsyncDisposableStack();
    const store = await start(stack, records);
    await store.steady(seconds);
    rows.push(await rowOf(store.name, store, await store.steady(lengthFactor * seconds)));
    if ("nodes" in store) restarts.push(await restart(store));
  }
  const { tables, charts } = findingsOf(title, sizes, rows);
  return { tables: [...tables, restartTable(restarts)], charts };
}

interface Restart extends Usage {
  readonly seconds: number;
  /** How often a leader that was still replaying its log gave way to a node that had finished. */
  readonly transfers: number;
}

/** Kills all nodes, and measures the time from their start to the first linearizable read. */
async function restart(store: BalsaStore): Promise<Restart> {
  const { name, nodes, client } = store;
  await Promise.all(nodes.ids.map((id) => nodes.kill(id)));
  const startMs = performance.now();
  for (const id of nodes.ids) nodes.start(id);
  await client.get("key");
  const seconds = (performance.now() - startMs) / 1000;
  const usage = await usageOf(name, store);
  const transfers = nodes.ids.flatMap((id) => nodes.log(id).match(/ leaderStalled: /g) ?? []).length;
  return { ...usage, seconds, transfers };
}

function restartTable(restarts: readonly Restart[]): Table {
  return {
    title: "A restart of all nodes after that load",
    note: "until the first linearizable read; one election is necessary, " +
      "and one more for each transfer to a node that has replayed its log sooner",
    columns: ["store", "seconds", "peak MiB", "transfers", "elections"],
    rows: [...Map.groupBy(restarts, ({ name }) => name)].map(([name, runs]) => [
      name,
      shownRange(runs.map((run) => run.seconds)),
      shownRange(runs.map((run) => run.peakMebibytes)),
      runs.map((run) => run.transfers).join(", "),
      runs.map((run) => run.elections).join(", "),
    ]),
  };
}

/** Measures Balsa for as long as a backup takes, and for as long as a follower catches up. */
export async function steadyBulk(sizes: Sizes): Promise<Findings> {
  const { seconds, trials } = sizes;
  const records = recordsOf(sizes);
  const rows: Row[] = [];
  for (const start of inBothOrders(await balsaStores(), trials)) {
    await using stack = new AsyncDisposableStack();
    const store = await start(stack, records);
    const { name, nodes, client, steady } = store;
    await steady(seconds);
    rows.push(await rowOf(`${name}, during a backup`, store, await steadyPuts(client, records, backUp(nodes))));

    const leader = await nodes.leader();
    const follower = nodes.ids.find((id) => id !== leader) ?? leader;
    await nodes.kill(follower);
    // The follower misses as many bytes as the store holds.
    await fill(client, records);
    await steady(seconds);
    nodes.start(follower);
    const latencies = await steadyPuts(client, records, catchUp(nodes, follower));
    rows.push(await rowOf(`${name}, during a catch-up`, store, latencies));
  }
  return findingsOf("Latency at a steady rate, beside bulk transfers", sizes, rows);
}

/** Measures Balsa while a killed leader returns, and while a new member catches up. */
export async function steadyRecovery(sizes: Sizes): Promise<Findings> {
  const records = recordsOf(sizes);
  const rows: Row[] = [];
  for (const start of inBothOrders(await balsaStores(), sizes.trials)) {
    await using stack = new AsyncDisposableStack();
    const store = await start(stack, records);
    const { name, nodes, client } = store;
    const measure = async (phase: string, period: Promise<void>): Promise<void> => {
      rows.push(await rowOf(`${name}, ${phase}`, store, await steadyPuts(client, records, period)));
    };
    await measure("undisturbed", sleep(1000 * lengthFactor * sizes.seconds));

    const leader = await nodes.leader();
    await nodes.kill(leader);
    nodes.start(leader);
    await measure("a killed leader returns", catchUp(nodes, leader));
    await measure("a new member catches up", store.addMember());
  }
  return findingsOf("Latency at a steady rate, while nodes recover", sizes, rows);
}

/** Measures the table of Deno KV beside the store. */
export function steadyTables(sizes: Sizes): Promise<Findings> {
  return measureGrowing("Latency at a steady rate, of the store and Deno KV", [storeTable, denoKvTable], sizes);
}

/** Measures a `ReplicatedMap`. It is on the heap, so it holds fewer records than the other tables. */
export function steadyMap(sizes: Sizes): Promise<Findings> {
  return measureGrowing("Latency at a steady rate, of a ReplicatedMap", [replicatedMap], sizes);
}

/** Measures each table once, at several sizes. */
async function measureGrowing(title: string, tables: readonly StartTable[], sizes: Sizes): Promise<Findings> {
  const { record } = recordsOf(sizes);
  const rows: Row[] = [];
  for (const start of tables) {
    await using stack = new AsyncDisposableStack();
    const table = start(stack, record);
    const servers = { nodes: table.nodes, elections: await electionCounter(table.nodes) };
    const client = { put: (key: string) => table.put([key]) };
    let filledKeys = 0;
    for (const keys of tableShares.map((share) => Math.ceil(share * sizes.keys))) {
      await grow(table, filledKeys, keys);
      filledKeys = keys;
      await steadyPuts(client, { keys, record }, sleep(1000 * sizes.seconds));
      const latencies = await steadyPuts(client, { keys, record }, sleep(1000 * lengthFactor * sizes.seconds));
      rows.push(await rowOf(`${table.name}, ${shownNumber(keys)} records`, servers, latencies));
    }
    // A large table takes snapshots too rarely for a measurement to meet one. A backup encodes the same frames.
    const latencies = await steadyPuts(client, { keys: filledKeys, record }, backUp(table.nodes));
    rows.push(await rowOf(`${table.name}, during a backup`, servers, latencies));
  }
  return findingsOf(title, sizes, rows);
}

async function grow(table: GrowingTable, fromKeys: number, toKeys: number): Promise<void> {
  for (let first = fromKeys; first < toKeys; first += keysPerCommand) {
    const length = Math.min(keysPerCommand, toKeys - first);
    await table.put(Array.from({ length }, (_, at) => keyOf(first + at)));
  }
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

/** Waits until a follower has applied what the other nodes had a moment before. */
async function catchUp(nodes: ProcessCluster, follower: string): Promise<void> {
  const others = nodes.ids.filter((id) => id !== follower);
  await until(`${follower} to catch up`, async () => {
    const statuses = await Promise.all(others.map((id) => nodes.status(id)));
    const target = Math.max(...statuses.map((status) => status?.lastApplied ?? Infinity));
    await sleep(pollMs);
    return ((await nodes.status(follower))?.lastApplied ?? 0) >= target;
  }, { timeoutMs: 600_000 });
}

function findingsOf(title: string, sizes: Sizes, rows: readonly Row[]): Findings {
  const { keys, record, ttlMs } = recordsOf(sizes);
  const contents = `${shownNumber(keys)} records of ${record.length} bytes${ttlMs === undefined ? "" : " with a TTL"}`;
  const summaries = [...Map.groupBy(rows, ({ name }) => name)].map(([name, runs]) => {
    const metrics = ["p50Ms", "p99Ms", "p999Ms", "maxMs", "peakMebibytes"] as const;
    const seconds = shownRange(runs.map(({ calls }) => calls / steadyPerSecond));
    const elections = runs.map((run) => run.elections).filter(Number.isFinite).join(", ");
    return [name, seconds, ...metrics.map((metric) => shownRange(runs.map((run) => run[metric]))), elections];
  });
  return {
    tables: [{
      title,
      note: `${contents}; ${steadyPerSecond} puts a second, counted from when each was due; ` +
        "medians and ranges of the trials; the elections of each trial, including its fill",
      columns: ["store", "seconds", "p50 ms", "p99 ms", "p99.9 ms", "max ms", "peak MiB", "elections"],
      rows: summaries,
    }],
    charts: [],
  };
}
