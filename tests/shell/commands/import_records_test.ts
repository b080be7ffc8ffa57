/** `import --collection`: what files of records mean, which are refused, and what reaches the store. */
import { assert, assertEquals, assertLess, assertRejects, assertStringIncludes } from "@std/assert";
import { collection } from "../../../kv/collections/mod.ts";
import { type Clerk, KvServer } from "../../../mod.ts";
import type { ReadOptions } from "../../../shell/commands/import/dialect.ts";
import { RecordReading } from "../../../shell/commands/import/record_reading.ts";
import { jsonOfRecord, type RecordOptions } from "../../../shell/commands/import/record.ts";
import { Repeats } from "../../../shell/commands/import/repeats.ts";
import { CommandFailed } from "../../../shell/common/failure.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { slow } from "../../support/slow.ts";
import { fakeContext } from "../fakes.ts";

type Options = Partial<ReadOptions & RecordOptions>;

const untyped = { numbers: [], booleans: [], "json-columns": [] };
const typed = (types: Partial<RecordOptions["types"]>): Options => ({ types: { ...untyped, ...types } });

function readingOf(given: Options = {}): RecordReading {
  const layout = { path: undefined, choices: {}, format: null, separator: null, header: null, columns: null };
  const options = { ...layout, collection: "c", id: null, types: untyped, unescapesFormulas: false, ...given };
  return new RecordReading(options, options, { repeats: new Repeats(64), indexes: [], sampleId: "new" });
}

async function* blocksOf(text: string): AsyncGenerator<Uint8Array> {
  const bytes = new TextEncoder().encode(text);
  for (let at = 0; at < bytes.length; at += 65_536) yield bytes.subarray(at, at + 65_536);
}

/** Returns the JSON of the records. A generated id is "new". */
async function read(text: string, given: Options = {}): Promise<string> {
  const records = await Array.fromAsync(readingOf(given).batches(blocksOf(text)));
  return records.flat().map(({ id, members }) => jsonOfRecord(id ?? "new", members)).join("");
}

const ada = '{"id":"1","name":"Ada"}';
const oid = "65a1f0c2e4b0a1b2c3d4e5f6";

const meanings: readonly (readonly [text: string, json: string, options?: Options])[] = [
  ["id,name\n1,Ada", ada],
  ["\ufeffname;id\r\r\nAda;1\r\r\n;\r\r\n", ada],
  ["sep=;\nUsers;;\n;;\n;id;name\n;1;Ada", ada],
  ["# Monday, 9:00\nid\tname\t\n1\tAda", ada],
  ["| id | name |\n|----|------|\n|  1 | Ada  |", ada],
  ['[\n  {\n    "name": "Ada",\n    "id": 1\n  }\n]', ada],
  [ada, ada],
  ["id,name\n", ""],
  ["id\n1\na;b", '{"id":"1"}{"id":"a;b"}'],
  ["name,zip\nAda,00123", '{"id":"new","name":"Ada","zip":"00123"}'],
  ["sku,n\na,1", '{"id":"a","sku":"a","n":"1"}', { id: "sku" }],
  ['id,"a\nb",__proto__\n1,"x\r\n""y""",', '{"id":"1","a\\nb":"x\\r\\n\\"y\\"","__proto__":""}'],
  [
    'id,n,b,j\n1,12345678901234567890.10,TRUE,"[1.0,\n null]"\n2,,,',
    '{"id":"1","n":12345678901234567890.10,"b":true,"j":[1.0,null]}{"id":"2"}',
    typed({ numbers: ["n"], booleans: ["3"], "json-columns": ["j"] }),
  ],
  ['{"id": 12345678901234567890, "n": [1.10, -0]}', '{"id":"12345678901234567890","n":[1.10,-0]}'],
  ["id,'=f\n1,''-x", `{"id":"1","'=f":"''-x"}`],
  ["id,'=f,g\n1,''-x,'y", `{"id":"1","=f":"'-x","g":"'y"}`, { unescapesFormulas: true }],
  ['{"id":"1","at":{"$date":"x"}}', '{"id":"1","at":{"$date":"x"}}'],
  ['{"id":"1","2020":{"$date":"x"}}', '{"id":"1","2020":{"$date":"x"}}'],
  ["# Monday\nname,team\nAda,red", '{"id":"new","name":"Ada","team":"red"}'],
  ["id,n\nTotal,1\nSum,2\nb,3", '{"id":"Total","n":"1"}{"id":"Sum","n":"2"}{"id":"b","n":"3"}'],
];

Deno.test("import: reads records, and changes no cell by a guess", async () => {
  for (const [text, json, options] of meanings) assertEquals(await read(text, options), json, text);
});

const mongo = `{"_id":{"$oid":"${oid}"},"at":{"$date":{"$numberLong":"-1000"}},"n":[{"$numberDecimal":"1.10"}]}`;

/** A text, the reason of its refusal, and what it means with the flags that the refusal names. */
const refusals: readonly (readonly [text: string, problem: string, settled?: [Options, json: string]])[] = [
  ["ID,name\n1,Ada", '"ID" may be the id or data; give --id "ID"', [{ id: "ID" }, ada]],
  ['{"_id":"1"}', "or --id none", [{ id: "none" }, '{"id":"new","_id":"1"}']],
  [mongo, "give --skip wrappers or --keep wrappers", [
    { id: "_id", choices: { wrappers: "skip" } },
    `{"id":"${oid}","at":"1969-12-31T23:59:59.000Z","n":[1.10]}`,
  ]],
  [`_id\nObjectId(${oid})`, '"_id" may be the id', [{ id: "_id", choices: { wrappers: "skip" } }, `{"id":"${oid}"}`]],
  ["By;Bob\nid,name\n1,Ada", "line 1: it may be a title or the header", [{ header: 2 }, ada]],
  ["# id,name\n1,Ada", "give --header 1 or --header 2", [{ header: 1 }, ada]],
  ["# name,team\nAda,red\nBob,blue", "give --header 1 or --header 2"],
  ["name\nDoe, Jo\nRoe, Al", "give --header 1 or --header 2"],
  ["1,Ada\n2,Bob", 'line 1: "1,Ada" may be a header or data'],
  ["Ada,red", "may be a header or data", [{ header: 1 }, ""]],
  ["id,name\n1,Ada\nTotal,1", 'line 3: "Total" may be the total', [{ choices: { total: "skip" } }, ada]],
  ["id,name\n1,Ada\n# 2,Bob", "line 3: it may be a comment", [{ choices: { comments: "skip" } }, ada]],
  ["id,name\n1,Ada\nid,name", "line 3: it repeats the header"],
  [",id,name\n0,1,Ada", 'line 2: column 1 has "0", but no name'],
  ["id,a,a\n1,2,3", 'two columns are named "a"'],
  ["id,n\n1,1,5", "line 2: it has 3 columns"],
  ["id,a,b\n1,x", "line 2: it has 2 columns"],
  ["id,name\r1,Ada\r\n", "line 1: a carriage return"],
  ["id,name\n1,Ada\n\n1,Ada", 'line 4: line 2 has the id "1" too'],
  ['[{"id":1},{"id":"1"}]', 'has the id "1" too'],
  ["id,name\n,Ada", "line 2: its id is empty"],
  ["id,name\na/b,Ada", 'line 2: the id has a "/"'],
  [`${ada}\n{"name":"Bob"}`, 'line 2: it has no "id"'],
  ['{"id":null}', 'its id is "null"'],
  ['{"id":"1","a":{"b":1,"b":2}}', "two fields with the same name"],
  [`{"users":[${ada}]}`, "it may be one record, or hold the records"],
  ['[["a","b"]]', "is no record"],
];

Deno.test("import: refuses records with their line, and flags settle what is ambiguous", async () => {
  for (const [text, problem, settled] of refusals) {
    await assertRejects(() => read(text), CommandFailed, problem, text);
    if (settled !== undefined) assertEquals(await read(text, settled[0]), settled[1], text);
  }
  const refuses = (text: string, options: Options, problem: string) =>
    assertRejects(() => read(text, options), CommandFailed, problem);
  for (const cell of ["1,5", "1.234,00", "00123", "0x10", "NaN"]) {
    await refuses(`id;n\n1;${cell}`, typed({ numbers: ["n"] }), `line 2: "${cell}" in the column "n" is not a number`);
  }
  await refuses("id,b\n1,yes", typed({ booleans: ["b"] }), "is not true or false");
  await refuses('id,j\n1,"1,""admin"":true"', typed({ "json-columns": ["j"] }), "is not JSON");
  await refuses("id,age\n1,2", typed({ numbers: ["years"] }), 'no column "years" for --numbers');
  await refuses("id,sku\n1,a", { id: "sku" }, "would be replaced");
  await refuses('{"id":"1","sku":"a"}', { id: "sku" }, "would be replaced");
});

Deno.test("import: reads an array on one line a part at a time", async () => {
  const values = ['"é,\\",],"', "[1.10,null]", '{"a":"\ufeff,","b":2}', `"${",".repeat(500)}"`];
  const records = Array.from({ length: 3_000 }, (_, at) => `{"id":"${at}","v":${values[at % values.length]}}`);
  const array = `[${records}]`;
  const batches = await Array.fromAsync(readingOf().batches(blocksOf(array)));
  assertLess(Math.max(...batches.map(({ length }) => length)), records.length / 2);
  const long = ",x".repeat(100_000);
  assertEquals(await read(`\ufeff\n${array}\r\n// ${long}\n`), records.join(""));
  assertEquals(await read(`id;v\n1;${long}`), `{"id":"1","v":"${long}"}`);

  await assertRejects(() => read(`\n${array}\n{"id":"2999"}`), CommandFailed, 'line 3: line 2 has the id "2999"');
  await assertRejects(() => read(array.slice(0, -10)), CommandFailed, "line 1: a string has no closing quote");
  await assertRejects(() => read(`{"id":"1","a":"b\n${ada}`), CommandFailed, "line 1: a string has no closing quote");
});

/** Imports a file, checks the exit code, and returns the notes. */
async function importText(clerk: Clerk, text: string, flags: string, exitCode = 0): Promise<string> {
  const file = await Deno.makeTempFile();
  await Deno.writeTextFile(file, text);
  const { context, output } = fakeContext({ clerk });
  const code = await new LineRunner(context).run(`import ${file} ${flags}`).finally(() => Deno.remove(file));
  assertEquals(code, exitCode, `${output.notes}`);
  return output.notes.join("\n");
}

slow.test("import: checks a file against the collection's indexes first, and keeps them", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const users = collection(clerk, "users", { unique: { email: ["email"] }, indexes: { team: ["team"] } });
  await users.sync();
  const catalog = await clerk.get("users@meta/catalog");
  const rows = Array.from({ length: 3_000 }, (_, at) => `${at},user${at}@example.com,${at % 3}\n`);
  const load = (last: string, exitCode?: number): Promise<string> =>
    importText(clerk, `id,email,team\n${rows.join("")}${last}`, "--collection users --json-columns team", exitCode);

  assertStringIncludes(await load("x,user7@example.com,0", 1), "line 3002: its email must be unique, but line 9 has");
  assertStringIncludes(await load("x,x,{}", 1), "line 3002: the index on team cannot hold the record");
  const array = '[{"id":"a","email":"e"},{"id":"b","email":"e"}]';
  assertStringIncludes(
    await importText(clerk, array, "--collection users", 1),
    'line 1: the email of "b" must be unique',
  );
  assertEquals(await users.count(), 0);

  await users.insert({ id: "old", email: "user2500@example.com" });
  const stopped = await load("", 1);
  assertStringIncludes(stopped, "2500 records imported");
  assertStringIncludes(stopped, 'line 2502: Cannot store "2500": "users/old" has the same email');
  await users.delete("old");
  assertEquals(await load(""), "CSV: 3000 records imported");
  assertEquals(await users.count({ index: "team", equals: [1] }), 1_000);
  assertEquals(await clerk.get("users@meta/catalog"), catalog);

  assertStringIncludes(await importText(clerk, "id,email\n7,new", "--collection users", 1), "by a different record");
  assertEquals(await users.get("7"), { id: "7", email: "user7@example.com", team: 1 });
});

slow.test("import: declares a missing collection, and generates ids in the order of the file", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const notes = await importText(clerk, "name,team\nBob,red\nAda,red", "--collection a");
  assertStringIncludes(notes, 'Line 1 has named the fields: "name,team"\nTheir ids were generated');
  await importText(clerk, "id,name\n", "--collection b");
  assertEquals((await collection(clerk, "a").list()).records.map(({ name }) => name), ["Bob", "Ada"]);
  const { context, output } = fakeContext({ clerk });
  await new LineRunner(context).run("collections --json");
  assertEquals(output.results.map((line) => JSON.parse(line).name), ["a", "b"]);
  assertStringIncludes(await importText(clerk, "# of cars,id\n1,a", "--collection c --header 1"), "The # of line 1");
  for (const flags of ["--numbers n", "--collection a --last-wins", "--collection a --header none"]) {
    await importText(clerk, "id,n\n1,2", flags, 2);
  }
});

slow.test("import: names --collection for records, and prints no control character of a file", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const files = ["id,name,team\n1,Ada,red", "id,name\n1,Ada", ada, `${ada}\n${ada}`, `[${ada}]`, '{"key":"a","b":1}'];
  files.push("Users;;\n;;\nNr;Name;Team\n1;Ada;red");
  for (const text of files) assertStringIncludes(await importText(clerk, text, "", 1), "--collection NAME", text);
  assertEquals(await importText(clerk, ada, "--format object"), "an object: 2 keys imported");

  const control = "\x1b]0;\x07\x7f\x9b\u202e";
  const printed = [
    await importText(clerk, `${control}\nkey,value,${control}\na,1,x`, "--separator ,"),
    await importText(clerk, `{"a":${control}}`, "", 1),
    await importText(clerk, `id,${control}\n1,${control}`, "--collection c --numbers 2", 1),
    await importText(clerk, `id,a.${control}\n1,2`, "--collection c"),
  ];
  for (const text of printed) assert(text.includes("\\u001b") && !/(?!\n)[\p{Cc}\u202e]/u.test(text), text);
});
