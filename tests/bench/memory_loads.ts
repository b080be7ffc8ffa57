/**
 * Loads that make a node keep more than its store holds, for `quota_memory.ts`.
 *
 * @module
 */
import { collection } from "../../kv/collections/mod.ts";
import { type Clerk, ClerkError, step } from "../../mod.ts";

/** A load for a single node. */
export interface MemoryLoad {
  /** The default quota. With less, the rule's constant part would hide what the load leaves behind. */
  readonly quotaMebibytes: number;
  /** See `slowClock`. Otherwise a slow machine would end the filters before they keep much. */
  readonly slowdown: number;
  /** Runs on an empty store. Resolves to a remark on what it has done. */
  run(connect: () => Clerk, quotaBytes: number): Promise<string>;
}

const writers = 4;
const batchBytes = 500_000;

/** Resolves to false if the store is full. */
async function putAll(clerk: Clerk, keys: readonly string[], value: string | Uint8Array): Promise<boolean> {
  for (;;) {
    try {
      await clerk.transaction({ then: keys.map((key) => step.put(key, value)) });
      return true;
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
      if (error.code === "storeFull") return false;
      if (error.code !== "overloaded") throw error;
    }
  }
}

async function inParallel(count: number, task: () => Promise<void>): Promise<void> {
  await Promise.all(Array.from({ length: count }, task));
}

/** Fills the store again and again with larger values. Before each round, it deletes three of every four keys. */
async function growingValues(connect: () => Clerk): Promise<string> {
  await using clerk = connect();
  let keys: string[] = [];
  let serial = 0;
  for (const bytes of [2_000, 9_000, 40_000, 170_000, 700_000]) {
    const deleted = keys.filter((_, at) => at % 4 > 0);
    keys = keys.filter((_, at) => at % 4 === 0);
    while (deleted.length > 0) await clerk.transaction({ then: deleted.splice(-5_000).map((key) => step.delete(key)) });
    const value = new Uint8Array(bytes).fill(7);
    await inParallel(writers, async () => {
      for (;;) {
        const batch = Array.from({ length: Math.ceil(batchBytes / bytes) }, () => `files/${serial++}`);
        if (!await putAll(clerk, batch, value)) return;
        keys.push(...batch);
      }
    });
  }
  return "";
}

const readers = 16;
/** Each has a connection of its own, so that they keep pace with the filters. */
const rewriters = 12;
const rewrites = 3;

/** Fills nine tenths of the store with records, and rewrites them while more and more readers count with a filter. */
async function filtersBesideRewrites(connect: () => Clerk, quotaBytes: number): Promise<string> {
  const value = JSON.stringify({ state: "done", lines: Array.from({ length: 1_000 }, (_, n) => ({ sku: 1000 + n })) });
  const total = Math.floor(0.9 * quotaBytes / value.length);
  await using clerk = connect();
  const orders = collection(clerk, "orders");
  const stop = new AbortController();
  const { signal } = stop;
  let answers = 0;
  const read = async (): Promise<void> => {
    while (!signal.aborted) {
      try {
        const count = await orders.count({ where: { state: "done" }, signal });
        if (count !== total) throw new Error(`A filter counted ${count} of ${total} records`);
        answers++;
      } catch (error) {
        if (!(error instanceof ClerkError && ["aborted", "overloaded", "timeout"].includes(error.code))) throw error;
      }
    }
  };

  const reading: Promise<void>[] = [];
  let written = 0;
  const writeUpTo = (end: number): Promise<void> =>
    inParallel(rewriters, async () => {
      await using writer = connect();
      while (written < end) {
        const isReaderDue = written >= total * (1 + rewrites * reading.length / readers);
        if (end > total && isReaderDue && reading.length < readers) reading.push(read());
        const length = Math.ceil(batchBytes / value.length);
        const batch = Array.from({ length }, () => `orders/${written++ % total}`);
        if (!await putAll(writer, batch, value)) throw new Error("The records do not fit into the store");
      }
    });
  await writeUpTo(total);
  await writeUpTo((1 + rewrites) * total);
  stop.abort();
  await Promise.all(reading);
  return `${answers} answers`;
}

/** The loads, by name. */
export const memoryLoads: Readonly<Record<string, MemoryLoad>> = {
  "growing values": { quotaMebibytes: 384, slowdown: 1, run: growingValues },
  "filters beside rewrites": { quotaMebibytes: 256, slowdown: 10, run: filtersBesideRewrites },
};
