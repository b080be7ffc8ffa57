/**
 * Measures whether operations slow down as the store grows. The sections vary the length of the log, the number of
 * keys, the number of Clerks, the number of members, the size of values, and the length of one appended value.
 *
 * @module
 */
import type { KeyMemory } from "../key_memory.ts";
import { Clerks, fail, LoadedCluster, residentBytes, runCount, value } from "../load.ts";
import { measure, type Operation } from "../measure.ts";
import type { Findings, Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";

/** Makes a long run of puts, and measures each tenth of the run separately. */
export async function logLength({ puts }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  const operation = cluster.puts(1000);
  const rows: number[][] = [];
  for (let part = 1; part <= 10; part++) {
    const cpuMs = cluster.cpuMs();
    const tookMs = await runCount(256, puts / 10, operation);
    const { lastApplied } = await cluster.clerk.status(cluster.nodes.addresses[0] ?? "");
    const cpuMicroseconds = (cluster.cpuMs() - cpuMs) / (puts / 10) * 1000;
    rows.push([Math.round(part * puts / 10), lastApplied, Math.round(puts / 10 / tookMs * 1000), cpuMicroseconds]);
  }
  const points = rows.map(([done = 0, , perSecond = 0]) => [done, perSecond] as const);
  return {
    tables: [{
      title: "Length of the log",
      note: "256 in flight, 1,000 keys; an entry holds up to 256 puts; CPU time covers all processes",
      columns: ["puts so far", "entries so far", "puts/s", "CPU us/put"],
      rows,
    }],
    charts: [{ title: "Length of the log", xLabel: "puts so far", yLabel: "puts/s", lines: [{ name: "put", points }] }],
  };
}

/** Measures stores with an increasing number of keys. */
export async function keyCount({ keys, seconds }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  const empty = await followerBytes(cluster);
  const rows: number[][] = [];
  let filled = 0;
  for (const count of [...new Set([Math.ceil(keys / 100), Math.ceil(keys / 10), keys])]) {
    const fill = (done: () => void): void => void cluster.clerk.put(`key${filled++}`, value).then(done, fail);
    await runCount(512, count - filled, fill);
    const put = await measure(256, seconds, cluster.puts(count));
    const get = await measure(256, seconds, cluster.gets(count));
    const perKey = (await followerBytes(cluster) - empty) / count;
    rows.push([count, Math.round(put.perSecond), Math.round(get.perSecond), Math.round(perKey)]);
  }
  const line = (name: string, at: number) => ({
    name,
    points: rows.map((row) => [row[0] ?? 0, row[at] ?? 0] as const),
  });
  return {
    tables: [{
      title: "Keys",
      note: "256 in flight; bytes/key is the growth of a follower's memory, including log, snapshot and garbage",
      columns: ["keys", "puts/s", "gets/s", "bytes/key"],
      rows,
    }, await keyMemory(keys)],
    charts: [{ title: "Keys", xLabel: "keys", yLabel: "ops/s", lines: [line("put", 1), line("get", 2)] }],
  };
}

/** Measures the reachable memory per key, in a separate process that forces garbage collection. */
async function keyMemory(keys: number): Promise<Table> {
  const rows: number[][] = [];
  for (const valueBytes of [10, 100]) {
    const script = new URL("../key_memory.ts", import.meta.url).href;
    const args = ["run", "--quiet", "--no-check", "--v8-flags=--expose-gc", script, String(keys), String(valueBytes)];
    const { stdout } = await new Deno.Command(Deno.execPath(), { args }).output();
    const { bytes, overheadBytes }: KeyMemory = JSON.parse(new TextDecoder().decode(stdout));
    rows.push([keys, valueBytes, bytes, overheadBytes]);
  }
  return {
    title: "Memory per key",
    note: "reachable memory of the store alone",
    columns: ["keys", "value bytes", "total bytes/key", "overhead bytes/key"],
    rows,
  };
}

async function followerBytes({ nodes }: LoadedCluster): Promise<number> {
  const leader = await nodes.leader();
  return residentBytes(nodes.pid(nodes.ids.find((id) => id !== leader) ?? leader));
}

/** Spreads a fixed number of calls in flight over an increasing number of Clerks. */
export async function clerkCount({ clerks: maxClerks, seconds }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  const rows: number[][] = [];
  await using clerks = new Clerks(cluster);
  for (const count of [...new Set([1, Math.ceil(maxClerks / 100), Math.ceil(maxClerks / 10), maxClerks])]) {
    const { perSecond, p50Ms, p99Ms } = await measure(maxClerks, seconds, await clerks.puts(count, 10_000));
    rows.push([count, Math.round(perSecond), p50Ms, p99Ms]);
  }
  return {
    tables: [{
      title: "Clerks",
      note:
        `${maxClerks} puts in flight, all Clerks in one process; each connection needs its own system calls to send and receive`,
      columns: ["Clerks", "puts/s", "p50 ms", "p99 ms"],
      rows,
    }],
    charts: [],
  };
}

/** Measures puts with values from 100 bytes to 1 MiB. */
export async function valueSizes({ seconds }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  const rows: number[][] = [];
  for (const bytes of [100, 1024, 10 * 1024, 100 * 1024, 1024 * 1024]) {
    const inFlight = Math.max(1, Math.min(256, Math.floor(8 * 1024 * 1024 / bytes)));
    const { perSecond, p50Ms, p99Ms } = await measure(inFlight, seconds, cluster.puts(20, "v".repeat(bytes)));
    rows.push([bytes, inFlight, Math.round(perSecond), perSecond * bytes / 1e6, p50Ms, p99Ms]);
  }
  const points = rows.map(([bytes = 0, , , rate = 0]) => [bytes, rate] as const);
  return {
    tables: [{
      title: "Size of values",
      note: "20 keys",
      columns: ["bytes", "in flight", "puts/s", "MB/s", "p50 ms", "p99 ms"],
      rows,
    }],
    charts: [{ title: "Size of values", xLabel: "bytes", yLabel: "MB/s", lines: [{ name: "put", points }] }],
  };
}

/** Makes a long run of ten-byte appends to one key, and measures each tenth of the run separately. */
export async function oneKey({ appends }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  const rows: number[][] = [];
  const operation: Operation = (done) => void cluster.clerk.append("long", "0123456789").then(done, fail);
  for (let part = 1; part <= 10; part++) {
    const tookMs = await runCount(256, Math.floor(appends / 10), operation);
    rows.push([part * Math.floor(appends / 10), tookMs, Math.round(appends / 10 / tookMs * 1000)]);
  }
  return {
    tables: [{
      title: "Appends to one key",
      note: "256 in flight; each tenth takes the same time if the cost of an append is constant",
      columns: ["appends so far", "ms for this tenth", "appends/s"],
      rows,
    }],
    charts: [],
  };
}

/** Measures clusters of increasing size. */
export async function memberCount({ members, seconds }: Sizes): Promise<Findings> {
  const rows: number[][] = [];
  for (const count of members) {
    await using cluster = await LoadedCluster.start(count);
    const { perSecond, p50Ms, p99Ms } = await measure(256, seconds, cluster.puts(10_000));
    rows.push([count, Math.round(perSecond), p50Ms, p99Ms, perSecond / (rows[0]?.[1] ?? perSecond)]);
  }
  const points = rows.map(([count = 0, perSecond = 0]) => [count, perSecond] as const);
  return {
    tables: [{
      title: "Members",
      note: "256 in flight, all members on this machine",
      columns: ["members", "puts/s", "p50 ms", "p99 ms", "ratio to first row"],
      rows,
    }],
    charts: [{ title: "Members", xLabel: "members", yLabel: "puts/s", lines: [{ name: "put", points }] }],
  };
}
