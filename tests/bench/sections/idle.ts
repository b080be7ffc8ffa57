/**
 * What nodes cost while nothing happens, beside a bare echo of heartbeats.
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

/** Times that a measurement is as long as others: it counts few milliseconds, and the system tells tens of them. */
const patience = 10;

/** The same for the time before it: V8 compiles what runs often, for two minutes, and that costs as much as the nodes do later. */
const settling = 40;

export async function idle({ seconds }: Sizes): Promise<Findings> {
  await using bare = await PeerProcesses.create();
  const script = new URL("../bare_heartbeat.ts", import.meta.url).href;
  const start = (...words: string[]): number =>
    bare.start(Deno.execPath(), ["run", "-A", "--no-config", script, ...words]).pid;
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
  await waitMs(1_000 * seconds * settling);

  const beforeMs = Object.values(processes).map(cpuMsOf);
  await waitMs(1_000 * seconds * patience);
  const rows = Object.entries(processes).map(([name, pids], at) => {
    const tookMs = (cpuMsOf(pids) - (beforeMs[at] ?? NaN)) / pids.length;
    return [name, 100 * tookMs / (1_000 * seconds * patience)];
  });
  return {
    tables: [{
      title: "Idle nodes",
      note: "three nodes without clients; the bare ones send heartbeats as often, and answer them",
      columns: ["process", "% of a processor"],
      rows,
    }],
    charts: [],
  };
}
