/** The route that reads records writes its own plan, so these tests compare it with the library. */
import { assertEquals, assertMatch } from "@std/assert";
import { collection } from "../../../kv/collections/mod.ts";
import { type ApiClient, withApi } from "./client.ts";

const records = [
  { id: "a", email: "x", team: "red", zip: 7, tags: ["p", "q"], codes: [1, 2] },
  { id: "b", email: null, team: "red", zip: "7", tags: ["q", "q", null], codes: [] },
  { id: "c", team: "red", tags: [], codes: [3, null] },
  { id: "d", email: "x#\n😀", team: "red", zip: null, tags: "q", codes: [null] },
  { id: "e", email: "", team: null, zip: 7, tags: ["p"] },
  { id: "f", email: 0, team: true, zip: -0.5, tags: ["p", "q"] },
];

/** The fields of an index, and `equals`. */
const queries: readonly (readonly [string, readonly unknown[]])[] = [
  ["email", []],
  ["email", ["x"]],
  ["email", [null]],
  ["email", [{ in: ["x#\n😀", null, 0, "", 0] }]],
  ["team,zip", []],
  ["team,zip", ["red"]],
  ["team,zip", ["red", null]],
  ["team,zip", [{ in: [null, "red", true] }]],
  ["team,zip", [{ in: [null, "red"] }, { in: [7, "7"] }]],
  ["team,zip", [{ in: [] }]],
  ["tags[],team", ["q"]],
  ["tags[],team", [null]],
  ["tags[],team", [{ in: ["p", "q"] }]],
  ["codes[]", [{ in: [1, 2, null] }]],
];

/** Follows the cursors with pages of one record. */
async function idsOverHttp(client: ApiClient, index: string, equals: readonly unknown[]): Promise<string[]> {
  const query = new URLSearchParams({ index, equals: JSON.stringify(equals), limit: "1" });
  const ids: string[] = [];
  while (ids.length <= records.length) {
    const { status, text, json } = await client.send(`GET /v1/records/t?${query}`);
    assertEquals(status, 200, text);
    ids.push(...(json.entries as { key: string }[]).map(({ key }) => key.slice("t/".length)));
    if (json.cursor === null) break;
    query.set("cursor", String(json.cursor));
  }
  return ids;
}

Deno.test("http: the pages of a query have the library's records, in its order", () =>
  withApi({}, async (client, cluster) => {
    const table = collection(cluster.client(), "t", {
      unique: { "email": ["email"], "team,zip": ["team", "zip"], "codes[]": ["codes[]"] },
      indexes: { "tags[],team": ["tags[]", "team"] },
    });
    await table.sync();
    await table.insertMany(records);
    for (const [index, equals] of queries) {
      const expected = (await table.list({ index, equals } as never)).records.map(({ id }) => id);
      assertEquals(await idsOverHttp(client, index, equals), expected, JSON.stringify([index, equals]));
    }
  }));

Deno.test("http: a field with a comma does not hide the index of two fields", () =>
  withApi({}, async (client, cluster) => {
    const table = collection(cluster.client(), "t", { indexes: { one: ["a,b"], two: ["a", "b"] } });
    await table.sync();
    await table.insertMany([{ id: "one", "a,b": 1 }, { id: "two", a: 1 }]);
    const indexes = (await client.send("GET /v1/records/t")).json.indexes as { name: string }[];
    const found = await Promise.all(indexes.map(({ name }) => idsOverHttp(client, name, [1])));
    assertEquals(found, [["one"], ["two"]]);
  }));

Deno.test("http: a long integer in equals is refused instead of finding its neighbours, unless it is a float", () =>
  withApi({}, async (client, cluster) => {
    const clerk = cluster.client();
    await collection(clerk, "t", { indexes: { n: ["n"] } }).sync();
    await clerk.put("t/a", '{"n":9007199254740992}');
    const find = (equals: string) => client.send(`GET /v1/records/t?${new URLSearchParams({ index: "n", equals })}`);
    const refused = await find("[9007199254740993]");
    assertEquals(refused.status, 400);
    const [suffix] = /(?<=append )\S+/.exec(refused.text) ?? [];
    // The advice works in a URL that is typed by hand.
    const advised = await client.send(`GET /v1/records/t?index=n&equals=[9007199254740993${suffix}]`);
    assertEquals(advised.json.entries?.length, 1);
    assertEquals((await find('["9007199254740993"]')).json.entries, []);
  }));

Deno.test("http: a bound that is too long for an id is called so", () =>
  withApi({}, async (client, cluster) => {
    await collection(cluster.client(), "t").sync();
    for (const bound of ["from", "to"]) {
      assertMatch((await client.send(`GET /v1/records/t?${bound}=${"x".repeat(9_000)}`)).text, /longer than any id/);
    }
  }));
