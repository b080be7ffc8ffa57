/** `scan`, `export` and `import` work on many keys at a time. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { coreOf } from "../../../kv/client/core.ts";
import { type Clerk, KvServer } from "../../../kv/mod.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { slow } from "../../support/slow.ts";
import { fakeContext, type RecordedOutput } from "../fakes.ts";

async function run(clerk: Clerk, line: string, exitCode = 0): Promise<RecordedOutput> {
  const { context, output } = fakeContext({ clerk });
  assertEquals(await new LineRunner(context).run(line), exitCode, output.notes.join());
  return output;
}

async function importRows(clerk: Clerk, rows: readonly string[], exitCode = 0): Promise<RecordedOutput> {
  const file = await Deno.makeTempFile();
  await Deno.writeTextFile(file, rows.join("\n"));
  return await run(clerk, `import ${file}`, exitCode).finally(() => Deno.remove(file));
}

slow.test("import makes a call for each batch, and scan, ls and export a write for each page", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const execute = coreOf(clerk).execute.bind(coreOf(clerk));
  let calls = 0;
  coreOf(clerk).execute = (...args) => {
    calls++;
    return execute(...args);
  };
  clerk.snapshot = () => {
    throw new Error("snapshot() costs promises for each key");
  };
  await importRows(clerk, Array.from({ length: 2_560 }, (_, at) => `k${at},${at}`));
  assertEquals(calls, 20);
  for (const line of ["scan", "scan --json", "ls", "export"]) {
    const { results } = await run(clerk, line);
    assertEquals(results.join("\n").split("\n").length, 2_560);
    assert(results.length <= 3, `${line} has made ${results.length} writes`);
  }
});

Deno.test("import stores the rest of a batch in which the store refuses a key, and names that key", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await clerk.put("u@meta/catalog", '{"format":1,"indexes":[{"tag":"a","fields":["n"],"unique":false,"ready":true}]}');
  const { notes } = await importRows(clerk, ["key,value", "a,1", "u/ada,no record", "b,2"], 1);
  assertEquals([notes[0], await clerk.get("a"), await clerk.get("b")], ["CSV: 2 keys imported", "1", "2"]);
  assertStringIncludes(notes.join(), '"u/ada"');
});

Deno.test("import reads from standard input exactly what export and scan have printed", async () => {
  const texts = ["# a", " ", '"q"', '"a""b"', "a\tb", "a\nb", "a\r", "id,name,value", '{"key":"a"}'];
  await using source = await KvServer.inMemory();
  await using from = source.clerk();
  await Promise.all([...texts.map((text) => from.put(text, text)), from.put("bytes", Uint8Array.of(0, 255))]);
  const stdin = Deno.stdin;
  using _ = { [Symbol.dispose]: () => void Object.assign(Deno, { stdin }) };
  for (const [print, flags] of [["export", ""], ["scan --json", "-"], ["scan --reverse", "--format scan"]] as const) {
    const readable = new Blob([(await run(from, print)).results.join("\n")]).stream();
    Object.assign(Deno, { stdin: { readable } });
    await using target = await KvServer.inMemory();
    await using clerk = target.clerk();
    const { context, output } = fakeContext({ clerk });
    const code = await new LineRunner({ ...context, stdinIsFree: true }).run(`import ${flags}`);
    assertEquals(code, 0, output.notes.join());
    assertEquals((await clerk.range()).entries, (await from.range()).entries, print);
  }
});
