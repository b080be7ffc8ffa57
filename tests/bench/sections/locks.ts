/**
 * Measures how fast a contended lock passes from one holder to the next. If etcd is installed, its lock is measured
 * too.
 *
 * @module
 */
import { Lock } from "../../../mod.ts";
import { LoadedCluster } from "../load.ts";
import { EtcdCluster, etcdWithClient } from "../peers/etcd.ts";
import { missingPackages } from "../peers/processes.ts";
import type { Findings } from "../report.ts";
import { median } from "../measure.ts";
import type { Sizes } from "../sizes.ts";

const levels = [2, 8, 200];

/** Acquires the lock, and returns the function that releases it. */
type Contender = () => Promise<() => Promise<unknown>>;

export async function locks({ seconds }: Sizes): Promise<Findings> {
  const rows = await balsaRows(seconds);
  const missing = await missingPackages(etcdWithClient);
  if (missing.length === 0) rows.push(...await etcdRows(seconds));
  return {
    tables: [{
      title: "Handovers of one lock",
      note: "three nodes; each contender has its own connection, releases at once and asks again" +
        (missing.length === 0 ? "" : `; install ${missing.join(" ")} to compare`),
      columns: ["system", "contenders", "handovers/s", "release to acquire, p50 ms", "fewest turns", "most turns"],
      rows,
    }],
    charts: [],
  };
}

async function balsaRows(seconds: number): Promise<(string | number)[][]> {
  await using cluster = await LoadedCluster.start();
  const rows = [];
  for (const count of levels) {
    await using clerks = new AsyncDisposableStack();
    const contenders: Contender[] = [];
    while (contenders.length < count) {
      const clerk = clerks.use(cluster.nodes.client());
      await clerk.put("warm", "");
      const lock = new Lock(clerk, "contended", { leaseMs: 60_000 });
      contenders.push(() => lock.acquire().then((held) => () => held.release()));
    }
    rows.push(["Balsa", count, ...await contend(contenders, seconds)]);
  }
  return rows;
}

async function etcdRows(seconds: number): Promise<(string | number)[][]> {
  await using cluster = await EtcdCluster.start();
  const rows = [];
  for (const count of levels) {
    const { perSecond, p50Ms, minTurns, maxTurns } = await cluster.load("lock", { clients: count, seconds });
    rows.push([cluster.name, count, perSecond, p50Ms, minTurns, maxTurns]);
  }
  return rows;
}

/**
 * Warms up, and then measures for `seconds`. The warm-up lasts at least a third of `seconds`, and until every contender
 * has held the lock.
 */
async function contend(contenders: readonly Contender[], seconds: number): Promise<number[]> {
  const warmUntilMs = performance.now() + seconds * 1000 / 3;
  const cold = new Set(contenders);
  const handoversMs: number[] = [];
  let [releasedMs, endMs] = [0, Infinity];
  const turns = await Promise.all(contenders.map(async (acquire) => {
    let count = 0;
    while (performance.now() < endMs) {
      const release = await acquire();
      const nowMs = performance.now();
      cold.delete(acquire);
      if (endMs === Infinity) endMs = cold.size === 0 && nowMs >= warmUntilMs ? nowMs + seconds * 1000 : Infinity;
      else if (nowMs < endMs) {
        handoversMs.push(nowMs - releasedMs);
        count++;
      }
      releasedMs = performance.now();
      await release();
    }
    return count;
  }));
  return [handoversMs.length / seconds, median(handoversMs), Math.min(...turns), Math.max(...turns)];
}
