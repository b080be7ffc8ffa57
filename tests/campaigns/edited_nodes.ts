/**
 * Upgrades and kills real `replicate()` processes under load: `edited_nodes.ts OLD_CHECKOUT SECONDS`.
 *
 * 1. The nodes are upgraded from an older release to the current release, one at a time. One node is temporarily rolled
 *    back.
 * 2. Then the leader is killed every two seconds and restarted with another version of the application, as if its code
 *    had been edited.
 *
 * At the end, each acknowledged call must have been applied exactly once, and all replicas must be equal.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { connect } from "../../raft/mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { until } from "../support/until.ts";
import { ProcessCluster } from "../support/process_cluster.ts";

interface Calls {
  readonly call: { add(argument: { readonly caller: string; readonly number: number }): Promise<number> };
}

/**
 * The application that each node runs. From application version 1 on, its command is nondeterministic. That requires
 * cluster version 4, in which only the leader executes a command. In earlier cluster versions, every replica executes
 * it.
 */
const program = (checkout: string): string => `
import { replicate } from "file://${checkout}/mod.ts";
const [id, version, peersText, web, folder] = Deno.args;
const peers = JSON.parse(peersText);
let count = 0;
const app = await replicate({
  id, listen: peers[id], peers, dataDir: folder + "/" + id, maxRaftState: 1_000_000, upgradeAfterMs: 3_000,
  state: () => ({ callers: {}, versions: {}, recent: [] }),
  commands: {
    add(state, { caller, number }) {
      const own = state.callers[caller] ??= { calls: 0, last: 0 };
      own.calls++;
      own.last = number;
      state.versions[version] = (state.versions[version] ?? 0) + 1;
      state.recent.push(version === "0" ? caller : [id, ++count, Math.random(), Date.now(), crypto.randomUUID()].join());
      if (state.recent.length > 50) state.recent.splice(0, 30);
      return own.calls;
    },
  },
});
// Sets the initial state.
await app.read(() => null, { timeoutMs: 60_000 });
Deno.serve({ hostname: "127.0.0.1", port: Number(web), onListen() {} }, async (request) => {
  if (request.url.endsWith("/status")) return Response.json(app.status());
  return Response.json(await app.read((state) => state));
});
`;

const [old = "", seconds = "60"] = Deno.args;
const nodes = new ProcessCluster();
const { directory: folder, ids, peers } = nodes;
const webPorts = freePorts(3);
const web = new Map(ids.map((id, at) => [id, webPorts[at]]));
const problems: string[] = [];
for (const [name, checkout] of [["old", old], ["now", fileURLToPath(new URL("../..", import.meta.url))]] as const) {
  await Deno.writeTextFile(`${folder}/${name}.ts`, program(await Deno.realPath(checkout)));
}

function start(id: string, release: "old" | "now", version: number): void {
  const args = [`${folder}/${release}.ts`, id, String(version), JSON.stringify(peers), String(web.get(id)), folder];
  nodes.spawn(id, { args: ["run", "-qA", "--no-check", "--no-config", ...args], stderr: "inherit" });
}

async function httpGet(id: string, path: string): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${web.get(id)}${path}`, { signal: AbortSignal.timeout(10_000) });
  return await response.text();
}

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
const statusOf = async (id: string): Promise<{ role?: string; clusterVersion?: number }> =>
  JSON.parse(await httpGet(id, "/status").catch(() => "{}"));

let isOver = false;
const latencies: number[] = [];

async function callAll(caller: string): Promise<number> {
  await using client = connect<Calls>(Object.values(peers), { timeoutMs: 60_000 });
  for (let number = 1;; number++) {
    if (isOver) return number - 1;
    const startMs = performance.now();
    const calls = await client.call.add({ caller, number });
    latencies.push(performance.now() - startMs);
    if (calls !== number) problems.push(`${caller}'s call ${number} was applied as number ${calls}`);
  }
}

try {
  for (const id of ids) start(id, "old", 0);
  await until("n1 to serve", async () => (await statusOf("n1")).role !== undefined);
  const callers = Array.from({ length: 16 }, (_, at) =>
    callAll(`c${at}`).catch((error) => {
      problems.push(`c${at}: ${error}`);
      return 0;
    }));
  await until("the first calls to complete", () => latencies.length > 1000);
  // The third step is a rollback to the old release.
  for (const [id, release] of [["n1", "now"], ["n2", "now"], ["n1", "old"], ["n1", "now"], ["n3", "now"]] as const) {
    await nodes.stop(id);
    start(id, release, 0);
    const before = latencies.length;
    await until(`${id} to run the release "${release}"`, async () => (await statusOf(id)).role !== undefined);
    await until("the callers to make progress", () => latencies.length > before + 500);
  }
  const upgradedCalls = latencies.length;
  await until("cluster version 4", async () => (await statusOf("n1")).clusterVersion === 4);
  await sleep(2000);
  let kills = 0;
  for (const endMs = Date.now() + 1000 * Number(seconds); Date.now() < endMs; await sleep(2000)) {
    const roles = await Promise.all(ids.map(async (id) => [id, (await statusOf(id)).role] as const));
    const [leader] = roles.find(([, role]) => role === "leader") ?? [];
    if (leader === undefined) continue;
    await nodes.kill(leader);
    start(leader, "now", ++kills);
  }
  isOver = true;
  const answered = await Promise.all(callers);
  await until("all nodes to respond", async () => {
    const states = await Promise.all(ids.map((id) => httpGet(id, "/").catch(() => "")));
    return !states.includes("");
  });
  const states = await Promise.all(ids.map((id) => httpGet(id, "/")));
  if (new Set(states).size > 1) problems.push("the replicas differ");
  const { callers: counted, versions } = JSON.parse(states[0] ?? "{}");
  for (const [at, calls] of answered.entries()) {
    const found = counted[`c${at}`];
    if (found?.calls !== calls || found?.last !== calls) {
      problems.push(`c${at} had ${calls} calls acknowledged, but the state counts ${found?.calls}`);
    }
  }
  const sorted = latencies.toSorted((one, other) => one - other);
  console.log(
    `${latencies.length} calls, ${upgradedCalls} of them during the rolling upgrade; ${kills} leaders ` +
      `killed, ${Object.keys(versions).length} versions of the program ran`,
  );
  console.log(`median ${sorted[sorted.length >> 1]?.toFixed(1)} ms, longest ${sorted.at(-1)?.toFixed(0)} ms`);
} catch (error) {
  problems.push(String(error));
} finally {
  // The disposal rejects if a node has exited on its own.
  await nodes[Symbol.asyncDispose]().catch((error) => problems.push(String(error)));
}
console.log(
  problems.length === 0
    ? "no call lost or duplicated, no node stopped, replicas equal"
    : problems.slice(0, 5).join("\n"),
);
Deno.exit(problems.length === 0 ? 0 : 1);
