/**
 * Calls through `server.clerk()`: to a single node, beside SQLite and Deno KV, and in three instances of an app. The
 * environment variable `RUNTIME` may name a Node (24 or later) or Bun to run them on.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { linesOf } from "../../simulation/swarm.ts";
import { freeAddress } from "../../support/free_ports.ts";
import type { InstanceLoad, InstanceResult } from "../embedded/instance.ts";
import type { SingleResults } from "../embedded/single.ts";
import { inTurns, median } from "../measure.ts";
import { outputOf, PeerProcesses } from "../peers/processes.ts";
import { type Findings, shownRange, type Table } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const instanceTrials = 4;

export async function embedded({ seconds }: Sizes): Promise<Findings> {
  return { tables: [await singleTable(seconds), await instancesTable(seconds)], charts: [] };
}

function commandOf(script: string, ...args: string[]): [program: string, args: string[]] {
  const path = fileURLToPath(new URL(`../embedded/${script}`, import.meta.url));
  const runtime = Deno.env.get("RUNTIME");
  if (runtime !== undefined) return [runtime, [path, ...args]];
  return [Deno.execPath(), ["run", "-A", "--no-config", "--unstable-kv", path, ...args]];
}

async function singleTable(seconds: number): Promise<Table> {
  const command = commandOf("single.ts", `${seconds}`, await Deno.makeTempDir());
  const results: SingleResults = JSON.parse(await outputOf(...command));
  return {
    title: "Calls per second of an embedded store",
    note: "one node; durable puts and linearizable reads of 100 bytes; medians and ranges of interleaved trials",
    columns: ["", "in flight", "Balsa", "SQLite", "Deno KV", "share of SQLite's time"],
    rows: results.map(({ call, inFlight, perSecond: [balsa = [], sqlite = [], denoKv] }) => [
      call,
      inFlight,
      shownRange(balsa),
      shownRange(sqlite),
      denoKv === undefined ? "-" : shownRange(denoKv),
      median(sqlite) / median(balsa),
    ]),
  };
}

type Instance = (load: InstanceLoad) => Promise<InstanceResult>;

function startInstances(processes: PeerProcesses): Instance[] {
  const peers = { n1: freeAddress(), n2: freeAddress(), n3: freeAddress() };
  return Object.entries(peers).map(([id, listen]) => {
    const options = JSON.stringify({ id, listen, peers, dataDir: `${processes.directory}/${id}` });
    const pipes = { stdin: "piped", stdout: "piped", stderr: "inherit" } as const;
    const child = processes.start(...commandOf("instance.ts", options), pipes);
    const input = child.stdin.getWriter();
    const lines = linesOf(child.stdout);
    return async (load) => {
      await input.write(new TextEncoder().encode(`${JSON.stringify(load)}\n`));
      const { value } = await lines.next();
      if (value === undefined) throw new Error(`Cannot measure ${id}: it has exited`);
      return JSON.parse(value);
    };
  });
}

async function instancesTable(seconds: number): Promise<Table> {
  await using processes = await PeerProcesses.create();
  const instances = startInstances(processes);
  const lone = { inFlight: 1, seconds: seconds / instanceTrials, consistency: "linearizable", putShare: 0 } as const;
  const busy = { ...lone, inFlight: 32, putShare: 0.05 };
  const warm = await Promise.all(instances.map((instance) => instance(busy)));
  const leader = instances.filter((_, at) => warm[at]?.isLeader);
  const follower = instances.filter((instance) => !leader.includes(instance)).slice(0, 1);
  const loads: [name: string, callers: Instance[], InstanceLoad][] = [
    ["leader, linearizable get", leader, lone],
    ["leader, lease get", leader, { ...lone, consistency: "lease" }],
    ["follower, linearizable get", follower, lone],
    ["follower, stale get", follower, { ...lone, consistency: "stale" }],
    ["all three, linearizable, 5 % puts", instances, busy],
  ];
  const results = await inTurns(loads, instanceTrials, async ([, callers, load]) => {
    const parts = await Promise.all(callers.map((instance) => instance(load)));
    return parts.reduce((sum, { perSecond }) => sum + perSecond, 0);
  });
  return {
    title: "Calls per second of three instances with embedded nodes",
    note: `values of 100 bytes; the roles are those at the start; medians and ranges of ${instanceTrials} trials`,
    columns: ["", "in flight in each", "calls per second"],
    rows: loads.map(([name, , { inFlight }], at) => [name, inFlight, shownRange(results[at] ?? [])]),
  };
}
