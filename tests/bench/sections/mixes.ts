/**
 * Mixes of reads and writes on records of 1 kB, beside Valkey and etcd. The stores take turns in alternating order.
 *
 * A turn lasts until the store's servers are idle, so that a snapshot or a rewrite of the log does not slow the next
 * store. The CPU time of that background work counts against the store's rate, as if it had kept all cores busy.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { cpuMsOf } from "../load.ts";
import { inTurns, median } from "../measure.ts";
import { showStep } from "../progress.ts";
import { allStores, type Store } from "../records/stores.ts";
import { allMixes, inFlight, type Mix, record } from "../records/workloads.ts";
import { type Findings, shownNumber, shownRange } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const maxTurns = 4;
/** Servers are idle once they have used at most `idleCpuMs` of CPU time within `pollMs`. */
const idleCpuMs = 20;
const pollMs = 250;

type Turn = Awaited<ReturnType<Store["mix"]>>;

/** Waits until the processes are idle, and returns the CPU time that they have used until then, in milliseconds. */
async function backgroundCpuMs(pids: readonly number[]): Promise<number> {
  let totalMs = 0;
  while (true) {
    const beforeMs = cpuMsOf(pids);
    await sleep(pollMs);
    const usedMs = cpuMsOf(pids) - beforeMs;
    if (Number.isNaN(usedMs) || usedMs <= idleCpuMs) return totalMs;
    totalMs += usedMs;
  }
}

async function takeTurn(store: Store, mix: Mix, seconds: number): Promise<Turn> {
  const { perSecond, p99Ms, cpuMicroseconds } = await store.mix(mix, seconds);
  const calls = perSecond * seconds;
  const backgroundMs = await backgroundCpuMs(store.pids);
  const backgroundSeconds = backgroundMs / 1000 / navigator.hardwareConcurrency;
  return {
    perSecond: calls / (seconds + backgroundSeconds),
    p99Ms,
    cpuMicroseconds: cpuMicroseconds + 1000 * backgroundMs / calls,
  };
}

/** Measures each mix on each store for `seconds` in all. */
export async function mixes({ keys, seconds, trials }: Sizes): Promise<Findings> {
  await using stack = new AsyncDisposableStack();
  const stores: Store[] = [];
  for (const start of await allStores()) stores.push(await start(stack, { keys, record }));
  if (stores[0]?.byLease) stores.push(stores[0].byLease);
  const turns = Math.min(trials, maxTurns);
  const turnSeconds = seconds / turns;
  const rows: (string | number)[][] = [];
  for (const mix of allMixes) {
    showStep(mix.name);
    const results = await inTurns(stores, turns, (store) => takeTurn(store, mix, turnSeconds));
    const [base = []] = results;
    for (const [at, own] of results.entries()) {
      const rate = shownRange(own.map(({ perSecond }) => perSecond));
      const metrics = ["p99Ms", "cpuMicroseconds"] as const;
      const medians = metrics.map((metric) => median(own.map((turn) => turn[metric])));
      const ratios = own.map(({ perSecond }, turn) => (base[turn]?.perSecond ?? NaN) / perSecond);
      const byOrder = [0, 1].map((order) => median(ratios.filter((_, turn) => turn % 2 === order)));
      rows.push([mix.name, stores[at]?.name ?? "", rate, ...medians, byOrder.map(shownNumber).join(", ")]);
    }
  }
  return {
    tables: [{
      title: "Mixes of reads and writes",
      note: `${shownNumber(keys)} records of 1 kB; ${inFlight} calls in flight; Valkey's reads confirm no leader`,
      columns: ["mix", "store", "calls/s (range)", "p99 ms", "servers' µs", "Balsa's speed in each order"],
      rows,
    }],
    charts: [],
  };
}
