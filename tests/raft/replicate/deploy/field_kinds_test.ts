/** A field that `state()` declares as another kind of collection than the stored one. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { type ReplicatedContext, ReplicatedMap } from "../../../../mod.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { blockOf } from "../../../docs/guide_blocks.ts";
import { simulatedTests, started } from "../../../support/simulate.ts";
import { slow } from "../../../support/slow.ts";
import { AppCluster } from "../app_cluster.ts";

type Orders = Record<string, unknown> | unknown[] | Map<unknown, unknown> | ReplicatedMap<string | number, unknown>;
type Shop = { orders: Orders; visits: number };

const commands = {
  visit: (state: Shop) => ++state.visits,
  add({ orders }: Shop, { from, count, value }: { from: number; count: number; value: unknown }) {
    for (let key = from; key < from + count; key++) {
      if (orders instanceof Map || orders instanceof ReplicatedMap) orders.set(key, value);
      else Reflect.set(orders, key, value);
    }
  },
  convert(state: Shop) {
    state.orders = new ReplicatedMap();
  },
  reset(state: Shop) {
    state.orders = {};
  },
};

const empty = { object: () => ({}), array: () => [], map: () => new Map() };
const grown = (): Shop => ({ orders: new ReplicatedMap(), visits: 0 });

class Shops extends AppCluster<Shop, typeof commands> {
  readonly warnings: string[];

  constructor(simulation: Simulation, orders: () => Orders) {
    const warnings: string[] = [];
    super(simulation, {
      state: () => ({ orders: orders(), visits: 0 }),
      commands,
      onEvent: ({ event, message }) => void (event === "fieldKindDiffers" && warnings.push(message)),
    });
    this.warnings = warnings;
  }

  /** Restarts a node with a program, and returns why it is not ready a while later. */
  async deploy(id: string, program: object): Promise<string | undefined> {
    await this.stop(id);
    const node = await this.start(id, { program });
    await this.simulation.sleep(1_500);
    return node.status().notReady;
  }
}

const test = slow(simulatedTests({
  topic: "field kinds",
  isSeededByName: true,
  start: (simulation, { orders }: { orders: () => Orders }) => started(Shops)(simulation, orders),
  prepare: (cluster) => cluster.server("n1").call.visit(),
}));

const advice =
  /"orders" is a ReplicatedMap in state\(\), but an? \w+ in the stored state; convert it in step 1 .*version: 2/;

for (const kind of ["object", "array"] as const) {
  test(
    `a stored ${kind} halts a deploy at its first node, and the old program can return`,
    { orders: empty[kind] },
    async (cluster) => {
      assertMatch(await cluster.deploy("n1", { state: grown }) ?? "", advice);
      assertEquals(cluster.warnings.length, 1);
      assertMatch(cluster.warnings[0]!, advice);
      for (const more of [{ version: 1 }, { version: 2, migrations: { 1() {} } }]) {
        assertMatch(await cluster.deploy("n1", { state: grown, ...more }) ?? "", advice);
      }
      assertEquals(await cluster.deploy("n1", {}), "");
      assertEquals(await cluster.server("n1").call.visit(), 2);
    },
  );
}

test(
  "a version without a step is not stored, even if every node runs it",
  { orders: empty.object },
  async (cluster) => {
    for (const id of cluster.ids) await cluster.deploy(id, { state: grown, version: 1 });
    for (const id of cluster.ids) assertEquals(await cluster.deploy(id, {}), "");
    assertEquals(await cluster.server("n1").call.visit(), 2);
  },
);

test("a stored Map causes a warning, and halts nothing", { orders: empty.map }, async (cluster) => {
  assertEquals(await cluster.deploy("n1", { state: grown }), "");
  assertMatch(cluster.warnings.join(), advice);
  cluster.warnings.length = 0;
  for (const id of cluster.ids) assertEquals(await cluster.deploy(id, { state: grown, version: 1 }), "");
  assertEquals(cluster.warnings.length, 3);
});

test("a stored value that is no collection causes no warning", { orders: () => null as never }, async (cluster) => {
  assertEquals(await cluster.deploy("n1", { state: grown }), "");
  assertEquals(cluster.warnings, []);
});

test("a node is ready again once a command has converted the field", { orders: empty.object }, async (cluster) => {
  await cluster.deploy("n1", { state: grown });
  await cluster.server("n1").call.convert();
  await cluster.until("readiness", () => cluster.server("n1").status().notReady === "");
});

test(
  "a command that changes a field's kind makes no running node unready",
  { orders: () => grown().orders },
  async (cluster) => {
    await cluster.simulation.sleep(1_500);
    await cluster.server("n1").call.reset();
    await cluster.simulation.sleep(1_500);
    assertEquals(cluster.ids.map((id) => cluster.server(id).status().notReady), ["", "", ""]);
  },
);

test("migrate() may leave the conversion to a timer", { orders: empty.object }, async (cluster) => {
  const migrate = (_state: Shop, _from: number, { after }: ReplicatedContext) => after(0, "convert");
  for (const id of cluster.ids) assertEquals(await cluster.deploy(id, { state: grown, version: 1, migrate }), "");
  assert(await cluster.server("n1").read(({ orders }) => orders instanceof ReplicatedMap));
});

for (const kind of ["object", "array", "map"] as const) {
  const text = blockOf("migrations", "growth.js").replace("take.object(", `take.${kind}(`)
    .replace("@balsa/balsa", import.meta.resolve("../../../../mod.ts"));
  const { growth } = await import(`data:text/javascript,${encodeURIComponent(text)}`);
  test(`the guide's recipe converts a full ${kind}`, { orders: empty[kind] }, async (cluster) => {
    const app = cluster.client();
    const value = "x".repeat(400);
    const count = 9_998;
    for (let from = 0; from < count; from += 2_000) {
      await app.call.add({ from, count: Math.min(2_000, count - from), value });
    }
    const refusal = await app.call.add({ from: count, count: 1, value }).catch(String);
    assertMatch(refusal ?? "", /Keep a large collection in a ReplicatedMap/);
    for (const id of cluster.ids) {
      await cluster.stop(id);
      const node = await cluster.start(id, { program: { state: grown, ...growth } });
      await app.call.visit();
      await cluster.until("readiness", () => node.status().notReady === "");
    }
    await cluster.until("the migration", () => cluster.server("n1").status().figures.stateVersion === 2);
    await app.call.add({ from: count, count: 1, value });
    const { orders, ...rest } = await cluster.server("n1").read((state) => state);
    assert(orders instanceof ReplicatedMap);
    const keys = Array.from({ length: count }, (_, key) => kind === "object" ? `${key}` : key);
    assert(keys.every((key) => orders.get(key) === value));
    assertEquals(orders.size, count + 1);
    assertEquals(rest, { visits: 4 });
    assertEquals(cluster.warnings, []);
  });
}
