/** The command `collections`, and collections in exports, imports and backups. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { entriesOf, indexerOf } from "../../../kv/state/collections/index_keys.ts";
import { Clerk, KvServer, ShardClerk, ShardController, ShardServer } from "../../../mod.ts";
import { openBackup, restoreBackup, saveBackup, TokensClient } from "../../../raft/mod.ts";
import { printKeys } from "../../../shell/cli/snapshot.ts";
import { entriesOf as entriesOfBackup } from "../../../kv/machine/backup_reading.ts";
import { portable } from "../../../shell/commands/import/collections.ts";
import { Flags } from "../../../shell/common/command.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { awkward } from "../../releases/data/collection_data.ts";
import { slow } from "../../support/slow.ts";
import { fakeContext, RecordedOutput } from "../fakes.ts";

type AnyClerk = Clerk | ShardClerk;

/** Runs a line, checks its exit code, and returns what it prints. */
async function run(clerk: AnyClerk, line: string, exitCode = 0, isTerminal = false): Promise<string> {
  const { context, output } = fakeContext({ clerk, isTerminal });
  assertEquals(await new LineRunner(context).run(line), exitCode, `${line}: ${output.notes}`);
  return [...output.results, ...output.notes].join("\n");
}

async function importText(clerk: AnyClerk, text: string, exitCode = 0): Promise<string> {
  const file = await Deno.makeTempFile();
  await Deno.writeTextFile(file, text);
  return await run(clerk, `import ${file}`, exitCode).finally(() => Deno.remove(file));
}

const indexes = [
  { tag: "a", fields: ["email"], unique: true, ready: true },
  { tag: "b", fields: ["team", "age"], unique: false, ready: true },
  { tag: "c", fields: ["tags[]"], unique: false, ready: true },
];
const users = {
  ada: { email: "a", team: "red", age: 36, tags: ["x", "y"] },
  bob: { email: "b", team: "red", age: 20 },
  cy: { email: "5", team: "blue", age: 36, tags: ["x"] },
};

/** Returns an export as release 0.15 wrote it, with the entries. */
function oldExport(records: Record<string, Record<string, unknown>> = users, name = "{u}"): string {
  const indexers = indexes.map((index) => indexerOf(index, `${name}@i/${index.tag}/`));
  return [
    ...Object.entries(records).map(([id, record]) => [`${name}/${id}`, JSON.stringify(record)]),
    ...Object.entries(records).flatMap(([id, one]) => entriesOf(indexers, id, one).flat().map(({ key }) => [key, id])),
    [`${name}@i/c/~progress`, '{"after":"ada","done":1}'],
    [`${name}@meta/catalog`, JSON.stringify({ format: 1, indexes })],
  ].map(([key, value]) => JSON.stringify({ key, value })).join("\n");
}

const idsOf = async (clerk: AnyClerk, query: string): Promise<string> =>
  [...(await run(clerk, `collections {u} ${query}`)).matchAll(/^\{u\}\/(\w+)\t/gm)].map(([, id]) => id).join();

async function assertQueries(clerk: AnyClerk): Promise<void> {
  const expected = {
    "": "ada,bob,cy",
    "email=b": "bob",
    "'email=\"5\"'": "cy",
    "team=red": "bob,ada",
    "team=red --reverse": "ada,bob",
    "team=re": "",
    "age=36 team=red": "ada",
    "tags=x": "ada,cy",
  };
  for (const [query, ids] of Object.entries(expected)) assertEquals(await idsOf(clerk, query), ids, query);
}

slow.test("collections lists indexes and sizes, and queries by fields in pages", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  assertEquals(await run(clerk, "collections", 0, true), "No collections");
  assertEquals(await importText(clerk, oldExport()), "4 keys imported");
  await clerk.put("{u}/ada/nested", "no record");
  await assertQueries(clerk);
  assertEquals((await run(clerk, "collections")).replaceAll(/\t\d{3,}\t/g, "\tSIZE\t").split("\n"), [
    "{u}\t\t3\tSIZE\t",
    "{u}\tunique email\t3\tSIZE\tready",
    "{u}\tteam,age\t3\tSIZE\tready",
    "{u}\ttags[]\t3\tSIZE\tready",
  ]);
  assertMatch(await run(clerk, "collections", 0, true), /\n\{u\} +unique email +3 +\d+ B +ready\n/);
  assertEquals(JSON.parse(await run(clerk, "collections --json")).indexes[1].fields, ["team", "age"]);
  assertEquals(JSON.parse(await run(clerk, "collections {u} email=a --json")).key, "{u}/ada");
  assertEquals(await run(clerk, "collections {u} team=red --count"), "2");

  const [, more] = /to continue, add (.*)/.exec(await run(clerk, "collections {u} team=red --limit 1"))!;
  assertEquals(await idsOf(clerk, `team=red ${more}`), "ada");
  for (const other of ["team=blue", "team=red --reverse", ""]) await run(clerk, `collections {u} ${other} ${more}`, 2);
  assertStringIncludes(await run(clerk, "collections {u} email=5"), `write 'email="5"'`);
  assertStringIncludes(await run(clerk, "collections {u} age=36", 1), "no ready index begins with age");
  for (const words of ["{u} team", "--count", "{u} --prefix a", "{u} --count --limit 1", "{u} --cursor 1"]) {
    await run(clerk, `collections ${words}`, 2);
  }
});

Deno.test("collections shows the id of the key, as the library does", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await clerk.put("u/4", '{"id":"99","n":9007199254740993}');
  assertEquals(await run(clerk, "collections u"), 'u/4\t{"id":"4","n":9007199254740993}');
  assertEquals(await run(clerk, "collections u --format jsonl"), '{"id":"4","n":9007199254740993}');
  assertMatch(await run(clerk, "collections u", 0, true), /\n4 +9007199254740993$/);
});

Deno.test("an export omits every entry, and no other key", () => {
  const records = Object.fromEntries(awkward.map(({ id, code, tags }) => [id, { email: code, team: code, tags }]));
  const kept = oldExport(records).split("\n").flatMap((line) => portable(JSON.parse(line)) ?? []);
  assertEquals(kept.map(({ key }) => key), [...awkward.map(({ id }) => `{u}/${id}`), "{u}@meta/catalog"]);
  assertEquals(JSON.parse(kept.at(-1)!.value as string).indexes, indexes.map((one) => ({ ...one, ready: false })));
  for (const key of ["ada@i/a/b", "ada@i/a/s#1", "ada@meta/progress", "ada@meta/catalog", "ada@i/a/~progress"]) {
    assertEquals(portable({ key, value: "{}" }), { key, value: "{}" });
  }
});

slow.test("an import replaces records that have swapped unique values, and reports duplicates", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await importText(clerk, oldExport({ ...users, ada: { email: "b" }, bob: { email: "a" } }));
  assertEquals(await importText(clerk, oldExport()), "4 keys imported");
  await assertQueries(clerk);

  const twin = { dan: { email: "a" } };
  assertStringIncludes(await importText(clerk, oldExport(twin), 1), '"{u}/dan": the record "ada" has the same email');
  await assertQueries(clerk);
  const failure = '"v/dan" has the same email as "v/ada"';
  assertStringIncludes(await importText(clerk, oldExport({ ...users, ...twin }, "v"), 1), `email of "v": ${failure}`);
  assertMatch(
    await run(clerk, "collections --prefix v"),
    new RegExp(`^v\tunique email\t\\d+\t\\d+\tfailed: ${failure}$`, "m"),
  );
});

slow.test("every query survives a backup, and an export into shards; restricted tokens can query", async () => {
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const listen = "127.0.0.1:0";
  const node = (name: string) => ({
    id: "n1",
    listen,
    peers: { n1: listen },
    dataDir: `${directory}/${name}`,
    onEvent() {},
  });
  const source = stack.use(await KvServer.start(node("source")));
  const clerk = stack.use(source.clerk());
  await importText(clerk, `${oldExport()}\n${oldExport(users, "{v}")}`);
  const exported = await run(clerk, "export");
  assertEquals(exported.split("\n").length, 8);

  await saveBackup(`${directory}/backup`, [source.address]);
  const backup = await openBackup(`${directory}/backup`);
  const output = new RecordedOutput();
  await printKeys(output, new Flags({}), "backup", (options) => entriesOfBackup(backup, options));
  assertEquals(output.results.join("\n"), exported);
  await restoreBackup(backup, { id: "n1", peers: { n1: listen }, dataDir: `${directory}/restored` });
  await assertQueries(stack.use(stack.use(await KvServer.start(node("restored"))).clerk()));

  const controllers = [stack.use(await KvServer.start({ ...node("c"), clusterName: "shard-controller" })).address];
  const group = stack.use(await ShardServer.start({ ...node("g"), group: 1, controllers }));
  await stack.use(new ShardController(controllers, { shardCount: 16, hashTags: true })).join({ 1: [group.address] });
  const sharded = stack.use(new ShardClerk(controllers));
  await importText(sharded, exported);
  await assertQueries(sharded);
  const withoutTags = (text: string) => text.replaceAll(/tag\\":\\"\w+/g, "").split("\n").sort();
  assertEquals(withoutTags(await run(sharded, "export")), withoutTags(exported));
  assertEquals(await run(sharded, "collections"), await run(clerk, "collections"));
  assertStringIncludes(await importText(sharded, oldExport(users, "w"), 1), "needs a hash tag");
  assertStringIncludes(await run(sharded, "collections w --count", 2), "needs a hash tag");

  const admin = await stack.use(new TokensClient([source.address])).add({
    name: "admin",
    read: false,
    write: false,
    admin: true,
    prefix: null,
  });
  const tokens = stack.use(new TokensClient([source.address], { token: admin }));
  const clerkFor = async (name: string, prefix: string) =>
    stack.use(
      new Clerk([source.address], {
        token: await tokens.add({ name, read: true, write: false, admin: false, prefix }),
      }),
    );
  const whole = await clerkFor("whole", "{u}");
  await assertQueries(whole);
  assertStringIncludes(await run(whole, "collections --prefix {u}"), "unique email");
  await run(whole, "collections", 1);
  const records = await clerkFor("records", "{u}/");
  assertEquals([await idsOf(records, "email=b"), await idsOf(records, "team=red age=36")], ["bob", "ada"]);
  assertEquals(await idsOf(records, '--index team,age --equals ["red"] --from 30'), "ada");
  assertStringIncludes(await run(records, "collections {u} age=36", 1), "no ready index");
  await run(records, "collections {v} email=b", 1);
});
