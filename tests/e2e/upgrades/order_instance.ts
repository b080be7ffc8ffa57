/**
 * One instance of a shop with an embedded node, for `large_order_long_test.ts`. At each SIGUSR2 it places an order, and
 * its worker ships the orders of all instances. Any error ends it.
 *
 * @module
 */
import { collection, transact, typed } from "../../../kv/collections/mod.ts";
import { type Clerk, KvServer } from "../../../mod.ts";
import type { InstanceOptions } from "./instances.ts";

export const linesPerOrder = 1_200;

type Line = { order: string; item: string; quantity: number };

/** Only the items have ids of their own, so a repeated commit would store everything else twice. */
// deno-lint-ignore explicit-module-boundary-types -- the types of collections follow from their declarations
export function shopOf(clerk: Clerk, release: InstanceOptions["release"]) {
  const indexes = { byOrder: ["order"], ...release === "new" && { byItem: ["item", "quantity"] } };
  return {
    items: collection(clerk, "shop/items", { schema: typed<{ stock: number }>(), indexes: { byStock: ["stock"] } }),
    orders: collection(clerk, "shop/orders", { schema: typed<{ name: string }>() }),
    lines: collection(clerk, "shop/lines", {
      schema: typed<Line>(),
      indexes: indexes as { byOrder: ["order"]; byItem: ["item", "quantity"] },
    }),
    shipments: collection(clerk, "shop/shipments", { schema: typed<{ order: string; lines: number }>() }),
    jobs: clerk.queue<string>("shop/jobs"),
  };
}

/** Each instance sells its own items, so that the orders do not wait for each other. */
export const itemsOf = (id: string): string[] => Array.from({ length: linesPerOrder }, (_, at) => `${id}-${at}`);

async function main({ node, release }: InstanceOptions): Promise<void> {
  const stop = Promise.withResolvers<void>();
  Deno.addSignalListener("SIGTERM", stop.resolve);
  await using server = await KvServer.start(node);
  await using clerk = server.clerk({ timeoutMs: 120_000 });
  const { items, orders, lines, shipments, jobs } = shopOf(clerk, release);
  for (const one of [items, orders, lines, shipments]) await one.sync();

  await using _worker = jobs.work((job) =>
    transact(clerk, async (tx) => {
      const count = await lines.count({ index: "byOrder", equals: [job.data], tx });
      await shipments.insert({ order: job.data, lines: count }, { tx });
    }, { job }), { leaseMs: 5_000, attempts: 100, backoffMs: 0 });

  Deno.addSignalListener("SIGUSR2", async () => {
    const order = crypto.randomUUID();
    await transact(clerk, async (tx) => {
      await orders.insert({ name: order }, { tx });
      await Promise.all(
        itemsOf(server.id).flatMap((item, at) => {
          const quantity = 1 + at % 5;
          return [
            lines.insert({ order, item, quantity }, { tx }),
            items.update(item, ({ stock }) => ({ stock: stock - quantity }), { tx }),
          ];
        }),
      );
      tx.add(jobs.prepare(order));
      console.log(`committing ${order}`);
    });
    console.log(`placed ${order}`);
  });
  console.log("ready");
  await stop.promise;
}

if (import.meta.main) await main(JSON.parse(Deno.args[0]!));
