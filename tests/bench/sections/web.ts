/**
 * One client under a web server: a Clerk of three nodes, ioredis with a Valkey that has two replicas, and ioredis with
 * one Redis. All sync every write. The web servers run on Deno, or on the Node (24 or later) that the environment
 * variable `RUNTIME` names.
 *
 * Everything runs twice on new processes, the second time in reverse order, which cancels a bias by order.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { freePorts } from "../../support/free_ports.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { alternating, median } from "../measure.ts";
import { missingPackages, PeerProcesses } from "../peers/processes.ts";
import { durableFlags, installIoredis, startValkey, valkeyAdvice, valkeyPackages } from "../peers/valkey.ts";
import { wrk } from "../peers/wrk.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";
import { coldSeconds, type Turn, untilLevel } from "../warm_up.ts";
import type { WebAppSettings } from "../web_app.ts";

const connections = 64;
const maxTrials = 4;

/** Starts a web server, and returns its URL. */
async function startApp(processes: PeerProcesses, store: WebAppSettings["store"]): Promise<string> {
  const [port = 0] = freePorts(1);
  const args = [fileURLToPath(new URL("../web_app.ts", import.meta.url)), JSON.stringify({ port, store })];
  const runtime = Deno.env.get("RUNTIME");
  if (runtime === undefined) processes.start(Deno.execPath(), ["run", "-A", "--no-config", ...args]);
  else processes.start(runtime, args);
  const url = `http://127.0.0.1:${port}`;
  await until("the web server", () => fetch(url).then(async (response) => await response.text() === "ok", () => false));
  return url;
}

/** A running store. Only Balsa has a commit index. */
interface Store {
  readonly client: WebAppSettings["store"];
  readonly commitIndex?: () => Promise<number>;
}

/** A column of the table. Its servers live as long as `processes` or `stack`. */
interface System {
  readonly name: string;
  readonly start: (processes: PeerProcesses, stack: AsyncDisposableStack) => Store | Promise<Store>;
}

const balsa: System = {
  name: "Balsa",
  async start(_processes, stack) {
    const cluster = stack.use(ProcessCluster.start());
    const leader = await cluster.leader();
    return {
      client: { kind: "Clerk", module: import.meta.resolve("../../../mod.ts"), addresses: cluster.addresses },
      commitIndex: async () => (await cluster.status(leader))?.commitIndex ?? NaN,
    };
  },
};

const valkey: System = {
  name: "Valkey, two replicas",
  async start(processes) {
    return { client: { kind: "Valkey", directory: processes.directory, port: await startValkey(processes) } };
  },
};

function redis(name: string, { pipelines }: { readonly pipelines: boolean }): System {
  return {
    name,
    start(processes) {
      const { directory } = processes;
      const [port = 0] = freePorts(1);
      const data = Deno.makeTempDirSync({ dir: directory });
      processes.start("redis-server", ["--port", `${port}`, "--dir", data, ...durableFlags]);
      return { client: { kind: "ioredis", directory, port, pipelines } };
    },
  };
}

/** A system behind its web server. */
interface App extends Store {
  readonly system: System;
  readonly url: string;
}

/** One run of wrk. */
interface Sample extends Turn {
  readonly system: System;
  readonly entriesPerCall: number;
}

async function sample({ system, url, commitIndex }: App, call: string, seconds: number): Promise<Sample> {
  const before = await commitIndex?.() ?? NaN;
  const { requests: calls, perSecond } = await wrk(`${url}/${call}`, { connections, seconds });
  const after = await commitIndex?.() ?? NaN;
  return { system, calls, perSecond, entriesPerCall: (after - before) / calls };
}

/** Starts and measures the systems in the given order. Returns the samples for each row of the table. */
async function measureInOrder(
  systems: readonly System[],
  seconds: number,
  trials: number,
): Promise<Record<"cold put" | "put" | "get", Sample[]>> {
  await using stack = new AsyncDisposableStack();
  const processes = stack.use(await PeerProcesses.create());
  await installIoredis(processes.directory);
  const apps: App[] = [];
  for (const system of systems) {
    const store = await system.start(processes, stack);
    apps.push({ ...store, system, url: await startApp(processes, store.client) });
  }
  const warmed = async (call: string): Promise<Sample[]> => {
    await untilLevel(apps, Math.floor(6 * seconds), (app) => sample(app, call, 1));
    const samples = [];
    for (let trial = 0; trial < trials; trial++) {
      for (const app of alternating(apps, trial)) samples.push(await sample(app, call, seconds));
    }
    return samples;
  };
  const cold = [];
  for (const app of apps) cold.push(await sample(app, "put", coldSeconds(seconds)));
  return { "cold put": cold, "put": await warmed("put"), "get": await warmed("get") };
}

export async function web({ seconds, trials }: Sizes): Promise<Findings> {
  const missing = await missingPackages({ "wrk": "wrk", "redis-server": "redis-server", "npm": "npm" });
  if (missing.length > 0) {
    console.error(`Skipping web; on Debian: apt-get install ${missing.join(" ")}`);
    return { tables: [], charts: [] };
  }
  const systems = [balsa];
  if ((await missingPackages(valkeyPackages)).length === 0) systems.push(valkey);
  else console.error(`Skipping valkey, which is not installed; ${valkeyAdvice}`);
  systems.push(
    redis("Redis, one server", { pipelines: false }),
    redis("with automatic pipelining", { pipelines: true }),
  );

  const trialsPerOrder = Math.ceil(Math.min(trials, maxTrials) / 2);
  const forward = await measureInOrder(systems, seconds, trialsPerOrder);
  const reverse = await measureInOrder(systems.toReversed(), seconds, trialsPerOrder);
  const rows = (["cold put", "put", "get"] as const).map((row) => {
    const samples = Map.groupBy([...forward[row], ...reverse[row]], ({ system }) => system);
    const medianOf = (system: System, metric: "perSecond" | "entriesPerCall"): number =>
      median(samples.get(system)?.map((one) => one[metric]) ?? []);
    return [
      row,
      ...systems.map((system) => Math.round(medianOf(system, "perSecond"))),
      medianOf(balsa, "entriesPerCall"),
    ];
  });
  return {
    tables: [{
      title: "Requests per second of a web server that makes one call for each",
      note: `${connections} connections; 100-byte values; medians of ${2 * trialsPerOrder} interleaved trials`,
      columns: ["", ...systems.map(({ name }) => name), "Balsa's log entries per call"],
      rows,
    }],
    charts: [],
  };
}
