/** What a schema does to a write. tests/ecosystem/schemas_long_test.ts runs the real libraries. */
import { assert, assertEquals, assertRejects, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import { CollectionError, typed } from "../../../kv/collections/mod.ts";
import { Handle } from "../../../kv/collections/handle.ts";
import * as json from "../../../kv/collections/record_json.ts";

const jsonToInsert = (schema, ...rest) => json.jsonToInsert(new Handle(null, "c", schema, []), ...rest);
const jsonToUpdate = (schema, ...rest) => json.jsonToUpdate(new Handle(null, "c", schema, []), ...rest);

const schemaOf = (validate) => ({ "~standard": { validate } });
const mapping = (transform) => schemaOf((given) => ({ value: transform(given) }));
const rejection = (name) => ({ issues: [{ path: [name], message: "is wrong" }] });
const inserted = (schema, given, id = "a") => JSON.parse(jsonToInsert(schema, id, given) as string);
const updated = (schema, old, change) => JSON.parse(jsonToUpdate(schema, "a", JSON.stringify(old), change) as string);
const assertRefused = (write, text) => assertThrows(write, CollectionError, text);

Deno.test("schemas: one that would change or reject its own output is refused at the first write", () => {
  const cents = mapping(({ price }) => ({ price: price * 100 }));
  assertRefused(() => inserted(cents, { price: 5 }), 'at each update, the schema would change "price" again');
  assertRefused(() => updated(cents, { price: 500 }, () => ({ price: 6 })), "convert such values before the call");
  const dated = schemaOf((value) => value.at instanceof Date ? { value } : rejection("at"));
  assertRefused(() => inserted(dated, { at: new Date(0) }), "would reject it (at: is wrong)");
  const inPlace = mapping((given) => Object.assign(given, { n: given.n + 1 }));
  assertRefused(() => inserted(inPlace, { n: 1 }), 'change "n" again');

  const stable = mapping(({ at, home }) => ({
    at: new Date(at).toISOString(),
    home: Object.fromEntries(Object.entries(home).reverse()),
  }));
  assertEquals(inserted(stable, { at: 0, home: { a: 1, b: 2 } }), {
    id: "a",
    at: "1970-01-01T00:00:00.000Z",
    home: { a: 1, b: 2 },
  });
});

Deno.test("schemas: an update sees the defaults, and can repair a record that the schema rejects", async () => {
  const validate = ({ n, lines }) =>
    n < 0 ? rejection("n") : { value: { n, tags: [], lines: lines.map((line) => ({ qty: 1, ...line })) } };
  for (const schema of [schemaOf(validate), schemaOf((given) => Promise.resolve(given).then(validate))]) {
    const seen = [];
    for (const old of [{ n: 1, lines: [{}], more: 1 }, { n: -1, lines: [] }, { n: 1 }]) {
      await jsonToUpdate(schema, "a", JSON.stringify(old), (old) => seen.push(old) && { n: 2, lines: [] });
    }
    assertEquals(seen, [
      { id: "a", n: 1, tags: [], lines: [{ qty: 1 }], more: 1 },
      { id: "a", n: -1, lines: [] },
      { id: "a", n: 1 },
    ]);
    await assertRejects(async () => await jsonToInsert(schema, "a", { n: 1 }), TypeError);
  }
});

const linesOf = (lines) => lines.map(({ sku, parts }) => ({ sku, ...parts && { parts: linesOf(parts) } }));
const orders = mapping(({ ship, lines }) => ({ ship: { city: ship.city }, lines: linesOf(lines) }));
const [p, q, r] = [{ sku: "p", gift: 1 }, { sku: "q", gift: 2 }, { sku: "r" }];
const order = { id: "a", ship: { city: "A", zip: "1" }, lines: [p, q, r] };

Deno.test("schemas: an update keeps unknown fields at any depth, but takes no new value for them", () => {
  assertEquals(updated(orders, order, (old) => old), order);
  const inPlace = (old) => Object.assign(old.ship, { city: "B", zip: "unchecked", more: 1 }) && old;
  assertEquals(updated(orders, order, inPlace).ship, { city: "B", zip: "1" });

  const renamed = (line) => ({ ...line, sku: `${line.sku}2` });
  const intruder = { sku: "x", gift: 1 };
  const linesAfter = (lines, old = order.lines, schema = orders) =>
    updated(schema, { ...order, lines: old }, (old) => ({ ...old, lines })).lines;
  for (const lines of [[r, q, p], [q], [p, p], [r, q, p].map(renamed), [renamed(q)], []]) {
    assertEquals(linesAfter(lines), lines);
  }
  assertEquals(linesAfter([intruder, p, q]), [{ sku: "x" }, p, q]);
  assertEquals(linesAfter([{ ...q, more: 1 }]), [q]);
  assertEquals(linesAfter([{ ...r, parts: [renamed(q)] }], [{ ...r, parts: [r, q] }]), [{ ...r, parts: [renamed(q)] }]);

  const uncertain = 'the schema does not know "gift" in the elements of an array';
  assertRefused(() => linesAfter([intruder, renamed(p)]), uncertain);
  assertRefused(() => linesAfter([{ ...p, gift: 3 }]), uncertain);
  const sorted = mapping(({ lines }) => ({ lines: linesOf(lines).sort((a, b) => a.sku.localeCompare(b.sku)) }));
  assertEquals(linesAfter([p, q], order.lines, sorted), [p, q]);
  assertRefused(() => linesAfter([q, p], order.lines, sorted), uncertain);
  const lastTwo = mapping(({ lines }) => ({ lines: linesOf(lines).slice(-2) }));
  assertRefused(() => linesAfter([r, r, q], order.lines, lastTwo), uncertain);
});

Deno.test("schemas: a rule for the id applies, and a strict schema needs none", () => {
  const only = (...names) => (value) => Object.keys(value).find((name) => !names.includes(name));
  const ruled = (unknownOf) =>
    schemaOf((value) => value.id?.startsWith("x") ? rejection("id") : unknownOf(value) ? rejection("") : { value });
  for (const schema of [ruled(() => null), ruled(only("id"))]) {
    assertRefused(() => inserted(schema, {}, "x"), "id: is wrong");
    assertEquals(inserted(schema, {}), { id: "a" });
  }
  assertRefused(() => inserted(mapping(({ id }) => ({ id: id?.toUpperCase() })), {}), "id: the schema would change it");

  const strict = schemaOf((value) => only("n")(value) ? rejection(only("n")(value)) : { value });
  assertEquals(
    [inserted(strict, { n: 1 }), updated(strict, { id: "a", n: 1 }, (old) => old).n],
    [{ id: "a", n: 1 }, 1],
  );
  assertRefused(() => inserted(strict, { m: 1 }), "m: is wrong");
});

Deno.test("schemas: only an async schema makes a write wait", async () => {
  assertEquals(jsonToInsert(typed(), "a", { n: 1 }), '{"id":"a","n":1}');
  assertEquals(jsonToUpdate(typed(), "a", '{"id":"b","n":1}', (old) => old), '{"id":"b","n":1}');
  const pending = jsonToInsert(schemaOf((value) => Promise.resolve({ value })), "a", { n: 1 });
  assert(pending instanceof Promise);
  assertEquals(await pending, '{"id":"a","n":1}');
});

Deno.test("schemas: one that makes an instance of the stored JSON is refused", () => {
  class Money {
    cents = 1;
  }
  const dated = mapping(({ lines }) => ({ lines: lines.map(({ at }) => ({ at: new Date(at) })) }));
  assertRefused(() => inserted(dated, { lines: [{ at: 0 }] }), 'makes "lines.0.at" an instance of Date');
  assertRefused(() => updated(dated, { lines: [{ at: 0 }] }, (old) => old), "an instance of Date");
  assertRefused(() => inserted(mapping(() => new Money()), {}), "makes it an instance of Money");
  // A field that may hold anything promises no Date.
  assertEquals(inserted(mapping((given) => given), { at: new Date(0) }).at, "1970-01-01T00:00:00.000Z");
});

/** A strict object, as ArkType checks it: an optional field must not be undefined. */
const strictOf = (rules) => (value) => {
  const issues = Object.keys(value).flatMap((name) => {
    if (!(name in rules)) return [{ path: [name], message: `${name} must be removed` }];
    return rules[name](value[name]) ? [] : [{ path: [name], message: `${name} is wrong` }];
  });
  return issues.length > 0 ? { issues } : { value };
};

Deno.test("schemas: the verdict on an id counts, whatever was stored before", () => {
  const kind = () => true;
  const ping = strictOf({ kind });
  const order = strictOf({ kind, id: (id) => id?.startsWith("u") });
  const events = schemaOf((value) => value.kind === "ping" ? ping(value) : order(value));
  for (const _ of [1, 2]) {
    assertRefused(() => inserted(events, { kind: "order" }, "x"), "id: id is wrong");
    assertEquals(inserted(events, { kind: "order" }, "u"), { id: "u", kind: "order" });
    assertEquals(inserted(events, { kind: "ping" }, "x"), { id: "x", kind: "ping" });
    assertRefused(() => inserted(events, { kind: "ping", more: 1 }), "record: more: more must be removed");
  }
  const optional = strictOf({ id: (id) => id === undefined || id === "u" });
  const vague = schemaOf((value) => optional(value).issues ? { issues: [{ message: "Invalid input" }] } : { value });
  assertRefused(() => inserted(vague, {}, "x"), "Invalid input");
});

Deno.test("schemas: an update converts only the fields that its function has changed", () => {
  const lower = (text) => text.toLowerCase();
  const schema = mapping(({ title, state, tags, home }) => ({
    title: title.trim(),
    slug: lower(title.trim()),
    state: state === "open" ? state : undefined,
    tags: tags.map(lower),
    home: { city: lower(home.city), zip: lower(home.zip) },
  }));
  const old = { id: "a", title: " A", slug: "a", state: "newer", tags: ["X", "Y"], home: { city: "C", zip: "Z" } };
  assertEquals(updated(schema, old, (old) => old), old);
  assertEquals(
    updated(schema, old, (old) => ({ ...old, title: " B", tags: ["N", "Y", "X"], home: { ...old.home, zip: "Q" } })),
    { ...old, title: "B", slug: "b", tags: ["n", "Y", "X"], home: { city: "C", zip: "q" } },
  );
  const sorted = mapping(({ tags }) => ({ tags: tags.toSorted() }));
  assertEquals(updated(sorted, { tags: [..."cab"] }, (old) => old).tags, [..."cab"]);
  assertEquals(updated(sorted, { tags: [..."cab"] }, () => ({ tags: [..."caz"] })).tags, [..."acz"]);
});

Deno.test("schemas: the work for unknown fields grows as their array does", () => {
  const schema = mapping(({ lines }) => ({ lines: lines.map(({ n }) => ({ n })) }));
  function conversionsFor(length, unknownOf) {
    const lines = Array.from({ length }, (_, n) => ({ n, ...unknownOf(n) }));
    const edit = (lines) => lines.map((line) => ({ ...line, n: line.n + 0.5 })).reverse();
    const stringify = JSON.stringify;
    let conversions = 0;
    using _ = stub(JSON, "stringify", (...args) => ++conversions && stringify(...args));
    assertEquals(updated(schema, { lines }, (old) => ({ lines: edit(old.lines) })).lines, edit(lines));
    return conversions;
  }
  for (const unknownOf of [(n) => ({ added: n }), (n) => ({ same: 1, added: n }), (n) => ({ [`f${n}`]: 1 })]) {
    assert(conversionsFor(200, unknownOf) < 5 * conversionsFor(50, unknownOf));
  }
});

Deno.test("schemas: a strict one is not asked about the id again if its JSON Schema excludes one", () => {
  const closed = { properties: { n: {} }, additionalProperties: false };
  const strict = strictOf({ n: () => true });
  function idsShownWith(input): unknown[] {
    const ids = [];
    const validate = (value) => {
      ids.push(value.id);
      return strict(value);
    };
    const schema = { "~standard": { validate, jsonSchema: { input } } };
    inserted(schema, { n: 1 });
    ids.length = 0;
    assertEquals(inserted(schema, { n: 2 }, "b"), { id: "b", n: 2 });
    assertEquals(updated(schema, { id: "a", n: 1 }, () => ({ n: 3 })), { id: "a", n: 3 });
    assertRefused(() => inserted(schema, { m: 1 }), "record: m: m must be removed");
    return ids.filter(Boolean);
  }
  for (const described of [closed, { oneOf: [closed, { anyOf: [closed] }] }]) {
    assertEquals(idsShownWith(() => described), []);
  }
  const undecided = [
    () => ({ anyOf: [closed, { ...closed, properties: { id: {} } }] }),
    () => ({ oneOf: [closed, { properties: {} }] }),
    () => ({ ...closed, patternProperties: { "^i": {} } }),
    () => ({ $ref: "#/$defs/a" }),
    () => assert(false, "cannot be represented"),
  ];
  for (const input of undecided) assertEquals(idsShownWith(input).slice(0, 2), ["b", "a"]);

  // A JSON Schema does not show that a first step takes the id away.
  const validate = ({ id, ...rest }) => id === "x" ? rejection("id") : strict(rest);
  const preprocessed = { "~standard": { validate, jsonSchema: { input: () => closed } } };
  inserted(preprocessed, { n: 1 });
  assertRefused(() => inserted(preprocessed, { n: 1 }, "x"), "id: is wrong");
});
