/**
 * Mixes of reads and writes on records of 1 kB, beside Valkey and etcd. The stores take turns in alternating order.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { inTurns, median } from "../measure.ts";
import { allStores, type Store } from "../records/stores.ts";
import { allMixes, inFlight } from "../records/workloads.ts";
import { type Findings, shownNumber } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const maxTurns = 4;
/** A pause of this share of a turn follows it, in which a store can finish a snapshot. */
const pauseShare = 0.2;

/** Measures each mix on each store for `seconds` in all. */
export async function mixes({ keys, seconds, trials }: Sizes): Promise<Findings> {
  await using stack = new AsyncDisposableStack();
  const stores: Store[] = [];
  for (const start of await allStores()) stores.push(await start(stack, keys));
  if (stores[0]?.byLease) stores.push(stores[0].byLease);
  const turns = Math.min(trials, maxTurns);
  const turnSeconds = seconds / turns;
  const rows: (string | number)[][] = [];
  for (const mix of allMixes) {
    const results = await inTurns(stores, turns, async (store) => {
      await sleep(1000 * pauseShare * turnSeconds);
      return await store.mix(mix, turnSeconds);
    });
    const [base = []] = results;
    for (const [at, own] of results.entries()) {
      const metrics = ["perSecond", "p99Ms", "cpuMicroseconds"] as const;
      const medians = metrics.map((metric) => median(own.map((turn) => turn[metric])));
      const ratios = own.map(({ perSecond }, turn) => (base[turn]?.perSecond ?? NaN) / perSecond);
      const byOrder = [0, 1].map((order) => median(ratios.filter((_, turn) => turn % 2 === order)));
      rows.push([mix.name, stores[at]?.name ?? "", ...medians, byOrder.map(shownNumber).join(", ")]);
    }
  }
  return {
    tables: [{
      title: "Mixes of reads and writes",
      note: `${shownNumber(keys)} records of 1 kB; ${inFlight} calls in flight; Valkey's reads confirm no leader`,
      columns: ["mix", "store", "calls/s", "p99 ms", "servers' µs", "Balsa's speed in each order"],
      rows,
    }],
    charts: [],
  };
}
