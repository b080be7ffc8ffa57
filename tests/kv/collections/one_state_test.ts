/** A transaction sees one state of the store, in the order of the index, whatever its size. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { shardOf } from "../../../kv/shards/config.ts";
import { KvServer } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { inQueueWorld, numbers } from "../client/queue/world.ts";
import { errorOf, outcomeOf, requestsOf, test } from "./shop.ts";

const idsOf = (count: number): string[] => numbers(count).map((n) => `other${n}`);

/** Looks for a record that is always at "a" or at "b", and moves away before each of the first reads. */
async function findFugitive(clerk, readBetween): Promise<unknown> {
  const rows = collection(clerk, "rows");
  await rows.put({ id: "b" });
  let moves = 0;
  const moveFrom = async (id) => moves++ < 4 && await clerk.rename(`rows/${id}`, id === "a" ? "rows/b" : "rows/a");
  const getMany = clerk.getMany.bind(clerk);
  clerk.getMany = async (keys, options) => {
    const found = await getMany(keys, options);
    // A read that is refused as too large does not get here.
    if (keys.includes("rows/a")) await moveFrom("b");
    return found;
  };
  return await transact(clerk, async (tx) => {
    const atA = await rows.get("a", { tx });
    await readBetween(rows, tx);
    await moveFrom("b");
    const atB = await rows.get("b", { tx });
    await moveFrom("a");
    return atA ?? atB;
  });
}

const paddings = {
  "1,000 missing records": { count: 1_000, stored: null },
  "1,000 records": { count: 1_000, stored: {} },
  "6 MB of records": { count: 8, stored: { text: "x".repeat(750_000) } },
};
for (const [what, { count, stored }] of Object.entries(paddings)) {
  slow.test(`collections: a transaction that only reads sees one state, around ${what}`, async () => {
    await using server = await KvServer.inMemory();
    await using clerk = server.clerk();
    const ids = idsOf(count);
    if (stored !== null) await collection(clerk, "rows").insertMany(ids.map((id) => ({ id, ...stored })));
    assertEquals(await findFugitive(clerk, (rows, tx) => rows.getMany(ids, { tx })) === null, false);
  });
}

slow.test("collections: a transaction reads any number of records, but at most 10,000 missing ones", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const rows = collection(clerk, "rows");
  const ids = idsOf(10_001);
  assertMatch((await errorOf(transact(clerk, (tx) => rows.getMany(ids, { tx })))).message, /at most 10000/);
  await rows.insertMany(ids.map((id) => ({ id })));
  assertEquals((await transact(clerk, (tx) => Array.fromAsync(rows.scan({ tx })))).length, ids.length);
});

test("one read checks a small transaction that only reads", async (users, { clerk }) => {
  await users.insert({ id: "a", email: "a" });
  const requests = requestsOf(clerk);
  await transact(clerk, (tx) => users.getMany(["a", "b"], { tx }));
  assertEquals(requests, ["get", "get", "getMany"]);
});

slow.test("sharded collections: no state has the missing records of two shards", () =>
  inQueueWorld(async ({ clerk }) => {
    const other = [..."abcdefgh"].find((tag) => shardOf(tag, 2) !== shardOf("q", 2));
    const both = ["q", other].map((tag) => collection(clerk, `{${tag}}/rows`));
    const read = () => outcomeOf(transact(clerk, (tx) => Promise.all(both.map((rows) => rows.get("a", { tx })))));
    assertEquals(await read(), "crossShard");
    await both[0].put({ id: "a" });
    assertEquals(await read(), "ok");
  }, true));

test("records that share a unique value until the commit come by id, on pages of any size", async (users, world) => {
  await users.insertMany([{ id: "first", email: "a" }, { id: "c", email: "m#/" }, { id: "last", email: "z" }]);
  const twins = ["d", "a#", "e", "b"];
  const ordered = ["first", "a#", "b", "c", "d", "e", "last"];
  await transact(world.clerk, async (tx) => {
    for (const id of twins) await users.put({ id, email: "m#/" }, { tx });
    for (const reverse of [false, true]) {
      for (const limit of [1, 2, 3, 4, 100]) {
        const ids = [];
        let cursor = null;
        do {
          const page = await users.list({ index: "email", reverse, limit, cursor, tx });
          assertEquals(page.records.length <= limit, true);
          ids.push(...page.records.map(({ id }) => id));
          cursor = page.cursor;
        } while (cursor !== null);
        assertEquals(ids, reverse ? ordered.toReversed() : ordered);
      }
    }
    for (const id of twins) await users.delete(id, { tx });
  });
});
