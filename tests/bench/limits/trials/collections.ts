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
    const insert = (id: string, n: number, tags: number) => posts.insert({ id, n, tags: keysOf("tag", tags) });
    // Long ids reach the limit on the entries' length, and short ones that on their number.
    await times(20, 4, (n) => insert(idOf(n), n, 950));
    await times(20, 4, (n) => insert(`${n}`, 20 + n, 1_999));
    assertEquals((await posts.list({ index: "tag", equals: ["tag113"], limit: 1_000 })).records.length, 40);
    await assertInvalid(posts.insert({ id: `${idOf(0)}0` }), "513 bytes");
    await assertInvalid(insert(idOf(-1), -1, 1_000), "entries");
    await assertInvalid(insert("-1", -1, 2_000), "entries");
    await times(20, 4, (n) => Promise.all([posts.delete(idOf(n)), posts.delete(`${n}`)]));
    return "40 records with 2,000 entries, or 512 KiB of them, are inserted, listed and deleted";
  },
}, {
  name: "collections/query",
  row: "A collection's query",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    const rows = collection(clerk, "{rows}", { indexes: { n: ["n"] } });
    await rows.insertMany(keysOf("", 14_000).map((id) => ({ id, n: id })));
    const ranges = (count: number) => ({ index: "n", equals: [{ in: keysOf("", count) }] }) as const;
    const conditions = (count: number) => Object.fromEntries(keysOf("f", count).map((name) => [name, null]));
    const uuids = (length: number) => ({ n: { not: { in: Array.from({ length }, () => crypto.randomUUID()) } } });
    assertEquals(await rows.count(ranges(1_000)), 1_000);
    assertEquals(await rows.count({ where: conditions(100) }), 14_000);
    assertEquals(await rows.count({ where: uuids(25_000) }), 14_000);
    assertEquals((await rows.list({ select: keysOf("f", 1_000), limit: 10_000 })).records.length, 10_000);
    await assertInvalid(rows.count(ranges(1_001)), "1001 ranges");
    await assertInvalid(rows.count({ where: conditions(101) }), "101 conditions");
    await assertInvalid(rows.count({ where: uuids(27_000) }), "the query as JSON");
    await assertInvalid(rows.list({ select: keysOf("f", 1_001) }), "1001 fields");
    await assertInvalid(transact(clerk, (tx) => rows.count({ where: { n: "1" }, tx })), "examines over 10000");
    return "queries with 1,000 ranges, 100 conditions, 25,000 UUIDs and 1,000 fields, on 14,000 records";
  },
}, {
  name: "collections/long-queries",
  row: "Long queries",
  layers: stores,
  async run(target) {
    const rows = collection(clerkOf(target), "{scanned}");
    await rows.insertMany(keysOf("", 50_000).map((id, n) => ({ id, isEven: n % 2 === 0 })));
    const count = () => rows.count({ where: { isEven: true }, timeoutMs: Infinity }).catch(({ code }) => code);
    // A client tries each of the three nodes.
    const outcomes = await times(4_000, 4_000, count);
    const finished = outcomes.filter((outcome) => outcome === 25_000).length;
    assertEquals(new Set(outcomes).difference(new Set(["timeout"])), new Set([25_000, "overloaded"]));
    assertEquals(await count(), 25_000);
    return `of 4,000 filtered counts of 50,000 records at once, ${finished} finish; the rest time out or are refused`;
  },
}, {
  name: "collections/transact",
  row: "`transact`",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    const notes = collection(clerk, "{notes}", { indexes: { a: ["a"], b: ["b"], c: ["c"] } });
    await notes.sync();
    const insertMany = (length: number): Promise<unknown> =>
      transact(
        clerk,
        (tx) => Promise.all(Array.from({ length }, (_, n) => notes.insert({ a: n, b: n, c: n }, { tx }))),
      );
    await times(8, 2, () => insertMany(4_000));
    await assertRejects(() => insertMany(4_999), Error, "split it");
    assertEquals(await notes.count(), 32_000);
    return "8 transactions of 4,000 inserts with three indexes, 2 at a time";
  },
}];
