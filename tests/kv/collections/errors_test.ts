/** The errors of collections and JSON calls fit the mistake, and users' text in them stays text. */
import { assertEquals, assertMatch } from "@std/assert";
import { parseTransaction } from "../../../kv/client/transactions/transaction_json.ts";
import { collection } from "../../../kv/collections/mod.ts";
import { fail } from "../client/queue/world.ts";
import { errorOf, name, test } from "./shop.ts";

test("an ordinary mistake gets a CollectionError that fits it", async (users) => {
  await users.insert({ id: "a", email: "a" });
  const mistakes = [
    [() => users.update("a", { n: 1 }), /give an id and then a function/],
    [() => users.update("missing", { n: 1 }), /give an id and then a function/],
    [() => users.migrate("m", (old) => Promise.resolve(old)), /cannot be async/],
    [() => users.update("a", () => Promise.resolve().then(fail)), /cannot be async/],
    [() => users.insert(new Map()), /it is an instance of Map/],
    [() => users.insert({ file: new Uint8Array(3) }), /"file" is an instance of Uint8Array/],
    [() => users.insert({ n: 1n }), /"n" is a bigint/],
    [() => users.insert({}, { ttlMs: -1 }), /^Cannot call insert\(\): ttlMs is -1/],
    [() => users.put({ id: "a", email: "x".repeat(5_000) }), /^Cannot store "a": the index on email/],
    [() => users.put({ id: "a", team: {} }), /^Cannot store "a": the index on team,n/],
  ];
  for (const [call, pattern] of mistakes) {
    const error = await errorOf(call());
    assertEquals([error.name, error.code], ["CollectionError", "invalid"], error.message);
    assertMatch(error.message, pattern);
  }
});

test("a full store refuses a record, and not a transaction", async (users, world) => {
  await users.sync();
  await world.fill();
  assertMatch((await errorOf(users.insert({ id: "a" }))).message, /^Cannot store "a": the store is full/);
});

test("no input puts a control character into an error", async (_, { clerk }) => {
  const text = 'x"\n\x1bc\x7f\x9b\u2028\u202e';
  const rejecting = (issue) =>
    collection(clerk, name, { schema: { "~standard": { validate: () => ({ issues: [issue] }) } } });
  const odd = collection(clerk, `odd${text}`, { unique: { [text]: [text] } });
  await odd.insert({ id: text, [text]: 1 });
  await clerk.put(`${name}/${text}`, text);
  const calls = [
    () => rejecting({ path: [text], message: "is wrong" }).insert({}),
    () => rejecting({ message: `Unrecognized key: "${text}"` }).insert({}),
    () => odd.insert({ id: text }),
    () => odd.insert({ [text]: 1 }),
    () => odd.insert({ [text]: {} }),
    () => odd.insert({ [text]: NaN }),
    () => odd.insert({}, { [text]: 1 }),
    () => odd.insertMany(new ReadableStream({ start: (stream) => stream.error(new Error(text)) })),
    () => odd.list({ index: "other" }),
    () => odd.list({ index: text, equals: [1, 2] }),
    () => collection(clerk, name).get(text),
    () => collection(clerk, name, { unique: { [text]: [text] } }).sync(),
    () => clerk.getJson(`${name}/${text}`),
    () => clerk.putJson(text, { [text]: NaN }),
    () => clerk.putJson("a", { a: { [Symbol.toStringTag]: text } }),
    async () => await parseTransaction(JSON.stringify({ [text]: 1 })),
    async () => await parseTransaction(text),
  ];
  for (const call of calls) assertMatch((await errorOf(call())).message, /^[^\p{Cc}\u2028\u202e]+$/u);

  const forged = rejecting({ path: ["tags", 'a": ok; b'], message: "m".repeat(10_000) });
  assertMatch((await errorOf(forged.insert({}))).message, /: tags\."a\\": ok; b": m{300}$/);
});
