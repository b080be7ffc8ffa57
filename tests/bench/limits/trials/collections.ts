/**
 * The limits of a collection's records and transactions.
 *
 * @module
 */
import { assertEquals, assertRejects } from "@std/assert";
import { collection, CollectionError, transact } from "../../../../kv/collections/mod.ts";
import { clerkOf } from "../target.ts";
import { keysOf, stores, times, type Trial } from "../trial.ts";

async function assertInvalid(call: Promise<unknown>, text: string): Promise<void> {
  assertEquals((await assertRejects(() => call, CollectionError, text)).code, "invalid");
}

export const collectionTrials: readonly Trial[] = [{
  name: "collections/record",
  row: "A collection's record",
  layers: stores,
  async run(target) {
    const posts = collection(clerkOf(target), "{posts}", { unique: { n: ["n"] }, indexes: { tag: ["tags[]"] } });
    await posts.sync();
    const idOf = (n: number): string => `${n}`.padStart(512, "0");
    await times(200, 16, (n) => posts.insert({ id: idOf(n), n, tags: keysOf("tag", 114) }));
    assertEquals((await posts.list({ index: "tag", equals: ["tag113"], limit: 1_000 })).records.length, 200);
    await assertInvalid(posts.insert({ id: `${idOf(0)}0` }), "513 bytes");
    await assertInvalid(posts.insert({ n: -1, tags: keysOf("tag", 115) }), "116 index entries");
    await times(200, 16, (n) => posts.delete(idOf(n)));
    return "200 records with ids of 512 bytes and 116 entries are inserted, listed and deleted";
  },
}, {
  name: "collections/transact",
  row: "`transact`",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    const notes = collection(clerk, "{notes}", { indexes: { tag: ["tags[]"] } });
    await notes.sync();
    // The collection takes one step, and each record two and its entries.
    const insertMany = (entries: number): Promise<void> =>
      transact(clerk, async (tx) => {
        await notes.insert({ tags: keysOf("tag", entries) }, { tx });
        await times(62, 1, () => notes.insert({}, { tx }));
      });
    await times(100, 8, () => insertMany(1));
    await assertInvalid(insertMany(2), "129 steps");
    assertEquals(await notes.count(), 6_300);
    return "100 transactions of 128 steps, 8 at a time";
  },
}];
