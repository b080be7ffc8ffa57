/**
 * The limits of keys, values and the calls on them.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { until } from "../../../support/until.ts";
import { addToken, clerkOf } from "../target.ts";
import { assertRefused, fill, keysOf, kibibyte, mebibyte, stores, times, type Trial } from "../trial.ts";

const dayMs = 24 * 3600 * 1000;
const record = "v".repeat(kibibyte);

export const storeTrials: readonly Trial[] = [{
  name: "store/key",
  row: "Key",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    await clerk.put("k", "v");
    await times(1_000, 64, (at) => clerk.put(`${at}`.padStart(4 * kibibyte, "k"), "v"));
    assertEquals((await Array.fromAsync(clerk.scan({ prefix: "kk" }))).length, 1_000);
    assertEquals(await clerk.deletePrefix("kk"), 1_000);
    await assertRefused("invalid", clerk.put("", "v"));
    await assertRefused("invalid", clerk.put("k".repeat(4 * kibibyte + 1), "v"));
    return "1,000 keys of 4 KiB are put, scanned and deleted";
  },
}, {
  name: "store/value",
  row: "Value",
  layers: stores,
  ownCluster: {},
  async run(target) {
    const clerk = clerkOf(target);
    const value = "v".repeat(mebibyte);
    await times(100, 16, (at) => clerk.put(`value/${at}`, value));
    await times(100, 16, async (at) => assert(await clerk.get(`value/${at}`) === value));
    await assertRefused("invalid", clerk.put("value/0", `${value}v`));
    await assertRefused("valueTooLarge", clerk.append("value/0", "v"));
    return "100 values of 1 MiB are put and read, 16 at a time";
  },
}, {
  name: "store/get-many",
  row: "`getMany`",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    const bytes = Math.floor(4 * mebibyte / 1_000);
    const keys = await fill(target, "{many}/", 1_000, bytes);
    await times(32, 8, async () => assertEquals((await clerk.getMany(keys))[999]?.value.length, bytes));
    await assertRefused("invalid", clerk.getMany([...keys, "{many}/more"]));
    await clerk.append("{many}/0", record);
    await assertRefused("resultTooLarge", clerk.getMany(keys));
    const paddedTo = (length: number): string[] => keys.map((key) => key.padEnd(length));
    await clerk.getMany(paddedTo(1_300));
    await assertRefused("invalid", clerk.getMany(paddedTo(1_311)));
    return "1,000 keys with 4 MiB, 8 calls at a time";
  },
}, {
  name: "store/get-many-large",
  row: "`getMany`",
  layers: stores,
  ownCluster: {},
  async run(target) {
    const keys = await fill(target, "large/", 1_000, 256 * kibibyte);
    const reading = clerkOf(target).getMany(keys);
    if (target.layer === "plain") {
      await assertRefused("resultTooLarge", reading);
      return "1,000 values of 256 KiB are refused";
    }
    assertEquals((await reading).filter(({ value }) => value.length === 256 * kibibyte).length, 1_000);
    return "1,000 values of 256 KiB in one call, from all shards";
  },
}, {
  name: "store/page",
  row: "Page of a range",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    const prefix = "page/";
    await fill(target, prefix, 10_001, 394);
    const largestPage = async (): Promise<number> => (await clerk.range({ prefix, limit: 10_000 })).entries.length;
    assertEquals((await clerk.range({ prefix })).entries.length, 1_000);
    await times(16, 8, async () => assertEquals(await largestPage(), 10_000));
    await assertRefused("invalid", clerk.range({ prefix, limit: 10_001 }));
    await fill(target, prefix, 1, 128 * kibibyte);
    assert(await largestPage() < 10_000, "a page ends at 4 MiB");
    return "10,000 entries with 4 MiB, 8 calls at a time";
  },
}, {
  name: "store/txn-writes",
  row: "Transaction",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    const put = (count: number, bytes: number) =>
      clerk.txn({ then: keysOf("{txn}/", count).map((key) => ({ kind: "put", key, value: "v".repeat(bytes) })) });
    await times(32, 8, () => put(10_000, 112));
    await assertRefused("invalid", put(10_001, 1));
    await assertRefused("invalid", put(10_000, 132));
    return "10,000 puts with 1.25 MiB, 8 calls at a time";
  },
}, {
  name: "store/txn-reads",
  row: "Reads of a transaction",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    const read = (prefix: string, ...limits: number[]) =>
      clerk.txn({ then: limits.map((limit) => ({ kind: "range", prefix, limit })) });
    await fill(target, "{reads}/", 1_000, 2_070);
    await times(32, 8, async () => {
      const { results: [page] } = await read("{reads}/", 1_000);
      assertEquals(page?.kind === "range" && page.entries.length, 1_000);
    });
    await assertRefused("resultTooLarge", read("{reads}/", 1_000, 1));
    const gets = (await fill(target, "{reads}/", 3, mebibyte)).map((key) => ({ kind: "get", key } as const));
    await clerk.txn({ then: gets.slice(1) });
    await assertRefused("resultTooLarge", clerk.txn({ then: gets }));
    return "1,000 entries with 2 MiB, 8 calls at a time";
  },
}, {
  name: "store/ttl",
  row: "TTL of a key",
  layers: stores,
  async run(target) {
    const clerk = clerkOf(target);
    const longestMs = 3_650 * dayMs;
    await clerk.put("ttl/long", record, { ttlMs: longestMs });
    await times(10_000, 256, (at) => clerk.put(`ttl/${at}`, record, { ttlMs: 1 }));
    await until("the keys to expire", async () => await clerk.count({ prefix: "ttl/" }) === 1);
    assert((await clerk.ttl("ttl/long") ?? 0) > longestMs - dayMs);
    for (const ttlMs of [0, longestMs + 1]) await assertRefused("invalid", clerk.put("ttl/0", "v", { ttlMs }));
    return "10,000 keys of 1 ms expire, and one of 10 years stays";
  },
}, {
  name: "store/lease",
  row: "Lease",
  layers: stores,
  async run(target) {
    const owner = clerkOf(target);
    for (const ttlMs of [100, 31 * dayMs]) await owner.lease({ ttlMs });
    for (const ttlMs of [99, 31 * dayMs + 1]) await assertRefused("invalid", owner.lease({ ttlMs }));
    const prefix = "{lease}/";
    const { id: lease } = await owner.lease({ ttlMs: 3_000 });
    await times(10_000, 256, (at) => owner.put(prefix + at, record, { lease }));
    await assertRefused("leaseFull", owner.put(`${prefix}more`, record, { lease }));
    await owner.close();
    const clerk = clerkOf(target);
    assertEquals(await clerk.count({ prefix }), 10_000);
    await until("the lease to expire", async () => await clerk.count({ prefix }) === 0);
    return "a lease with 10,000 keys of 1 KiB expires";
  },
}, {
  name: "store/leases",
  row: "Leases",
  layers: stores,
  ownCluster: {},
  async run(target) {
    const clerk = clerkOf(target);
    // A shard grants a lease only for its first key.
    const grant = async (at: number): Promise<void> => {
      const { id: lease } = await clerk.lease({ ttlMs: 600_000 });
      await clerk.put(`{leases}/${at}`, "v", { lease });
    };
    await times(100_000, 256, grant);
    await assertRefused("storeFull", grant(100_000));
    return "100,000 leases of 10 minutes, each with a key";
  },
}, {
  name: "store/tokens",
  row: "Access tokens",
  layers: stores,
  ownCluster: { hasTokens: true },
  async run(target) {
    // The cluster starts with one.
    const tokens = await times(255, 4, (at) => addToken(target, `user${at}`));
    await times(255, 16, (at) => clerkOf({ ...target, token: tokens[at] }).put(`token/${at}`, "v"));
    await assertRejects(() => addToken(target, "more"), Error, "256 tokens");
    return "256 tokens, each with a client that writes";
  },
}];
