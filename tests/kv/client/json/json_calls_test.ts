/** Typed JSON and the builders of steps, for a `Clerk` and a `ShardClerk`. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { ClerkError, type KeyCalls, step } from "../../../../mod.ts";
import { assertCode } from "../../assert_code.ts";
import { testBothClerks as test } from "../both_clerks.ts";

interface User {
  readonly name: string;
}

const prefix = "users/";
const keys = ["users/1", "users/2", "users/3"];
const closed = { done: true, value: undefined } as const;

/** Each call reads all users, in order. It is listed under the name of its plain form. */
const reads: Record<string, (clerk: KeyCalls) => Promise<readonly { value: User | null; version: number }[]>> = {
  getWithVersion: (clerk) => Promise.all(keys.map((key) => clerk.getWithVersionJson<User>(key))),
  getMany: (clerk) => clerk.getManyJson<User>(keys),
  scan: (clerk) => Array.fromAsync(clerk.scanJson<User>({ prefix, pageSize: 2 })),
  async range(clerk) {
    const first = await clerk.rangeJson<User>({ prefix, limit: 2 });
    const second = await clerk.rangeJson<User>({ prefix, cursor: first.cursor });
    return [...first.entries, ...second.entries];
  },
  async watch(clerk) {
    await using watch = clerk.watchJson<User>({ prefix }, { snapshot: "first" });
    const { value: event } = await watch.next();
    return event?.kind === "snapshot" ? event.entries : [];
  },
};

for (const [call, read] of Object.entries(reads)) {
  test(`${call}Json parses each value, and names a key that holds no JSON`, async (clerk) => {
    await clerk.put("other", "no JSON");
    for (const key of [...keys, "users/2"]) await clerk.putJson(key, { name: key });
    const found = (await read(clerk)).map(({ value, version }) => [value?.name, version]);
    assertEquals(found, [["users/1", 1], ["users/2", 2], ["users/3", 1]]);

    for (const value of ["{", "", new Uint8Array([49])]) {
      await clerk.put("users/2", value);
      const held = typeof value === "string" ? "text that is not JSON" : "bytes";
      const message = `"users/2" as JSON: it holds ${held}; write it with putJson, or read it with ${call}`;
      await assertCode(read(clerk), "wrongType", message);
    }
  });
}

test("the version distinguishes a missing key from a stored null", async (clerk) => {
  await clerk.putJson("null", null);
  const missing = { value: null, version: 0 };
  assertEquals(await clerk.getWithVersionJson("none"), missing);
  assertEquals(await clerk.getManyJson(["none", "null", "none"]), [missing, { value: null, version: 1 }, missing]);
  assertEquals(await clerk.getManyJson([]), []);
});

test("watchJson yields the events of watch, and can be closed while it waits", async (clerk) => {
  await using plain = clerk.watch({ key: "k" });
  const watch = clerk.watchJson<User>({ key: "k" });
  assertEquals(await watch.started, await plain.started);
  await clerk.putJson("k", { name: "Ada" });
  await clerk.delete("k");
  assertEquals<unknown>((await watch.next()).value, { ...(await plain.next()).value, value: { name: "Ada" } });
  assertEquals<unknown>(await watch.next(), await plain.next());
  const waiting = watch.next();
  await watch[Symbol.asyncDispose]();
  assertEquals(await waiting, closed);
});

test("watchJson closes itself at a value that is not JSON, and a new one works once that is deleted", async (clerk) => {
  const watch = clerk.watchJson<number>({ prefix });
  await watch.started;
  const then = ["1", "two", "3"].map((value, at) => step.put(`users/{a}${at}`, value));
  await clerk.transaction({ then });
  const [before, failing, after] = [watch.next(), watch.next(), watch.next()];
  await assertCode(failing, "wrongType", '"users/{a}1"');
  assertEquals((await before).value?.kind, "put");
  assertEquals([await after, await watch.next()], [closed, closed]);

  await clerk.delete("users/{a}1");
  await using again = clerk.watchJson<number>({ prefix }, { snapshot: "first" });
  const { value: event } = await again.next();
  assertEquals(event?.kind === "snapshot" && event.entries.map(({ value }) => value), [1, 3]);
});

test("each function of step has the effect of its method", async (clerk) => {
  await using lease = await clerk.lease({ ttlMs: 60_000 });
  await clerk.transaction({
    then: [
      ...["{a}gone", "{a}kept", "{a}text"].map((key) => step.put(key, "x", { ttlMs: 60_000 })),
      ...["{a}gone"].map(step.delete),
      step.expire("{a}kept", null),
      step.append("{a}text", "y"),
      step.increment("{a}sum", 2, { ttlMs: 60_000 }),
      step.increment("{a}sum"),
      step.putJson("{a}user", { name: "Ada" }, { lease: lease.id }),
    ],
  });
  const { results: [sum, all] } = await clerk.txn({ then: [step.get("{a}sum"), step.range({ prefix: "{a}" })] });
  assert(sum?.kind === "get" && all?.kind === "range");
  assertEquals(sum.value, "3");
  assertEquals(all.entries.map(({ value }) => value), ["x", "3", "xy", '{"name":"Ada"}']);
  const ttls = await Promise.all(all.entries.map(({ key }) => clerk.ttl(key)));
  assertEquals(ttls.map((ttl) => ttl !== null), [false, true, true, true]);
});

test("a wrong step fails, and is a type error where types can tell", async (clerk) => {
  assertThrows(() => step.putJson("k", { tags: new Set() }), ClerkError, 'Cannot put "k" as JSON: "tags" is a Set');
  assertThrows(() => ["k"].map(step.expire), ClerkError, "step.expire()");
  // @ts-expect-error: a prefix is no selection.
  assertThrows(() => step.range("users/"), ClerkError, "give an object");
  // @ts-expect-error: only txn reads.
  await assertCode(clerk.transaction({ then: [step.get("k")] }), "invalid", "use txn()");
  // @ts-expect-error: a delete has no options.
  await assertCode(clerk.transaction({ then: [step.delete("k", { prefix: true })] }), "invalid", "use deletePrefix");
});
