/** The rules of thumb for the size of a record and the work of a transaction, in docs/modelling.md and docs/limits.md. */
import { assert, assertEquals } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { KvServer } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { numbers } from "../client/queue/world.ts";
import { errorOf } from "./shop.ts";

const uuid = (): string => crypto.randomUUID();
const fields = ["order", "customer", "product", "seller", "depot", "batch", "coupon", "carrier"];
const indexesOf = (count: number) => Object.fromEntries(fields.slice(0, count).map((one) => [one, [one, "at"]]));
const lineOf = (count: number) => ({
  id: uuid(),
  ...Object.fromEntries(fields.slice(0, count).map((one) => [one, uuid()])),
  at: Date.now(),
  quantity: 1,
});

slow.test("1,200 lines with eight indexes of UUIDs commit, or 1,100 with their stock", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const products = collection(clerk, "shop/products", { unique: { sku: ["sku"] }, indexes: { byName: ["name"] } });
  const lines = collection(clerk, "shop/lines", { indexes: indexesOf(8) });
  await lines.sync();
  const name = "white hanging heart t-light holder";
  await products.insertMany(numbers(1_200).map((sku) => ({ id: uuid(), sku, name, cents: 50, stock: 9 })));
  await transact(clerk, (tx) =>
    Promise.all(
      numbers(1_100).map(async (sku) => {
        const { id } = (await products.getBy("sku", sku, { tx }))!;
        await products.update(id, (old) => ({ ...old, stock: old.stock - 1 }), { tx });
        await lines.insert(lineOf(8), { tx });
      }),
    ));
  assertEquals([await lines.count(), (await products.getBy("sku", 7))?.stock], [1_100, 8]);
  await transact(clerk, (tx) => lines.insertMany(numbers(1_200).map(() => lineOf(8)), { tx }));
});

slow.test("10,000 new index entries fit, or 5,000 changed ones, and a refusal says how far it got", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const lines = collection(clerk, "shop/lines", { indexes: indexesOf(4) });
  await lines.sync();
  const added = await transact(clerk, (tx) => Promise.all(numbers(2_500).map(() => lines.insert(lineOf(4), { tx }))));
  const change = (count: number) =>
    transact(
      clerk,
      (tx) => Promise.all(added.slice(0, count).map(({ id }) => lines.put({ ...lineOf(4), id }, { tx }))),
    );
  await change(1_250);
  const { message } = await errorOf(change(2_500));
  const fitted = Number(/after (\d+) of its 2500 operations\); split it/.exec(message)?.[1]);
  assert(fitted >= 1_250, message);
  await change(fitted);
});

Deno.test("a record of 200 bytes counts about 280, and an index entry on a short field about 80", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const bytesOf = async (name: string, options: object): Promise<number> => {
    const users = collection(clerk, name, options);
    const insert = (mail: string) => users.insert({ mail: mail.repeat(20), bio: "x".repeat(129) });
    await users.sync();
    await insert("a");
    const before = server.status().storeBytes;
    await insert("b");
    return server.status().storeBytes - before;
  };
  const record = await bytesOf("app/plain", {});
  const unique = await bytesOf("app/users", { unique: { mail: ["mail"] } }) - record;
  const indexed = await bytesOf("app/staff", { indexes: { mail: ["mail"] } }) - record;
  assertEquals([record, unique, indexed], [281, 77, 77]);
});
