/**
 * Compares the HTTP API with etcd's JSON gateway. wrk sends puts and linearizable gets over HTTP/1.1 to the leader of
 * three nodes. Both clusters run throughout and take turns, so that a change in the machine's speed affects both.
 *
 * @module
 */
import { startApiCluster } from "../../support/api_cluster.ts";
import { value } from "../load.ts";
import { EtcdCluster, etcdServer } from "../peers/etcd.ts";
import { missingPackages } from "../peers/processes.ts";
import { wrk } from "../peers/wrk.ts";
import type { Findings } from "../report.ts";
import { median } from "../measure.ts";
import type { Sizes } from "../sizes.ts";

const keys = 1_000;
/** More trials of each case would take too long. */
const maxTrials = 7;
const cases = (["put", "get"] as const).flatMap((call) => [1, 256].map((connections) => ({ call, connections })));

type RequestOf = (call: "put" | "get", key: string) => readonly [method: string, path: string, body: string];

const balsaRequest: RequestOf = (call, key) => [call.toUpperCase(), `/v1/kv/${key}`, call === "put" ? value : ""];
const etcdRequest: RequestOf = (call, key) => [
  "POST",
  call === "put" ? "/v3/kv/put" : "/v3/kv/range",
  JSON.stringify({ key: btoa(key), ...(call === "put" && { value: btoa(value) }) }),
];

/** A system under load. */
interface Target {
  readonly url: string;
  readonly requestOf: RequestOf;
}

type Case = typeof cases[number];

function requestsOf({ requestOf }: Target, call: Case["call"]): ReturnType<RequestOf>[] {
  return Array.from({ length: keys }, (_, at) => requestOf(call, `key${at}`));
}

/** Returns the requests per second of one trial. */
async function measure(target: Target, { call, connections }: Case, seconds: number): Promise<number> {
  const formatted = requestsOf(target, call).map((parts) =>
    `wrk.format("${parts[0]}", "${parts[1]}", nil, '${parts[2]}')`
  );
  const lines = [
    `function init() at = 0; all = {${formatted.join(",\n")}} end`,
    "function request() at = at % #all + 1; return all[at] end",
  ];
  await using cleanup = new AsyncDisposableStack();
  const script = cleanup.adopt(await Deno.makeTempFile({ suffix: ".lua" }), (path) => Deno.remove(path));
  await Deno.writeTextFile(script, lines.join("\n"));
  return (await wrk(target.url, { connections, seconds, script })).perSecond;
}

/** Writes the keys, and lets the JIT compiler warm up. */
async function prepare(target: Target, seconds: number): Promise<void> {
  for (const [method, path, body] of requestsOf(target, "put")) {
    await (await fetch(target.url + path, { method, body })).bytes();
  }
  for (const one of cases) if (one.connections > 1) await measure(target, one, seconds);
}

export async function http({ seconds, trials: wanted }: Sizes): Promise<Findings> {
  const missing = await missingPackages({ "wrk": "wrk", ...etcdServer });
  if (missing.length > 0) {
    console.error(`Skipping http; on Debian: apt-get install ${missing.join(" ")}`);
    return { tables: [], charts: [] };
  }
  await using cleanup = new AsyncDisposableStack();
  const { cluster, apis } = await startApiCluster(cleanup);
  const balsa = { url: `http://${apis[await cluster.leader()]}`, requestOf: balsaRequest };
  const etcd = { url: await cleanup.use(await EtcdCluster.start()).leaderUrl(), requestOf: etcdRequest };
  for (const target of [balsa, etcd]) await prepare(target, seconds);
  const trials = Math.min(wanted, maxTrials);
  const results = cases.map((one) => ({ ...one, own: [] as number[], other: [] as number[] }));
  for (let trial = 0; trial < trials; trial++) {
    for (const one of results) {
      const turns = [[balsa, one.own], [etcd, one.other]] as const;
      for (const [target, rates] of trial % 2 === 0 ? turns : turns.toReversed()) {
        rates.push(await measure(target, one, seconds));
      }
    }
  }
  return {
    tables: [{
      title: "Requests per second over HTTP",
      note: `wrk against the leader of three nodes; 100-byte values; medians of ${trials} interleaved trials`,
      columns: ["", "connections", "Balsa", "etcd's JSON gateway", "ratio", "lowest ratio", "highest ratio"],
      rows: results.map(({ call, connections, own, other }) => {
        const ratios = own.map((rate, trial) => rate / (other[trial] ?? NaN));
        const rates = [own, other].map((rates) => Math.round(median(rates)));
        return [call, connections, ...rates, median(ratios), Math.min(...ratios), Math.max(...ratios)];
      }),
    }],
    charts: [],
  };
}
