/**
 * Workloads on JSON records of 1 kB. `../peers/etcd_records.go` has the same ones for etcd's client.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { fail, runCount } from "../load.ts";

export const inFlight = 64;
export const fillInFlight = 256;
export const steadyPerSecond = 2_000;
const maxScanned = 100;
const largeKeys = 200;
/** It covers 7 % of the keys. */
export const watchedPrefix = "user4";
/** No key expires during a run, so that all reads find a record. */
const mixTtlMs = 3_600_000;

function recordOf(text: string): string {
  const fields = Array.from({ length: 10 }, (_, at) => [`field${at}`, text.padEnd(90, "x")]);
  return JSON.stringify(Object.fromEntries(fields));
}

export const record = recordOf("Ann");

/** What a store is filled with. */
export interface Records {
  readonly keys: number;
  readonly record: string;
  /** The TTL of each key. Only Balsa applies it. */
  readonly ttlMs?: number;
}

/** A random mix of one kind of read and one kind of write. */
export interface Mix {
  /** Selects the mix in `--mixes`. */
  readonly letter: string;
  readonly name: string;
  readonly readShare: number;
  readonly read: "get" | "scan";
  /** "modify" is a get and then a put. As in YCSB, the two are not atomic. */
  readonly write: "update" | "insert" | "modify" | "large";
  readonly record: string;
  /** Whether a tenth of the keys have a TTL, and {@link watchedPrefix} is watched. */
  readonly hasTtlsAndWatch?: boolean;
}

const usual = { read: "get", write: "update", record } as const;

/** A to F are YCSB's core workloads. The last two come last, because they change the stored values. */
export const allMixes: readonly Mix[] = [
  { ...usual, letter: "A", name: "A: half reads", readShare: 0.5 },
  { ...usual, letter: "B", name: "B: 95 % reads", readShare: 0.95 },
  { ...usual, letter: "C", name: "C: only reads", readShare: 1 },
  { ...usual, letter: "E", name: "E: short scans", readShare: 0.95, read: "scan", write: "insert" },
  { ...usual, letter: "F", name: "F: read-modify-write", readShare: 0.5, write: "modify" },
  { ...usual, letter: "T", name: "A, TTLs and a watch", readShare: 0.5, hasTtlsAndWatch: true },
  { ...usual, letter: "U", name: "A, not ASCII", readShare: 0.5, record: recordOf("Zoë – 5 €") },
  { ...usual, letter: "L", name: "puts of 100 kB", readShare: 0, write: "large", record: record.repeat(100) },
];

/** Selects the mix of `web_app.ts`, which only Balsa runs. */
export const webAppLetter = "W";

/** A store's client in this process. */
export interface RecordClient {
  get(key: string): Promise<unknown>;
  scan(from: string, limit: number): Promise<unknown>;
  put(key: string, value: string, ttlMs?: number): Promise<unknown>;
  /** Puts a new key, so that scans find it. */
  insert(key: string, value: string): Promise<unknown>;
}

/** Scatters consecutive numbers, so that popular keys are not neighbours. */
export function keyOf(number: number): string {
  return `user${String(Math.imul(number, 2654435761) >>> 0).padStart(10, "0")}`;
}

/** Chooses the key of rank n with a probability near 1/n, as Zipf's law does. */
function skewedKey(keys: number): string {
  return keyOf(Math.floor(keys ** Math.random()) - 1);
}

export function randomBelow(bound: number): number {
  return Math.floor(bound * Math.random());
}

/** Inserts the records that the workloads expect. */
export async function fill(client: RecordClient, { keys, record }: Records): Promise<void> {
  let serial = 0;
  await runCount(fillInFlight, keys, (done) => void client.insert(keyOf(serial++), record).then(done, fail));
}

function ttlOf(key: string): number | undefined {
  return key.endsWith("7") ? mixTtlMs : undefined;
}

/** Gives a tenth of the keys a TTL, for as long as `stack` lives. */
export async function addTtls(stack: AsyncDisposableStack, client: RecordClient, records: Records): Promise<void> {
  const keys = Array.from({ length: records.keys }, (_, number) => keyOf(number)).filter(ttlOf);
  const putAll = async (ttlMs?: number): Promise<void> => {
    const rest = [...keys];
    const putNext = (): Promise<unknown> => client.put(rest.pop() ?? "", records.record, ttlMs);
    await runCount(fillInFlight, keys.length, (done) => void putNext().then(done, fail));
  };
  await putAll(mixTtlMs);
  stack.defer(() => putAll());
}

/** Makes one call of a mix. */
export function mixedCall(client: RecordClient, keys: number, mix: Mix): Promise<unknown> {
  const key = skewedKey(keys);
  if (Math.random() < mix.readShare) {
    return mix.read === "scan" ? client.scan(key, 1 + randomBelow(maxScanned)) : client.get(key);
  }
  switch (mix.write) {
    case "update":
      return client.put(key, mix.record, mix.hasTtlsAndWatch ? ttlOf(key) : undefined);
    case "insert":
      return client.insert(keyOf(randomBelow(2 ** 32)), mix.record);
    case "modify":
      return client.get(key).then(() => client.put(key, mix.record));
    case "large":
      return client.put(`large${randomBelow(largeKeys)}`, mix.record);
  }
}

/** The result of {@link steadyPuts}. */
export type Latencies = Readonly<Record<"calls" | "p50Ms" | "p99Ms" | "p999Ms" | "maxMs", number>>;

/**
 * Starts puts at a fixed rate until `period` settles. Each latency counts from when the put was due, so a stall counts
 * for every put that it delays.
 */
export async function steadyPuts(
  client: Pick<RecordClient, "put">,
  { keys, record }: Records,
  period: Promise<unknown>,
): Promise<Latencies> {
  const puts: Promise<number>[] = [];
  const startMs = performance.now();
  const nextDueMs = (): number => startMs + 1000 * puts.length / steadyPerSecond;
  let isOver = false;
  const offer = async (): Promise<void> => {
    while (!isOver) {
      await sleep(1);
      while (nextDueMs() <= performance.now()) {
        const dueMs = nextDueMs();
        puts.push(client.put(skewedKey(keys), record).then(() => performance.now() - dueMs));
      }
    }
  };
  await Promise.all([offer(), period.finally(() => isOver = true)]);
  const sorted = Float64Array.from(await Promise.all(puts)).sort();
  const at = (share: number): number => sorted[Math.ceil(share * sorted.length) - 1] ?? NaN;
  return { calls: sorted.length, p50Ms: at(0.5), p99Ms: at(0.99), p999Ms: at(0.999), maxMs: at(1) };
}
