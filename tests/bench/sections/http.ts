/**
 * Compares the HTTP API with etcd's JSON gateway. wrk sends puts and linearizable gets over HTTP/1.1 to the leader of
 * three nodes.
 *
 * @module
 */
import { nodeCommandLine } from "../../../shell/process/node_settings.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { value } from "../load.ts";
import { EtcdCluster } from "../peers/etcd.ts";
import { missingPackages, outputOf } from "../peers/processes.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const keys = 1_000;
const cases = (["put", "get"] as const).flatMap((call) => [1, 256].map((connections) => ({ call, connections })));

type RequestOf = (call: "put" | "get", key: string) => readonly [method: string, path: string, body: string];

const balsaRequest: RequestOf = (call, key) => [call.toUpperCase(), `/v1/kv/${key}`, call === "put" ? value : ""];
const etcdRequest: RequestOf = (call, key) => [
  "POST",
  call === "put" ? "/v3/kv/put" : "/v3/kv/range",
  JSON.stringify({ key: btoa(key), ...(call === "put" && { value: btoa(value) }) }),
];

/** Returns the requests per second of each case. */
async function measure(url: string, requestOf: RequestOf, seconds: number): Promise<number[]> {
  const requestsOf = (call: "put" | "get") => Array.from({ length: keys }, (_, at) => requestOf(call, `key${at}`));
  for (const [method, path, body] of requestsOf("put")) await (await fetch(url + path, { method, body })).bytes();
  const script = await Deno.makeTempFile({ suffix: ".lua" });
  const rates: number[] = [];
  // The first two runs let the JIT compiler warm up.
  for (const { call, connections } of [...cases.filter(({ connections }) => connections > 1), ...cases]) {
    const formatted = requestsOf(call).map((parts) => `wrk.format("${parts[0]}", "${parts[1]}", nil, '${parts[2]}')`);
    const lines = [
      `function init() at = 0; all = {${formatted.join(",\n")}} end`,
      "function request() at = at % #all + 1; return all[at] end",
    ];
    await Deno.writeTextFile(script, lines.join("\n"));
    const load = ["-t1", `-c${connections}`, `-d${Math.ceil(seconds)}s`, "--timeout=10s", `-s${script}`, url];
    const report = await outputOf("wrk", load);
    if (/Non-2xx|Socket errors/.test(report)) throw new Error(`Requests to ${url} have failed:\n${report}`);
    rates.push(Math.round(Number(/Requests\/sec: +(\S+)/.exec(report)?.[1])));
  }
  return rates.slice(-cases.length);
}

async function measureBalsa(seconds: number): Promise<number[]> {
  const apis: Record<string, string> = {};
  await using cluster = ProcessCluster.start({
    commandLine: (settings) => nodeCommandLine({ ...settings, api: { listen: apis[settings.id] = freeAddress() } }),
  });
  const url = `http://${apis[await cluster.leader()]}`;
  await until("the API", () => fetch(`${url}/v1/count`).then((response) => response.text()).then(Boolean, () => false));
  return await measure(url, balsaRequest, seconds);
}

async function measureEtcd(seconds: number): Promise<number[]> {
  await using cluster = await EtcdCluster.start();
  return await measure(cluster.leaderUrl, etcdRequest, seconds);
}

export async function http({ seconds }: Sizes): Promise<Findings> {
  const missing = await missingPackages({ "wrk": "wrk", "etcd-server": "etcd" });
  if (missing.length > 0) {
    console.error(`Skipping http; on Debian: apt-get install ${missing.join(" ")}`);
    return { tables: [], charts: [] };
  }
  const [balsa, etcd] = [await measureBalsa(seconds), await measureEtcd(seconds)];
  return {
    tables: [{
      title: "Requests per second over HTTP",
      note: "wrk against the leader of three nodes; 100-byte values",
      columns: ["", "connections", "Balsa", "etcd's JSON gateway", "ratio"],
      rows: cases.map(({ call, connections }, at) => {
        const [own = NaN, other = NaN] = [balsa[at], etcd[at]];
        return [call, connections, own, other, own / other];
      }),
    }],
    charts: [],
  };
}
