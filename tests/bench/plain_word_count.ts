/**
 * The baseline for a MapReduce job: word count without Balsa. Each thread counts its share of the files in a Map, and
 * the totals are written in sorted order. Arguments: `THREADS OUTPUT FILE…`.
 *
 * @module
 */
import { readFileSync, writeFileSync } from "node:fs";
import { parentPort, Worker, workerData } from "node:worker_threads";

type Counts = Map<string, number>;

function countWords(paths: readonly string[]): Counts {
  const counts: Counts = new Map();
  for (const path of paths) {
    for (const [word] of readFileSync(path, "utf8").matchAll(/(?:\p{Letter}[\p{Mark}\p{Join_Control}]*)+/gu)) {
      counts.set(word, (counts.get(word) ?? 0) + 1);
    }
  }
  return counts;
}

function countInThread(paths: readonly string[]): Promise<Counts> {
  const thread = new Worker(new URL(import.meta.url), { workerData: paths });
  return new Promise((resolve, reject) => thread.once("message", resolve).once("error", reject));
}

async function main([threads = "", output = "", ...paths]: readonly string[]): Promise<void> {
  const shares = Array.from({ length: Number(threads) }, (_, index) => {
    return paths.filter((_, path) => path % Number(threads) === index);
  });
  const [sums = new Map(), ...others] = await Promise.all(shares.map(countInThread));
  for (const counts of others) for (const [word, count] of counts) sums.set(word, (sums.get(word) ?? 0) + count);
  writeFileSync(output, [...sums.keys()].sort().map((word) => `${word}\t${sums.get(word)}\n`).join(""));
}

if (parentPort !== null) parentPort.postMessage(countWords(workerData));
else if (import.meta.main) await main(Deno.args);
