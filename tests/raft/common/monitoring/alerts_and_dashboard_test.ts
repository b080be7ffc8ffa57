/** The alerts and the dashboard use only metrics that exist, and the reference lists all metrics and events. */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import {
  Clerk,
  KvServer,
  MemoryPlatform,
  replicate,
  ShardClerk,
  ShardController,
  ShardServer,
} from "../../../../mod.ts";
import { nodeEvents, nodeMetrics } from "../../../../raft/mod.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { until } from "../../../support/until.ts";
import { testNeeding } from "../../../support/requirements.ts";
import { slow } from "../../../support/slow.ts";

const docs = new URL("../../../../docs/", import.meta.url);

/** Returns the metric names in a string, without the suffixes that Prometheus adds for histograms. */
function metricsIn(text: string): Set<string> {
  const names = [...text.matchAll(/\b(?:balsa|process)_[a-z_]+\b/g)].map(([name]) => name);
  return new Set(names.map((name) => name.replace(/_seconds_(?:bucket|sum|count)$/, "_seconds")));
}

const known = Object.values(nodeMetrics).map(([, name]): string => name);

for (const file of ["alerts.yml", "dashboard.json"]) {
  Deno.test(`docs/monitoring/${file} names metrics that exist`, async () => {
    const named = metricsIn(await Deno.readTextFile(new URL(`monitoring/${file}`, docs)));
    assert(named.size > 10);
    assertEquals([...named].filter((name) => !known.includes(name)), []);
  });
}

/** Metrics that a node exports only with TLS, with backups, or during a catch-up. */
const conditional = /^balsa_(?:certificate_|backup_|member_snapshot_)/;

/** Returns the options of two nodes in memory. Only their HTTP ports are real. */
function twoNodes(memory: MemoryPlatform) {
  const diskSpace = () => Promise.resolve({ freeBytes: 2 ** 29, totalBytes: 2 ** 30 });
  const { clock, random, network } = memory;
  const fileSystem = (directory: string) => Object.assign(memory.fileSystem(directory), { diskSpace });
  const peers = { n1: "127.0.0.1:1", n2: "127.0.0.1:2" };
  const ports = freePorts(2);
  return Object.entries(peers).map(([id, listen], at) => {
    const platform = { clock, random, network, fileSystem };
    return { id, listen, peers, dataDir: id, platform, http: `127.0.0.1:${ports[at]}`, onEvent() {} };
  });
}

/** Waits until the nodes export every metric of the alerts and the dashboard, except those that match `absent`. */
async function untilExported(nodes: readonly { readonly http: string }[], absent: RegExp): Promise<void> {
  const files = ["alerts.yml", "dashboard.json"].map((file) =>
    Deno.readTextFileSync(new URL(`monitoring/${file}`, docs))
  );
  let missing = [...metricsIn(files.join())].filter((name) => !conditional.test(name) && !absent.test(name));
  await until("all metrics to be exported", async () => {
    const pages = await Promise.all(
      nodes.map(async ({ http }) => await (await fetch(`http://${http}/metrics`)).text()),
    );
    const exported = metricsIn(pages.join("").replace(/^#.*/gm, ""));
    missing = missing.filter((name) => !exported.has(name));
    return missing.length === 0;
  }, { timeoutMs: 20_000, details: () => `missing: ${missing.join(", ")}` });
}

slow.test("the nodes of a store export the metrics of the alerts and the dashboard", async () => {
  const nodes = twoNodes(new MemoryPlatform());
  await using running = new AsyncDisposableStack();
  for (const node of nodes) running.use(await KvServer.start(node));
  await untilExported(nodes, /^balsa_(?:jobs|state_|shard)/);
});

slow.test("the dashboard counts each call of a batch", async () => {
  const { panels } = JSON.parse(await Deno.readTextFile(new URL("monitoring/dashboard.json", docs)));
  const [metric] = metricsIn(panels.find(({ title }: { title: string }) => title === "Calls a second").targets[0].expr);
  const node = twoNodes(new MemoryPlatform())[0]!;
  await using _server = await KvServer.start({ ...node, peers: { n1: node.listen } });
  await using clerk = new Clerk([node.listen], node.platform);
  await Promise.all(Array.from({ length: 500 }, (_, at) => clerk.put(`k${at}`, "v")));
  await Promise.all([clerk.get("k1"), clerk.get("k2")]);
  const lines = (await (await fetch(`http://${node.http}/metrics`)).text()).split("\n");
  assertEquals(lines.filter((line) => line.startsWith(`${metric} `)), [`${metric} 502`]);
});

slow.test("the nodes of a shard group export the metrics of the alerts and the dashboard", async () => {
  const platform = new MemoryPlatform();
  const nodes = twoNodes(platform);
  const listen = "127.0.0.1:9";
  const controllers = [listen];
  await using running = new AsyncDisposableStack();
  const own = { id: "c", listen, peers: { c: listen }, dataDir: "c", clusterName: "shard-controller", platform };
  running.use(await KvServer.start(own));
  for (const node of nodes) running.use(await ShardServer.start({ ...node, group: 1, controllers }));
  const { clock, random, network } = platform;
  const controller = running.use(new ShardController(controllers, { clock, random, network, shardCount: 2 }));
  await controller.join({ 1: nodes.map((node) => node.listen) });
  await running.use(new ShardClerk(controllers, { clock, random, network })).put("k", "v");
  await untilExported(nodes, /^balsa_(?:jobs|state_)/);
});

slow.test("the nodes of a program export the metrics of its jobs that the alerts and the dashboard use", async () => {
  const nodes = twoNodes(new MemoryPlatform());
  await using running = new AsyncDisposableStack();
  const program = { state: () => ({}), commands: {} };
  for (const node of await Promise.all(nodes.map((node) => replicate({ ...node, ...program })))) running.use(node);
  await untilExported(nodes, /^(?!balsa_jobs|balsa_state_)/);
});

Deno.test("docs/monitoring/dashboard.json: each panel has a unique position and id", async () => {
  const { panels } = JSON.parse(await Deno.readTextFile(new URL("monitoring/dashboard.json", docs)));
  const places = panels.map(({ gridPos: { x, y } }: { gridPos: { x: number; y: number } }) => `${x},${y}`);
  assertEquals(
    [new Set(places).size, new Set(panels.map(({ id }: { id: number }) => id)).size],
    [panels.length, panels.length],
  );
});

Deno.test("docs/monitoring/dashboard.json: stat panels use instant queries, so that dead nodes disappear from the panels", async () => {
  const { panels } = JSON.parse(await Deno.readTextFile(new URL("monitoring/dashboard.json", docs)));
  const single = panels.filter(({ type }: { type: string }) => type === "stat");
  assert(single.length > 0);
  for (const { title, targets } of single) {
    for (const { instant, range } of targets) assertEquals([title, instant, range], [title, true, false]);
  }
});

Deno.test("docs/metrics.md lists every metric and every event, exactly as the code defines them", async () => {
  const page = await Deno.readTextFile(new URL("metrics.md", docs));
  const rowsUnder = (heading: string): string[][] =>
    (page.split(/^##+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? "").split("\n")
      .filter((line) => line.startsWith("| `"))
      .map((line) => line.split("|").slice(1, -1).map((cell) => cell.trim().replace(/^`|`$/g, "")));
  const metrics = Object.values(nodeMetrics);
  assertEquals(rowsUnder("Metrics"), metrics.map(([, name, help]) => [name, help]));
  // The page states this rule instead of each metric's kind.
  for (const [kind, name] of metrics) {
    const named = name.endsWith("_total") ? "counter" : name.endsWith("_duration_seconds") ? "histogram" : "gauge";
    assertEquals(kind, named, name);
  }
  for (const [level, heading] of Object.entries({ error: "Errors", warn: "Warnings" })) {
    const events = Object.entries(nodeEvents).filter(([, [itsLevel]]) => itsLevel === level);
    assertEquals(rowsUnder(heading), events.map(([name, [, meaning]]) => [name, meaning]));
  }
  // The page only names the events that need no action.
  const [, names = ""] = /### Information\n\n([^]+?)\n\n/.exec(page) ?? [];
  const informative = Object.entries(nodeEvents).filter(([, [level]]) => level === "info");
  assertEquals(names.match(/(?<=`)\w+(?=`)/g), informative.map(([name]) => name));
});

testNeeding("promtool")("docs/monitoring/alerts.yml: promtool accepts the rules", async () => {
  const check = async (path: URL) => {
    const { code, stderr } = await new Deno.Command("promtool", { args: ["check", "rules", fileURLToPath(path)] })
      .output();
    return { code, problem: new TextDecoder().decode(stderr) };
  };
  assertEquals(await check(new URL("monitoring/alerts.yml", docs)), { code: 0, problem: "" });
  assertNotEquals((await check(new URL("monitoring/dashboard.json", docs))).code, 0);
});

testNeeding("promtool")(
  "docs/monitoring/alerts.yml: the alerts fire in the scenarios of outages.yml, and only then",
  async () => {
    const command = new Deno.Command("promtool", {
      args: ["test", "rules", "outages.yml"],
      cwd: new URL(".", import.meta.url),
    });
    const { success, stdout, stderr } = await command.output();
    assert(success, new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr));
  },
);
