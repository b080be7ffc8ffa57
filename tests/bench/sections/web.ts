/**
 * One client under a web server: a Clerk of three nodes, and ioredis with one Redis that syncs every write. The web
 * servers run on Deno, or on the Node (24 or later) that the environment variable `RUNTIME` names.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { freePorts } from "../../support/free_ports.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { inTurns, median } from "../measure.ts";
import { missingPackages, outputOf, PeerProcesses } from "../peers/processes.ts";
import { wrk } from "../peers/wrk.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";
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

export async function web({ seconds, trials: wanted }: Sizes): Promise<Findings> {
  const missing = await missingPackages({ "wrk": "wrk", "redis-server": "redis-server", "npm": "npm" });
  if (missing.length > 0) {
    console.error(`Skipping web; on Debian: apt-get install ${missing.join(" ")}`);
    return { tables: [], charts: [] };
  }
  await using cluster = ProcessCluster.start();
  await using processes = await PeerProcesses.create();
  const { directory } = processes;
  const [port = 0] = freePorts(1);
  await outputOf("npm", ["install", "--prefix", directory, "ioredis@5"]);
  const durability = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""];
  processes.start("redis-server", ["--bind", "127.0.0.1", "--port", `${port}`, "--dir", directory, ...durability]);
  const urls = [
    await startApp(processes, {
      kind: "Clerk",
      module: import.meta.resolve("../../../mod.ts"),
      addresses: cluster.addresses,
    }),
    await startApp(processes, { kind: "ioredis", directory, port, pipelines: false }),
    await startApp(processes, { kind: "ioredis", directory, port, pipelines: true }),
  ];
  const leader = await cluster.leader();
  const commitIndex = async (): Promise<number> => (await cluster.status(leader))?.commitIndex ?? NaN;
  const trials = Math.min(wanted, maxTrials);

  const rows: (string | number)[][] = [];
  for (const call of ["put", "get"]) {
    const results = await inTurns(urls, trials, async (url) => {
      const before = await commitIndex();
      const { requests, perSecond } = await wrk(`${url}/${call}`, { connections, seconds });
      return { perSecond, entries: (await commitIndex() - before) / requests };
    });
    const rates = results.map((runs) => Math.round(median(runs.map(({ perSecond }) => perSecond))));
    rows.push([call, ...rates, median(results[0]?.map(({ entries }) => entries) ?? [])]);
  }
  return {
    tables: [{
      title: "Requests per second of a web server that makes one call for each",
      note: `${connections} connections; 100-byte values; medians of ${trials} interleaved trials`,
      columns: ["", "Balsa", "ioredis", "with automatic pipelining", "Balsa's log entries per call"],
      rows,
    }],
    charts: [],
  };
}
