/**
 * `single.ts SECONDS DIRECTORY`: one node in the caller's process, beside `node:sqlite` and Deno KV on local files. Prints
 * a {@link SingleResults} as JSON. Runs on Deno with `--unstable-kv`, on Node and on Bun.
 *
 * @module
 */
/// <reference lib="deno.unstable" />
import process from "node:process";
import { DatabaseSync } from "node:sqlite";
import { KvServer } from "../../../mod.ts";
import { inTurns } from "../measure.ts";

/** For each load, the calls per second in each trial of Balsa, SQLite and, if there is one, Deno KV. */
export type SingleResults = readonly { call: string; inFlight: number; perSecond: number[][] }[];

interface Store {
  put(key: string, value: string): unknown;
  get(key: string): Promise<string> | string;
  getJson(key: string): unknown;
  /** Returns {@link pageKeys} keys and values. */
  range(from: string): Promise<readonly unknown[]> | readonly unknown[];
}

const trials = 6;
const pageKeys = 20;
const small = "v".repeat(100);
const document = JSON.stringify({ name: "x".repeat(989) });

const seconds = Number(process.argv[2]);
const directory = process.argv[3] ?? "";
/** Of each size. With 2 seconds, the store is large enough to pack its entries. */
const records = Math.min(20_000, Math.ceil(10_000 * seconds) + pageKeys);
const keysOf = (prefix: string): string[] =>
  Array.from({ length: records }, (_, at) => prefix + `${at}`.padStart(6, "0"));
const smallKeys = keysOf("small/");
const documentKeys = keysOf("document/");
const anyOf = (keys: readonly string[]): string => keys[Math.floor(Math.random() * (records - pageKeys))] ?? "";

/** Calls `write` with all records, in batches. */
async function fill(write: (keys: readonly string[], value: string) => unknown): Promise<void> {
  for (let from = 0; from < records; from += 500) {
    await write(smallKeys.slice(from, from + 500), small);
    await write(documentKeys.slice(from, from + 500), document);
  }
}

async function openBalsa(server: KvServer): Promise<Store> {
  const clerk = server.clerk();
  await fill((keys, value) => Promise.all(keys.map((key) => clerk.put(key, value))));
  return {
    put: (key, value) => clerk.put(key, value),
    get: (key) => clerk.get(key),
    getJson: (key) => clerk.getJson(key),
    range: async (from) => (await clerk.range({ from, limit: pageKeys })).entries,
  };
}

async function openSqlite(): Promise<Store> {
  const database = new DatabaseSync(`${directory}/sqlite`);
  database.exec("pragma journal_mode = wal; pragma synchronous = full");
  database.exec("create table records (key text primary key, value text) without rowid");
  const upsert = database.prepare("insert or replace into records values (?, ?)");
  const select = database.prepare("select value from records where key = ?");
  const page = database.prepare(`select key, value from records where key >= ? order by key limit ${pageKeys}`);
  database.exec("begin");
  await fill((keys, value) => keys.forEach((key) => upsert.run(key, value)));
  database.exec("commit; pragma wal_checkpoint(truncate)");
  const get = (key: string): string => select.get(key)?.["value"] as string;
  return {
    put: (key, value) => upsert.run(key, value),
    get,
    getJson: (key) => JSON.parse(get(key)),
    range: (from) => page.all(from),
  };
}

async function openDenoKv(): Promise<Store> {
  const kv = await Deno.openKv(`${directory}/kv`);
  await fill((keys, value) => keys.reduce((all, key) => all.set([key], value), kv.atomic()).commit());
  const get = async (key: string): Promise<string> => (await kv.get<string>([key])).value ?? "";
  return {
    put: (key, value) => kv.set([key], value),
    get,
    getJson: async (key) => JSON.parse(await get(key)),
    range: (from) => Array.fromAsync(kv.list({ start: [from], end: ["~"] }, { limit: pageKeys })),
  };
}

function expect(isRight: boolean): void {
  if (!isRight) throw new Error("Cannot go on: a store has returned a wrong result");
}

type Call = (store: Store) => Promise<unknown>;
let puts = 0;
const put: Call = async (store) => await store.put(`written/${puts++ % 100}`, `${puts}`.padEnd(small.length));
const get: Call = async (store) => expect(await store.get(anyOf(smallKeys)) === small);
const loads: readonly [call: string, inFlight: number, Call][] = [
  ["get", 1, get],
  ["get", 64, get],
  ["JSON get of 1 kB", 1, async (store) => expect("name" in Object(await store.getJson(anyOf(documentKeys))))],
  ["range of 20", 1, async (store) => expect((await store.range(anyOf(smallKeys))).length === pageKeys)],
  ["put", 1, put],
  ["put", 64, put],
];

/** Unlike `measure`, this does not time each call: that would take a tenth as long as a get. */
async function callsPerSecond(inFlight: number, call: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  const endMs = startMs + 1_000 * seconds / trials;
  let calls = 0;
  let isOver = false;
  await Promise.all(Array.from({ length: inFlight }, async () => {
    while (!isOver) {
      await call();
      if (++calls % 16 === 0) isOver = performance.now() >= endMs;
    }
  }));
  const perSecond = 1_000 * calls / (performance.now() - startMs);
  // SQLite's trials never yield, so the node has timers to catch up on.
  await new Promise((resolve) => setTimeout(resolve, 10));
  return perSecond;
}

const server = await KvServer.start({ dataDir: `${directory}/balsa`, listen: "127.0.0.1:0", onEvent() {} });
const stores = [await openBalsa(server), await openSqlite(), ..."Deno" in globalThis ? [await openDenoKv()] : []];
const results: SingleResults[number][] = [];
for (const [name, inFlight, call] of loads) {
  const perSecond = await inTurns(stores, trials, (store) => callsPerSecond(inFlight, () => call(store)));
  results.push({ call: name, inFlight, perSecond });
}
await server.close();
process.stdout.write(JSON.stringify(results), () => process.exit());
