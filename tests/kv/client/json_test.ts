import { assertEquals, assertInstanceOf, assertRejects, assertThrows } from "@std/assert";
import { Buffer } from "node:buffer";
import { ClerkError } from "../../../kv/client/errors.ts";
import { sessionToJson, toJson } from "../../../kv/client/json.ts";
import { FakeCluster } from "../fake_cluster.ts";

Deno.test("Clerk: getJson returns the value passed to putJson, and null for a missing key", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  assertEquals(await clerk.getJson("k"), null);
  for (const value of [42, "text", "", true, null, [1, [2]], { a: { b: [null] }, c: "\ud800" }]) {
    await clerk.putJson("k", value);
    assertEquals(await clerk.getJson("k"), value);
  }
  await clerk.putJson("k", { left: undefined, date: new Date(0) });
  assertEquals(await clerk.get("k"), '{"date":"1970-01-01T00:00:00.000Z"}');
  const lease = await clerk.grantLease(1000);
  await clerk.putJson("k", 1, { lease });
  assertEquals(await clerk.revokeLease(lease), 1);
});

Deno.test("Clerk: putJson rejects values that JSON would reject, omit or change", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  const circular: Record<string, unknown> = {};
  circular["again"] = circular;
  const cases: [value: unknown, message: string][] = [
    [undefined, "the value is undefined; use delete to remove the key"],
    [() => {}, "the value is a function, which JSON cannot represent"],
    [Symbol("s"), "the value is a symbol, which JSON cannot represent"],
    [1n, "the value is a bigint, which JSON cannot represent"],
    [NaN, "the value is NaN, which JSON cannot represent"],
    [new Map(), "the value is a Map, which JSON cannot represent"],
    [{ price: 1n }, '"price" is a bigint, which JSON cannot represent'],
    [{ list: [1, undefined] }, '"1" is undefined, which JSON cannot represent'],
    [{ call: () => {} }, '"call" is a function, which JSON cannot represent'],
    [Promise.resolve(1), "the value is a Promise; await it"],
    [{ user: Promise.resolve(1) }, '"user" is a Promise; await it'],
    [Object.create({ then() {} }), "the value is a Promise; await it"],
    [circular, "TypeError: Converting circular structure to JSON"],
  ];
  await clerk.put("k", "before");
  for (const [value, message] of cases) {
    const error = await assertRejects(() => clerk.putJson("k", value), ClerkError);
    assertEquals([error.code, error.message], ["invalid", `Cannot put "k" as JSON: ${message}`]);
  }
  await assertRejects(() => clerk.updateJson("new", () => [Promise.resolve(1)]), ClerkError, '"0" is a Promise');
  assertEquals(await clerk.getWithVersion("k"), { value: "before", version: 1 });
});

Deno.test("Clerk: getJson of a value that is not JSON fails, and suggests the right method", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  await clerk.put("text", "{");
  await clerk.put("bytes", new Uint8Array([49]));
  const text = await assertRejects(() => clerk.getJson("text"), ClerkError, "it holds text that is not JSON; use get");
  assertEquals(text.code, "wrongType");
  assertInstanceOf(text.cause, SyntaxError);
  const bytes = await assertRejects(() => clerk.getJson("bytes"), ClerkError, "it holds bytes; use getBytes");
  assertEquals(bytes.code, "wrongType");
});

Deno.test("toJson and sessionToJson refuse an object whose contents JSON would lose", () => {
  class Account {
    readonly #balance = 1;
    get balance(): number {
      return this.#balance;
    }
  }
  const emptied = {
    "Headers": new Headers({ a: "1" }),
    "URLSearchParams": new URLSearchParams("a=1"),
    "Error": Object.assign(new TypeError("lost"), { code: 1 }),
    "Array Iterator": [1].values(),
    "RegExp": /a/,
    "ArrayBuffer": new ArrayBuffer(1),
    "Response": new Response(),
    "Account": new Account(),
    "Savings": new class Savings extends Account {}(),
    "Uint8Array": new Uint8Array([1]),
    "Float32Array": new Float32Array([1]),
  };
  const cases: (readonly [part: unknown, what: string])[] = [
    ...Object.entries(emptied).map(([type, part]) => [part, `an instance of ${type}`] as const),
    [new Date(NaN), "an invalid Date"],
    [new Map([[1, 2]]), "a Map"],
    [new Set([1]), "a Set"],
    [NaN, "NaN"],
  ];
  for (const [part, what] of cases) {
    const message = `"part" is ${what}, which JSON cannot represent`;
    assertThrows(() => toJson("k", { part }), ClerkError, message, message);
    assertThrows(() => sessionToJson({ part }), TypeError, message);
  }
});

Deno.test("toJson accepts objects that keep their contents, or have none", () => {
  class Point {
    x = 1;
    length(): number {
      return this.x;
    }
  }
  const empty = [{}, [], Object.create(null), new class Settings {}()];
  const others = [{ then: 1 }, new Point(), new Date(), new URL("file:///"), Object(1), { type: "Buffer", data: [1] }];
  assertEquals(toJson("k", [empty, others, null]), JSON.stringify([empty, others, null]));
});

Deno.test("only a session may hold a Buffer or a function", () => {
  const challenge = Buffer.from("a");
  assertEquals(sessionToJson({ challenge, save() {} }), '{"challenge":{"type":"Buffer","data":[97]}}');
  assertThrows(() => toJson("k", { challenge }), ClerkError, '"challenge" is an instance of Buffer');
});

Deno.test("a session's array may hold undefined, such as a header that a request lacks", () => {
  assertEquals(sessionToJson({ referrers: ["/", undefined] }), '{"referrers":["/",null]}');
});
