/** The alerts and the dashboard use only metrics that exist, and docs/monitoring.md lists all metrics and events. */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { nodeEvents, nodeMetrics } from "../../../raft/mod.ts";

const docs = new URL("../../../docs/", import.meta.url);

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

Deno.test("docs/monitoring/dashboard.json: each panel has a unique position and id", async () => {
  const { panels } = JSON.parse(await Deno.readTextFile(new URL("monitoring/dashboard.json", docs)));
  const places = panels.map(({ gridPos: { x, y } }: { gridPos: { x: number; y: number } }) => `${x},${y}`);
  assertEquals([new Set(places).size, new Set(panels.map(({ id }: { id: number }) => id)).size], [
    panels.length,
    panels.length,
  ]);
});

Deno.test("docs/monitoring/dashboard.json: stat panels use instant queries, so that dead nodes disappear from the panels", async () => {
  const { panels } = JSON.parse(await Deno.readTextFile(new URL("monitoring/dashboard.json", docs)));
  const single = panels.filter(({ type }: { type: string }) => type === "stat");
  assert(single.length > 0);
  for (const { title, targets } of single) {
    for (const { instant, range } of targets) assertEquals([title, instant, range], [title, true, false]);
  }
});

Deno.test("docs/monitoring.md lists every metric and every event, exactly as the code defines them", async () => {
  const page = await Deno.readTextFile(new URL("monitoring.md", docs));
  const rows = page.split("\n").filter((line) => /^\| `[a-z]/i.test(line))
    .map((line) => line.split("|").slice(1, -1).map((cell) => cell.trim().replace(/^`|`$/g, "")));
  const expected = [
    ...Object.values(nodeMetrics).map(([kind, name, help]) => [name, kind, help]),
    ...Object.entries(nodeEvents).map(([name, [level, meaning]]) => [name, level, meaning]),
  ];
  assertEquals(rows, expected);
});

const promtool = new Deno.Command("promtool", { args: ["--version"], stdout: "null", stderr: "null" });
// Throws synchronously if the command does not exist.
const hasPromtool = await Promise.try(() => promtool.output())
  .then(({ success }) => success, () => false);

Deno.test({
  name: "docs/monitoring/alerts.yml: promtool accepts the rules",
  ignore: !hasPromtool,
  async fn() {
    const check = async (path: URL) => {
      const { code, stderr } = await new Deno.Command("promtool", { args: ["check", "rules", fileURLToPath(path)] })
        .output();
      return { code, problem: new TextDecoder().decode(stderr) };
    };
    assertEquals(await check(new URL("monitoring/alerts.yml", docs)), { code: 0, problem: "" });
    assertNotEquals((await check(new URL("monitoring/dashboard.json", docs))).code, 0);
  },
});

Deno.test({
  name: "docs/monitoring/alerts.yml: the alerts for dead nodes fire in the scenarios of outages.yml, and only then",
  ignore: !hasPromtool,
  async fn() {
    const command = new Deno.Command("promtool", {
      args: ["test", "rules", "outages.yml"],
      cwd: new URL(".", import.meta.url),
    });
    const { success, stdout, stderr } = await command.output();
    assert(success, new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr));
  },
});
