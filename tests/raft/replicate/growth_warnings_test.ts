/** The warnings about a state that gets too large. */
import { assertAlmostEquals, assertEquals, assertMatch } from "@std/assert";
import { stub } from "@std/testing/mock";
import { replicate, ReplicatedMap } from "../../../mod.ts";
import { NodeMetrics } from "../../../raft/common/monitoring/metrics.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { slow } from "../../support/slow.ts";
import { AppCluster } from "./app_cluster.ts";

const document = "d".repeat(512 * 1024);

async function start(simulation: Simulation) {
  const warnings: string[] = [];
  const app = await replicate({
    dataDir: "data",
    id: "n1",
    insecure: true,
    listen: "n1:7001",
    peers: { n1: "n1:7001" },
    platform: simulation.process("n1").start(),
    onEvent: ({ event, message }) => void (event === "stateNearlyFull" && warnings.push(message)),
    state: () => ({ ticks: 0, list: [] as string[], map: new ReplicatedMap<number, string>() }),
    commands: {
      tick: (state) => ++state.ticks,
      push: ({ list }, items: string[]) => list.push(...items),
      set: ({ map }, id: number) => void map.set(id, document),
    },
  });
  return { call: app.call, warnings };
}

slow.test("growth: a state that stays nearly full causes one warning", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const { call, warnings } = await start(simulation);
    await call.push(Array(8_000).fill(""));
    for (let minute = 0; minute < 3; minute++) {
      await simulation.sleep(61_000);
      await call.tick();
    }
    assertEquals(warnings.length, 1);
  }, { timeoutMs: 600_000 });
});

slow.test("growth: 10 MiB outside the ReplicatedMaps cause one warning, and calls go on", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const { call, warnings } = await start(simulation);
    const passCheckpoint = async () => {
      for (let entry = 0; entry <= 256; entry++) await call.tick();
    };
    for (let count = 0; count < 19; count++) await call.push([document]);
    for (const id of [1, 2]) await call.set(id);
    await passCheckpoint();
    assertEquals(warnings, []);
    for (const length of [20, 21]) {
      assertEquals(await call.push([document]), length);
      await passCheckpoint();
      assertEquals(warnings.length, 1);
    }
    assertMatch(warnings.join(), /had 10\.0 MiB.*ReplicatedMap/);
  }, { timeoutMs: 600_000 });
});

function plainUsageOf(metrics: NodeMetrics): number {
  const usage = metrics.read().find(({ name }) => name === "balsa_state_usage_ratio");
  const samples = usage?.kind === "gauge" ? usage.samples : [];
  return samples.find(({ labels }) => labels["limit"] === "plain")?.value ?? NaN;
}

slow.test("growth: a cluster accepts over 32 MiB outside the ReplicatedMaps, and its gauge counts UTF-8", async () => {
  const nodes = new Set<NodeMetrics>();
  const { onRead } = NodeMetrics.prototype;
  using _ = stub(NodeMetrics.prototype, "onRead", function (this: NodeMetrics, source) {
    nodes.add(this);
    onRead.call(this, source);
  });
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new AppCluster(simulation, {
      size: 2,
      onEvent() {},
      state: () => ({ ticks: 0, pages: [] as string[] }),
      commands: {
        tick: (state: { ticks: number }) => ++state.ticks,
        // One such character doubles the memory of a string.
        add: ({ pages }: { pages: string[] }) => pages.push(`\u2019${document}`),
      },
    });
    await cluster.startAll();
    const { call } = cluster.client();
    for (let count = 1; count <= 66; count++) assertEquals(await call.add(), count);
    for (let entry = 0; entry <= 256; entry++) await call.tick();
    await simulation.sleep(1_000);

    assertEquals(nodes.size, 2);
    for (const metrics of nodes) assertAlmostEquals(plainUsageOf(metrics), 33 / 32, 0.001);
  }, { timeoutMs: 600_000 });
});
