/**
 * `deno task bench:sqlite [deno|node] [MEGABYTES]…` measures `examples/sqlite.ts` as three processes. Linux only.
 *
 * It compares inserts over HTTP with those of one plain SQLite, in alternating turns. It then grows the database to each
 * size, kills and restarts each node, and replaces one node's disk. The peak is the highest `VmHWM` of any node so far.
 * A restart scans the log since the last snapshot, which grows to a quarter of the database.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { freePorts } from "../support/free_ports.ts";
import { postSql, SqliteExample } from "../support/sqlite_example.ts";
import { Subprocess } from "../support/subprocess.ts";
import { median } from "./measure.ts";
import { type Turn, untilLevel } from "./warm_up.ts";

const runtime = Deno.args[0] === "node" ? "node" : "deno";
const sizes = Deno.args.length > 1 ? Deno.args.slice(1).map(Number) : [100, 1_000];
const turnMs = 2_000;
const warmUpTurns = 3;
const nodes = [1, 2, 3];
const insertOf = (bytes: number): string[] => ["INSERT INTO items VALUES (?)", "v".repeat(bytes)];
const medianOf = (values: number[]): number => Math.round(median(values));

await using example = await SqliteExample.prepare();
let loadedCalls = 0;
let peakMebibytes = 0;

async function insertTurn(url: string, inFlight: number): Promise<Turn> {
  const startMs = performance.now();
  let count = 0;
  await Promise.all(Array.from({ length: inFlight }, async () => {
    while (performance.now() < startMs + turnMs) {
      const { status } = await postSql(`${url}/execute`, [insertOf(100)]);
      if (status === 200) count++;
    }
  }));
  return { calls: count, perSecond: 1_000 * count / (performance.now() - startMs) };
}

async function compareInserts(): Promise<void> {
  const [port] = freePorts(1);
  const program = fileURLToPath(new URL("plain_sqlite.ts", import.meta.url));
  await using server = new Subprocess([Deno.execPath(), "run", "-A", program, `${example.dataDir(0)}.db`, `${port}`]);
  await server.prints("listening");
  const plainUrl = `http://127.0.0.1:${port}`;
  await untilLevel([plainUrl, ...nodes.map((node) => example.url(node))], warmUpTurns, (url) => insertTurn(url, 64));
  console.log("| In flight | Replicated, inserts/s | Plain, inserts/s |");
  for (const inFlight of [64, 1]) {
    const replicated: number[] = [];
    const plain: number[] = [];
    for (const node of nodes) {
      replicated.push((await insertTurn(example.url(node), inFlight)).perSecond);
      plain.push((await insertTurn(plainUrl, inFlight)).perSecond);
    }
    console.log(`| ${inFlight} | ${medianOf(replicated)} | ${medianOf(plain)} |`);
  }
}

/** Each call inserts 100 rows of 1 kB. */
async function growTo(megabytes: number): Promise<void> {
  const statements = Array(100).fill(insertOf(1_000));
  await Promise.all(nodes.map(async (node) => {
    while (loadedCalls < 10 * megabytes) {
      const { error } = await example.call(node, `/execute?id=${loadedCalls++}`, ...statements);
      if (error !== undefined) throw new Error(`Cannot load the database: ${error}`);
    }
  }));
}

function recordPeak(): void {
  peakMebibytes = Math.max(peakMebibytes, example.peakMebibytes);
}

/** Returns the time from the start of the process to its first linearizable read. */
async function restartMs(node: number, { losesDisk = false } = {}): Promise<number> {
  recordPeak();
  await example.kill(node);
  if (losesDisk) example.loseDisk(node);
  const startMs = performance.now();
  example.start(node, runtime);
  await example.call(node, "/query", ["SELECT max(rowid) FROM items"]);
  return Math.round(performance.now() - startMs);
}

for (const node of nodes) example.start(node, runtime);
for (const node of nodes) await example.call(node, "/execute?id=schema", ["CREATE TABLE items (value TEXT)"]);
await compareInserts();

console.log("\n| MB | Restarts, ms | Lost disk, ms | Peak, MiB |");
for (const megabytes of sizes) {
  await growTo(megabytes);
  const restarts: number[] = [];
  for (const node of nodes) restarts.push(await restartMs(node));
  const lostDiskMs = await restartMs(3, { losesDisk: true });
  recordPeak();
  console.log(`| ${megabytes} | ${restarts.join(", ")} | ${lostDiskMs} | ${peakMebibytes} |`);
}
