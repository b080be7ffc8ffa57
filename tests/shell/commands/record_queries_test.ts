/** The queries and the formats of `collections NAME`. */
import { assertEquals, assertMatch, assertStringIncludes, assertThrows } from "@std/assert";
import { collection } from "../../../kv/collections/mod.ts";
import { type Clerk, KvServer } from "../../../mod.ts";
import { CsvColumns } from "../../../shell/commands/records/csv.ts";
import { CommandFailed } from "../../../shell/common/failure.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { slow } from "../../support/slow.ts";
import { fakeContext } from "../fakes.ts";

async function run(clerk: Clerk, words: string, exitCode = 0, isTerminal = false) {
  const { context, output } = fakeContext({ clerk, isTerminal });
  assertEquals(await new LineRunner(context).run(`collections ${words}`), exitCode, `${words}: ${output.notes}`);
  const { results, notes } = output;
  return { lines: results.flatMap((text) => text.split("\n")), writes: results.length, notes: notes.join("\n") };
}

const idsOf = async (clerk: Clerk, words: string): Promise<string> =>
  (await run(clerk, `${words} --format jsonl`)).lines.map((line) => JSON.parse(line).id).join();

function usersOf(clerk: Clerk) {
  return collection(clerk, "users", { indexes: { byTeam: ["team", "age"], byTag: ["tags[]"] } });
}

const users = [
  { id: "1", team: "red", age: 36, tags: ["x", "xy"] },
  { id: "2", team: "red", age: -2 },
  { id: "3", team: "blue", age: 30, tags: ["xy"] },
  { id: "4", team: "green", age: 1 },
];

slow.test("collections takes each part of a query, and refuses a wrong one", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await usersOf(clerk).insertMany(users);
  const merged = '--index team,age --equals [{"in":["red","blue"]}]';
  const expected = {
    [merged]: "2,3,1",
    [`${merged} --reverse --limit 2`]: "1,3",
    [`${merged} --from -2 --to 36`]: "2,3",
    [`${merged} --after {"id":"3","age":30}`]: "1",
    [`${merged} --where {"tags":{"has":"xy"}}`]: "3,1",
    "--index team,age": "3,4,2,1",
    "team=red --index team,age --from 0": "1",
    "--index tags --from x --to y": "1,3",
    "--from 2 --to 4": "2,3",
    "--from 2 --to 30000000000000000000": "2,3",
    "team=red --index team,age --from 0 --to 9007199254740993.0": "1",
    'team="9007199254740993"': "",
    "team=a9007199254740993": "",
    '--where {"age":{"lt":30}}': "2,4",
  };
  for (const [query, ids] of Object.entries(expected)) assertEquals(await idsOf(clerk, `users ${query}`), ids, query);
  assertEquals((await run(clerk, `users ${merged} --where {"age":30} --count`)).lines, ["1"]);
  assertEquals((await run(clerk, "users team=blue --select age")).lines, ['users/3\t{"id":"3","age":30}']);

  const paged = `users ${merged} --after {"id":"2","age":-2} --limit 1`;
  const more = (await run(clerk, paged)).notes.replace(/.*to continue, add /, "");
  assertEquals(await idsOf(clerk, `${paged} ${more}`), "1");

  const refusals = {
    '--equals ["red"]': "without --index",
    "team=red --from 1": "without --index",
    "--index team,age --equals red": "a JSON array",
    'team=red --equals ["red"]': "use one",
    "--where age": "a JSON object",
    '--where {"age":{"above":1}}': 'the operator "above"',
    '--after {"age":1}': "after is no record",
    "age=9007199254740993": "append .0",
    [`age=${"9".repeat(400)}`]: "append .0",
    '--index team,age --equals ["red",{"in":[1,-9007199254740993]}]': "cannot tell -9007199254740993",
    "team=red --index team,age --from 9007199254740993": "64-bit floats",
    "team=red --index team,age --to 9007199254740993": "64-bit floats",
    '--where {"age":{"lt":9007199254740993}}': "64-bit floats",
    "--format xml": "csv or jsonl",
    "--format csv --json": "--json",
  };
  for (const [query, text] of Object.entries(refusals)) {
    assertStringIncludes((await run(clerk, `users ${query}`, 2)).notes, text);
  }
  assertStringIncludes((await run(clerk, "users --index age", 1)).notes, "team,age");
  for (const words of ["user", "user --count", "user team=red", "user --format csv"]) {
    const { lines, notes } = await run(clerk, words, 1);
    assertEquals([lines, notes.includes("no such collection")], [[], true]);
  }
});

slow.test("collections prints each page as it comes, and takes CSV's columns from all pages", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const many = Array.from({ length: 1001 }, (_, at) => ({ id: `${1000 + at}`, ...at === 1000 && { late: true } }));
  await collection(clerk, "many").insertMany(many);
  const json = await run(clerk, "many --format jsonl");
  assertEquals([json.writes, json.lines.map((line) => JSON.parse(line))], [2, many]);
  const { lines, writes } = await run(clerk, "many --format csv");
  assertEquals([writes, lines.length, lines[0], lines[1], lines.at(-1)], [3, 1002, "id,late", "1000,", "2000,true"]);
});

slow.test("a table has a column for each field, fits the terminal, and has no control characters", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await usersOf(clerk).insertMany(users.slice(0, 2));
  assertEquals((await run(clerk, "users", 0, true)).lines, [
    "id  team  age  tags",
    '1   red    36  ["x","xy"]',
    "2   red    -2",
  ]);
  assertEquals((await run(clerk, "users team=none", 0, true)).notes, "No records");

  const long = "w".repeat(200);
  const odd = { id: "\x1b[2J", ">\x07": "a\r\n\tb\x9b\x7f", a: long, b: long, c: long, d: long };
  await collection(clerk, "odd").insert(odd);
  const { lines, notes } = await run(clerk, "odd", 0, true);
  assertEquals([lines.length, lines.filter(({ length }) => length > 80)], [2, []]);
  assertMatch(notes, /^2 more fields did not fit/);
  assertEquals((await run(clerk, "odd --wide", 0, true)).lines[1]?.split(long).length, 5);
  for (const words of ["", "--wide", "--format csv"]) {
    assertEquals((await run(clerk, `odd ${words}`, 0, true)).lines.join().match(/(?!\t)\p{Cc}/u), null, words);
  }
  // JSON escapes the C0 controls, and the terminal's `Output` those of C1.
  assertEquals((await run(clerk, "odd --format jsonl", 0, true)).lines, [JSON.stringify(odd)]);
});

const fields = (record: object) => new Map(Object.entries(record));

function surveyed(...records: object[]): CsvColumns {
  const csv = new CsvColumns([]);
  for (const record of records) csv.survey(fields(record));
  return csv;
}

Deno.test("in CSV, what a spreadsheet would run stays text, and the flags for an import are named", () => {
  const records = [
    { id: "-a", "=sum": "=1+1", "a b": -5, some: "x" },
    { id: "b", "=sum": "'@a,b", "a b": 2 },
    { id: "c", "=sum": "'plain" },
  ];
  const csv = surveyed(...records);
  assertEquals(
    [csv.header(), ...records.map((record) => csv.row(fields(record)))],
    ["id,'=sum,a b,some", `'-a,'=1+1,-5,"""x"""`, `b,"''@a,b",2,`, "c,'plain,,"],
  );
  assertEquals(csv.importFlags(), ["--numbers 3", "--json-columns some", "--unescape-formulas"]);
  assertEquals(surveyed({ id: "a", "two\nlines": "" }).importFlags(), ["--header 1 --separator ,"]);
});

Deno.test("CSV is refused for a record that no longer fits its columns, and for fields that no header holds", () => {
  const csv = surveyed({ id: "a", n: 1, s: "x" });
  for (const changed of [{ n: "1", s: "x" }, { n: 1 }, { n: 1, s: "x", added: 1 }]) {
    assertThrows(() => csv.row(fields({ id: "a", ...changed })), CommandFailed, "have changed");
  }
  assertThrows(() => surveyed({ id: "a" }).row(fields({ id: "a", added: 1 })), CommandFailed, "have changed");
  assertThrows(() => surveyed({ id: "a", " ": 1 }), CommandFailed, "--format jsonl");
  assertThrows(() => surveyed({ ...Array(1000).fill(0) }), CommandFailed, "over 1000 fields");
});
