/**
 * Mixes of reads and writes on records of 1 kB, beside Valkey and etcd. The stores take turns in alternating order.
 *
 * A turn with writes spans whole snapshot cycles: after its share of the seconds, it goes on until each server has saved
 * a snapshot or rewritten its log. So it ends as it began, and leaves no snapshot for later.
 *
 * The next store starts once the servers are idle. All CPU time that they use between their turns counts against their
 * rate, as if it had kept all cores busy.
 *
 * @module
 */
import { setTimeout as sleep } from "node:timers/promises";
import { cpuMsOf } from "../load.ts";
import { inTurns, median } from "../measure.ts";
import { showStep } from "../progress.ts";
import { untilNextSnapshots } from "../records/snapshot_cycles.ts";
import { allStores, type Store } from "../records/stores.ts";
import { webAppMix } from "../records/web_app.ts";
import { allMixes, inFlight, type Mix, record, webAppLetter } from "../records/workloads.ts";
import { type Findings, shownNumber, shownRange, type Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const maxTurns = 6;
/** A turn gives up waiting for a snapshot after this multiple of its seconds. */
const maxStretch = 40;
/** Servers are idle once they have used at most `idleCpuMs` of CPU time within `pollMs`. */
const idleCpuMs = 20;
const pollMs = 250;

interface Turn {
  readonly perSecond: number;
  readonly p99Ms: number;
  readonly cpuMicroseconds: number;
  /** Whether it ended with a snapshot of every server. */
  readonly isWholeCycle: boolean;
}

/** The CPU time that a store's servers had used when their last turn was over, by their process ids. */
type CountedCpuMs = Map<Store["pids"], number>;

async function untilIdle(pids: readonly number[]): Promise<void> {
  while (true) {
    const beforeMs = cpuMsOf(pids);
    await sleep(pollMs);
    const usedMs = cpuMsOf(pids) - beforeMs;
    if (Number.isNaN(usedMs) || usedMs <= idleCpuMs) return;
  }
}

/** Resolves when a turn is over, to whether it ends with a snapshot. */
async function endOfTurn({ newestSnapshots }: Store, mix: Mix, seconds: number): Promise<boolean> {
  await sleep(1000 * seconds);
  // The few inserts between scans would take minutes to cause a snapshot.
  const causesSnapshots = mix.readShare < 1 && mix.read !== "scan";
  if (!causesSnapshots || newestSnapshots === undefined) return false;
  return await untilNextSnapshots(newestSnapshots, maxStretch * 1000 * seconds);
}

async function takeTurn(store: Store, mix: Mix, seconds: number, counted: CountedCpuMs): Promise<Turn> {
  const end = endOfTurn(store, mix, seconds);
  const startCpuMs = cpuMsOf(store.pids);
  const { calls, perSecond, p99Ms } = await store.mix(mix, seconds, end);
  const loadedCpuMs = cpuMsOf(store.pids) - startCpuMs;
  await untilIdle(store.pids);
  const endCpuMs = cpuMsOf(store.pids);
  const cpuMs = endCpuMs - (counted.get(store.pids) ?? startCpuMs);
  counted.set(store.pids, endCpuMs);
  const backgroundSeconds = (cpuMs - loadedCpuMs || 0) / 1000 / navigator.hardwareConcurrency;
  return {
    perSecond: calls / (calls / perSecond + backgroundSeconds),
    p99Ms,
    cpuMicroseconds: 1000 * cpuMs / calls,
    isWholeCycle: await end,
  };
}

/** Returns a row for each store that supports the mix. */
async function measureMix(mix: Mix, all: readonly Store[], turns: number, seconds: number): Promise<Table["rows"]> {
  await using stack = new AsyncDisposableStack();
  const stores = all.filter((store) => store.supports?.(mix) ?? true);
  for (const store of mix.hasTtlsAndWatch ? stores : []) await store.addTtlsAndWatch?.(stack);
  const counted: CountedCpuMs = new Map();
  const results = await inTurns(stores, turns, (store) => takeTurn(store, mix, seconds, counted));
  const [base = []] = results;
  return results.map((own, at) => [
    mix.name,
    stores[at]?.name ?? "",
    shownRange(own.map(({ perSecond }) => perSecond)),
    median(own.map(({ p99Ms }) => p99Ms)),
    median(own.map(({ cpuMicroseconds }) => cpuMicroseconds)),
    `${own.filter(({ isWholeCycle }) => isWholeCycle).length} of ${own.length}`,
    shownRange(own.map(({ perSecond }, turn) => (base[turn]?.perSecond ?? NaN) / perSecond)),
  ]);
}

async function compareStores(chosen: readonly Mix[], keys: number, turns: number, seconds: number): Promise<Table> {
  await using stack = new AsyncDisposableStack();
  const stores: Store[] = [];
  for (const start of await allStores()) stores.push(await start(stack, { keys, record }));
  if (stores[0]?.byLease) stores.push(stores[0].byLease);
  const rows: Table["rows"][number][] = [];
  for (const mix of chosen) {
    showStep(mix.name);
    rows.push(...await measureMix(mix, stores, turns, seconds));
  }
  return {
    title: "Mixes of reads and writes",
    note: `${shownNumber(keys)} records of 1 kB; ${inFlight} calls in flight; Valkey's reads confirm no leader`,
    columns: ["mix", "store", "calls/s (range)", "p99 ms", "servers' µs", "whole cycles", "Balsa's speed (range)"],
    rows,
  };
}

/** Measures each mix on each store for at least `seconds` in all. */
export async function mixes({ keys, seconds, trials, mixes: letters }: Sizes): Promise<Findings> {
  const chosen = allMixes.filter(({ letter }) => letters.includes(letter));
  const turns = Math.min(trials, maxTurns);
  const tables: Table[] = [];
  if (chosen.length > 0) tables.push(await compareStores(chosen, keys, turns, seconds / turns));
  if (letters.includes(webAppLetter)) {
    showStep("a web app");
    tables.push(await webAppMix(keys, turns, seconds / turns));
  }
  return { tables, charts: [] };
}
