/**
 * Measures the CPU usage of a thousand idle watches, and how long a change takes to reach all of them.
 *
 * @module
 */
import { cpuMsOf, fail, LoadedCluster } from "../load.ts";
import type { Findings } from "../report.ts";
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
