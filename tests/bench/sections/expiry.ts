/**
 * Measures how long a put waits while many keys expire at once, and whether expiry keeps pace with puts.
 *
 * @module
 */
import { setTimeout as delay } from "node:timers/promises";
import { fail, LoadedCluster, runCount } from "../load.ts";
import { measure } from "../measure.ts";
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

/** Writes new keys with a TTL as fast as possible, for 20 times `seconds`, and samples how overdue the oldest key is. */
export async function steadyExpiry({ seconds }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  await using reader = cluster.nodes.client();
  const [ttlMs, totalSeconds] = [1_000, 20 * seconds];
  let serial = 0;
  let isWriting = true;
  const writing = measure(concurrency, totalSeconds, (done) => {
    // The value is the time of the call, so the lateness includes the time that the put took.
    cluster.clerk.put(`s/${1e9 + serial++}`, String(Math.floor(performance.now())), { ttlMs }).then(done, fail);
  }).finally(() => isWriting = false);
  let [overdueMs, keys] = [0, 0];
  while (isWriting) {
    await delay(100);
    const askedMs = performance.now();
    const [{ entries }, count] = await Promise.all([
      reader.range({ prefix: "s/", limit: 1 }),
      reader.count({ prefix: "s/" }),
    ]);
    overdueMs = Math.max(overdueMs, askedMs - ttlMs - Number(entries[0]?.value ?? askedMs));
    keys = Math.max(keys, count);
  }
  const { perSecond, p99Ms } = await writing;
  return {
    tables: [{
      title: `Puts of new keys with a TTL of ${ttlMs} ms, for ${totalSeconds} s`,
      note: `three nodes; ${concurrency} puts in flight; the goal is that no key is more than 1000 ms overdue`,
      columns: ["puts/s", "p99 ms", "maximum keys", "maximum overdue ms"],
      rows: [[perSecond, p99Ms, keys, overdueMs]],
    }],
    charts: [],
  };
}
