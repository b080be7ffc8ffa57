/**
 * Measures how long a put waits while many keys expire at once.
 *
 * @module
 */
import { setTimeout as delay } from "node:timers/promises";
import { fail, LoadedCluster, runCount } from "../load.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";

/** Calls in flight while the store is filled. */
const concurrency = 2_000;

/** The longest wait of a put that is acceptable, in milliseconds. */
const goalMs = 50;

export async function expiry({ puts: keys, seconds }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  const { clerk } = cluster;
  /** Writes all keys, in an order that is unrelated to their sort order. Resolves to the elapsed milliseconds. */
  const fill = (ttlMs: () => number): Promise<number> => {
    let serial = 0;
    return runCount(concurrency, keys, (done) => {
      const key = `s/${(Math.imul(serial++, 0x9e3779b1) >>> 0).toString(36)}`;
      clerk.put(key, "up", { ttlMs: ttlMs() }).then(done, fail);
    });
  };
  /**
   * Makes one put at a time until `isOver` returns true. Returns the number of puts, and the p50, p99 and longest wait.
   */
  const probe = async (isOver: () => boolean): Promise<number[]> => {
    const waitsMs: number[] = [];
    do {
      const startMs = performance.now();
      await clerk.put("probe", "");
      waitsMs.push(performance.now() - startMs);
    } while (!isOver());
    waitsMs.sort((a, b) => a - b);
    return [waitsMs.length, ...[0.5, 0.99, 1].map((share) => waitsMs[Math.ceil(share * waitsMs.length) - 1] ?? NaN)];
  };

  // All keys are written twice. The first pass measures how long writing takes. The second pass gives all keys the same
  // expiry time, late enough for that pass to finish first.
  const fillMs = await fill(() => 86_400_000);
  const endMs = performance.now() + 2 * fillMs + 2_000 * seconds;
  await fill(() => Math.max(1, Math.round(endMs - performance.now())));
  if (performance.now() > endMs - 1_000 * seconds) {
    throw new Error("Cannot measure: the second pass was too slow; try again");
  }
  await delay(endMs - 1_000 * seconds - performance.now());
  const before = await probe(() => performance.now() >= endMs);

  let left = keys;
  const probing = probe(() => left === 0);
  while ((left = await clerk.count({ prefix: "s/" })) > 0) await delay(200);
  const during = await probing;
  const expiryMs = performance.now() - endMs;
  return {
    tables: [{
      title: `Puts while ${keys} keys expire at once`,
      note: `three nodes; one put at a time; the goal is a longest wait of ${goalMs} ms`,
      columns: ["phase", "seconds", "puts", "p50 ms", "p99 ms", "max ms"],
      rows: [["before", seconds, ...before], ["while they expire", expiryMs / 1_000, ...during]],
    }, {
      title: "Keys with a TTL",
      note: `${concurrency} puts in flight`,
      columns: ["written/s", "expired/s"],
      rows: [[1_000 * keys / fillMs, 1_000 * keys / expiryMs]],
    }],
    charts: [],
  };
}
