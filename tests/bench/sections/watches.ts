/**
 * Measures what watches cost: at rest, for a change that reaches all of them, and for writes of other keys.
 *
 * @module
 */
import { setTimeout as delay } from "node:timers/promises";
import { clerkWatchWaitMs } from "../../../kv/limits.ts";
import { type Cost, cpuMsOf, fail, LoadedCluster, measureCost, probe } from "../load.ts";
import type { Findings } from "../report.ts";
import { median } from "../measure.ts";
import type { Sizes } from "../sizes.ts";

const watchCount = 1_000;
const changes = 30;

export async function watches({ seconds }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  /** Measures the idle CPU usage of all processes, in percent of one core. */
  const idleCpuPercent = async (): Promise<number> => {
    const beforeMs = cluster.cpuMs();
    const idleMs = 1_000 * seconds;
    await new Promise((resolve) => setTimeout(resolve, idleMs));
    return 100 * (cluster.cpuMs() - beforeMs) / idleMs;
  };
  const shareBefore = await idleCpuPercent();
  await using watcher = cluster.nodes.client();
  let missing = 0;
  let received = Promise.withResolvers<void>();
  const all = Array.from({ length: watchCount }, () => watcher.watch({ key: "watched" }));
  await Promise.all(all.map(({ started }) => started));
  const ended = all.map(async (watch) => {
    for await (const _change of watch) if (--missing === 0) received.resolve();
  });
  Promise.all(ended).catch(fail);

  const shareWith = await idleCpuPercent();

  const durations: number[] = [];
  const [nodesBeforeMs, clientBeforeMs] = [cpuMsOf(cluster.pids), cpuMsOf([Deno.pid])];
  for (let change = 0; change < changes; change++) {
    missing = watchCount;
    received = Promise.withResolvers();
    const startMs = performance.now();
    await cluster.clerk.put("watched", String(change));
    await received.promise;
    durations.push(performance.now() - startMs);
  }
  durations.sort((a, b) => a - b);
  const nodesMs = (cpuMsOf(cluster.pids) - nodesBeforeMs) / changes;
  const clientMs = (cpuMsOf([Deno.pid]) - clientBeforeMs) / changes;
  await Promise.all(all.map((watch) => watch.return()));
  return {
    tables: [{
      title: `${watchCount} watches of one key, from one Clerk`,
      note: "CPU at rest covers all processes; latency is measured from a put until all watches have the change",
      columns: ["CPU at rest without them %", "with them %", "p50 ms", "max ms", "CPU ms per change, nodes", "client"],
      rows: [[shareBefore, shareWith, durations[changes / 2] ?? NaN, durations.at(-1) ?? NaN, nodesMs, clientMs]],
    }],
    charts: [],
  };
}

type Phase = Cost & { readonly pauseMs: number };

/** The phases with and without idle watches alternate this often. */
const rounds = 3;

/** Ten idle watches for each of `clerks`, spread over the nodes, beside puts of other keys. */
export async function idleWatches({ seconds, clerks }: Sizes): Promise<Findings> {
  await using cluster = await LoadedCluster.start();
  await using stack = new AsyncDisposableStack();
  const { nodes } = cluster;
  const count = 10 * clerks;
  const watchers = Array.from({ length: 30 }, () => stack.use(nodes.client()));
  const leader = nodes.peers[await nodes.leader()] ?? "";
  // Long enough for every watch to renew its long poll.
  const phaseSeconds = 2 * seconds;
  const phase = async (): Promise<Phase> => {
    const puts = measureCost(cluster.pids, 1_000, phaseSeconds, cluster.puts(10_000));
    const [cost, { maxMs }] = await Promise.all([puts, probe(leader, phaseSeconds)]);
    return { ...cost, pauseMs: maxMs };
  };
  await phase();
  const alone: Phase[] = [];
  const watched: Phase[] = [];
  for (let round = 0; round < rounds; round++) {
    alone.push(await phase());
    const all = Array.from(
      { length: count },
      (_, at) => watchers[at % watchers.length]?.watch({ prefix: `idle/${at}/` }),
    )
      .filter((watch) => watch !== undefined);
    for (const watch of all) watch.next().catch(fail);
    await Promise.all(all.map(({ started }) => started));
    await delay(1_000 * seconds / 3);
    watched.push(await phase());
    await Promise.all(all.map((watch) => watch.return()));
    // A node holds a closed watch's own long poll until it times out.
    await delay(Math.min(clerkWatchWaitMs, 2_000 * seconds));
  }
  const rateOf = (phases: readonly Phase[]): number => median(phases.map(({ perSecond }) => perSecond));
  const rowOf = (watches: number, phases: readonly Phase[]): number[] => [
    watches,
    rateOf(phases),
    rateOf(phases) / rateOf(alone),
    median(phases.map(({ cpuMicroseconds }) => cpuMicroseconds)),
    Math.max(...phases.map(({ pauseMs }) => pauseMs)),
  ];
  return {
    tables: [{
      title: "Puts beside idle watches",
      note:
        `three nodes; 1000 puts in flight; median of ${rounds} rounds; a pause is the time of a stale read at the ` +
        "leader; the goals are a share of 0.95 and a longest pause of 50 ms",
      columns: ["watches", "puts/s", "share", "node CPU µs per put", "longest pause ms"],
      rows: [rowOf(0, alone), rowOf(count, watched)],
    }],
    charts: [],
  };
}
