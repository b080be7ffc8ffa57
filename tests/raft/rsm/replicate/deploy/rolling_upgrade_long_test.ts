/**
 * Rolling upgrades from the code of earlier releases, in the simulator. `tests/releases/0.1.0-late/replicate.js.gz`
 * is a minified `deno bundle` of that release's `replicate` and `connect`.
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import {
  CallError,
  CommandError,
  connect,
  type EffectContext,
  type ReadonlyState,
  replicate,
  type Replicated,
  type ReplicatedContext,
  ReplicatedMap,
} from "../../../../../mod.ts";
import { Simulation } from "../../../../../raft/testing/mod.ts";
import { archiveOf } from "../../../../releases/releases.ts";
import { SimulatedCluster } from "../../../../support/simulated_cluster.ts";
import { AppCluster } from "../app_cluster.ts";

type Release = { readonly replicate: typeof replicate; readonly connect: typeof connect };

async function load(bundle: URL): Promise<Release> {
  const packed = await Deno.readFile(bundle);
  const source = await new Response(new Blob([packed]).stream().pipeThrough(new DecompressionStream("gzip"))).bytes();
  return await import(`data:text/javascript;base64,${source.toBase64()}`);
}

const former = await load(archiveOf("0.1.0-late", "replicate.js.gz"));
const withJobs = await load(archiveOf("0.2.0", "bundle.js.gz"));
const current: Release = { replicate, connect };

interface Shop {
  sales: number;
  coupon?: string;
  migrations?: number;
}

const commands = {
  sell: (shop: Shop) => ++shop.sales,
  redeem: (shop: Shop) => delete shop.coupon,
  sellLater: (_shop: Shop, _: undefined, context: ReplicatedContext) => context.after(100, "sell"),
};
type App = Replicated<Shop, typeof commands>;

const first = { state: (): Shop => ({ sales: 0, coupon: "welcome" }), commands };
const second = {
  ...first,
  version: 1,
  state: (): Shop => ({ ...first.state(), migrations: 0 }),
  migrate: (shop: Shop) => void (shop.migrations = (shop.migrations ?? NaN) + 1),
};

for (const seed of [1, 2]) {
  Deno.test(`a rolling upgrade from 0.1.0-late loses no concurrent call, even with a rollback (seed ${seed})`, async () => {
    using simulation = new Simulation({ seed });
    await simulation.run(async () => {
      const cluster = new SimulatedCluster<App, { release: Release; program: object }, never, never>(simulation, {
        start: ({ release = former, program = first, ...options }) =>
          release.replicate({ ...options, ...program, maxRaftState: 2000, onEvent() {} } as never) as Promise<App>,
        connect: () => undefined as never,
      });
      const deploy = async (ids: readonly string[], release: Release, program: object): Promise<void> => {
        for (const id of ids) {
          await cluster.stop(id);
          await cluster.start(id, { release, program });
          await cluster.server(id).read(() => null);
          await simulation.sleep(300);
        }
      };
      await cluster.startAll();
      await using oldClient = former.connect<App>(cluster.addresses, cluster.platform("old"));
      await using newClient = current.connect<App>(cluster.addresses, cluster.platform("new"));
      const keyed = { idempotencyKey: "a" };
      await assertRejects(() => newClient.call.sell(undefined, keyed), CallError, "requires cluster version 7");
      await oldClient.call.redeem();

      const acknowledged: number[] = [];
      let isBusy = true;
      const working = Promise.all([oldClient, newClient].map(async (client) => {
        for (; isBusy; await simulation.sleep(40)) {
          const sales = await client.call.sell();
          acknowledged.push(sales);
          const seen = await client.read((shop) => shop);
          assert(seen.sales >= sales && seen.coupon === undefined, JSON.stringify(seen));
        }
      }));
      const upgrading = (async () => {
        await deploy(cluster.ids, current, first);
        // Roll back. The program has not changed yet, so the former release can read everything that was written.
        await deploy(cluster.ids, former, first);
        await deploy(cluster.ids, current, first);
        acknowledged.push(await newClient.call.sell(undefined, keyed));
        await deploy(cluster.ids, current, second);
      })().finally(() => isBusy = false);
      await Promise.all([working, upgrading]);

      const { length } = acknowledged;
      assertEquals(acknowledged.toSorted((one, other) => one - other), Array.from({ length }, (_, at) => at + 1));
      await oldClient.call.sellLater();
      await simulation.sleep(500);
      await using lateClient = former.connect<App>(cluster.addresses, cluster.platform("late"));
      for (const reader of [oldClient, newClient, lateClient, ...cluster.servers.values()]) {
        assertEquals(await reader.read((shop) => shop), { sales: length + 1, migrations: 1 });
      }
    });
  });
}

for (const seed of [1, 2]) {
  Deno.test(`a rolling upgrade from 0.2.0 loses no pending job, even with a rollback (seed ${seed})`, async () => {
    using simulation = new Simulation({ seed });
    const mailed = new Set<number>();
    const program = {
      state: () => ({ orders: 0, fired: [] as number[], ticks: 0 }),
      commands: {
        order(state: { orders: number }, _: undefined, { after }: ReplicatedContext): void {
          after(1500, "fire", ++state.orders, { key: `order ${state.orders}` });
          after(0, "mail", state.orders);
          after(0, "fail");
        },
        fire: ({ fired }: { fired: number[] }, order: number) => fired.push(order),
        tick: (state: { ticks: number }) => ++state.ticks,
        fail(): never {
          throw new Error("no ink");
        },
      },
      effects: {
        async mail(order: number, { attempt }: EffectContext): Promise<void> {
          await simulation.sleep(200);
          if (attempt <= order % 3) throw new Error("no route");
          mailed.add(order);
        },
      },
      every: { tick: 500 },
    };
    type Jobs = Replicated<ReturnType<typeof program.state>, typeof program.commands>;
    await simulation.run(async () => {
      const cluster = new SimulatedCluster<Jobs, { release: Release }, never, never>(simulation, {
        start: ({ release = withJobs, ...options }) =>
          release.replicate(
            { ...options, ...program, maxRaftState: 4000, upgradeAfterMs: 8000, onEvent() {} } as never,
          ) as Promise<Jobs>,
        connect: () => undefined as never,
      });
      await cluster.startAll();
      await using client = withJobs.connect<Jobs>(cluster.addresses, cluster.platform("old"));
      const orderFor = async (durationMs: number): Promise<void> => {
        for (const endMs = simulation.nowMs + durationMs; simulation.nowMs < endMs; await simulation.sleep(150)) {
          await client.call.order();
        }
      };
      for (const release of [current, withJobs, current]) {
        for (const id of cluster.ids) {
          await orderFor(600);
          await cluster.stop(id);
          await cluster.start(id, { release });
        }
      }
      const { jobs, status } = cluster.server("n1");
      assertEquals([status().clusterVersion, status().figures.failedJobs], [7, undefined]);
      while (status().clusterVersion < 8) await orderFor(600);
      await orderFor(600);
      await simulation.sleep(15_000);
      const { orders, fired, ticks } = await client.read((state) => state);
      const all = Array.from({ length: orders }, (_, at) => at + 1);
      for (const found of [fired, [...mailed]]) assertEquals(found.toSorted((one, other) => one - other), all);
      const left = new Set((await Array.fromAsync(jobs.list())).map(({ name, state }) => `${name} ${state}`));
      assertEquals([[...left], status().figures.retrying, ticks > 40], [
        ["fail failed", "tick pending"],
        undefined,
        true,
      ]);
    });
  });
}

Deno.test("a client of 0.1.0-late reads and follows a state whose changes it cannot replay", async () => {
  const state = () => ({
    shop: { title: "a", orders: new ReplicatedMap([[1, "x".repeat(5000)]]) },
    canvas: new Uint8Array(5000),
  });
  type Studio = ReturnType<typeof state>;
  const commands = {
    paint: ({ canvas }: Studio, colour: number) => canvas[100] = colour,
    rename: (studio: Studio, title: string) => void (studio.shop = { ...studio.shop, title }),
  };
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new AppCluster(simulation, { state, commands });
    await cluster.startAll();
    await using client = former.connect<Replicated<Studio, typeof commands>>(
      cluster.addresses,
      cluster.platform("old"),
    );
    const summary = ({ shop, canvas }: ReadonlyState<Studio>) => [shop.title, shop.orders.size, canvas[100]];
    await using summaries = client.follow(summary);
    assertEquals((await summaries.next()).value, ["a", 1, 0]);
    const { logBytes } = cluster.server("n1").status();
    await client.call.paint(7);
    assertEquals((await summaries.next()).value, ["a", 1, 7]);
    await client.call.rename("b");
    assertEquals(await client.read(summary), ["b", 1, 7]);
    await cluster.server("n1").read(() => null);
    assert(cluster.server("n1").status().logBytes - logBytes < 5000, "the changes were not compact");
  });
});

Deno.test("a client of 0.1.0-late reads the errors of a cluster that logs their details", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const refuse = (_: Shop, code?: string): never => {
      throw Object.assign(new Error("sold out"), { code, status: 409 });
    };
    const cluster = new AppCluster(simulation, { ...first, commands: { ...commands, refuse } });
    await cluster.startAll();
    const node = cluster.server("n1");
    assertEquals((await assertRejects(() => node.call.refuse(), CommandError)).cause?.status, 409);
    await using client = former.connect<typeof node>(cluster.addresses, cluster.platform());
    const calls = [client.call.refuse("full"), client.call.refuse(), client.call.sell()];
    const outcomes = calls.map((call) => call.catch((error) => `${error} ${error.code}`));
    assertEquals(await Promise.all(outcomes), ["CommandError: sold out full", "CommandError: sold out undefined", 1]);
  });
});
