/**
 * Measures the CPU usage of idle nodes, compared with processes that only exchange heartbeats (`../bare_heartbeat.ts`).
 *
 * @module
 */
import { freePorts } from "../../support/free_ports.ts";
import { untilListening } from "../bare_client.ts";
import { cpuMsOf, LoadedCluster } from "../load.ts";
import { PeerProcesses } from "../peers/processes.ts";
import type { Findings } from "../report.ts";
import { waitMs } from "../shards_load.ts";
import type { Sizes } from "../sizes.ts";

/**
 * The measurement time, as a multiple of `seconds`. It is longer than in other sections because idle nodes use little
 * CPU time, and the OS reports CPU time in 10 ms ticks.
 */
const durationFactor = 10;

/**
 * The warm-up time, as a multiple of `seconds`. V8 keeps compiling hot code for two minutes, and the compilation uses
 * as much CPU as the idle nodes themselves.
 */
const warmUpFactor = 40;

export async function idle({ seconds }: Sizes): Promise<Findings> {
  await using bare = await PeerProcesses.create();
  const script = new URL("../bare_heartbeat.ts", import.meta.url).href;
  const start = (...args: string[]): number =>
    bare.start(Deno.execPath(), ["run", "-A", "--no-config", script, ...args]).pid;
  const ports = freePorts(2);
  const followers = ports.map((port) => start("follower", `${port}`));
  for (const port of ports) await untilListening(port);
  const bareLeader = start("leader", ...ports.map(String));

  await using cluster = await LoadedCluster.start();
  const leader = cluster.nodes.pid(await cluster.nodes.leader());
  const processes = {
    "leader": [leader],
    "followers, on average": cluster.pids.filter((pid) => pid !== leader),
    "bare leader": [bareLeader],
    "bare followers, on average": followers,
  };
  await cluster.clerk.close();
  await waitMs(1_000 * seconds * warmUpFactor);

  const beforeMs = Object.values(processes).map(cpuMsOf);
  await waitMs(1_000 * seconds * durationFactor);
  const rows = Object.entries(processes).map(([name, pids], at) => {
    const tookMs = (cpuMsOf(pids) - (beforeMs[at] ?? NaN)) / pids.length;
    return [name, 100 * tookMs / (1_000 * seconds * durationFactor)];
  });
  return {
    tables: [{
      title: "Idle nodes",
      note: "three nodes without clients; the bare processes exchange heartbeats at the same rate",
      columns: ["process", "% of a processor"],
      rows,
    }],
    charts: [],
  };
}
