/** Tests key commands and `lock` outside the REPL, on a real server. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { KvServer } from "../../../kv/mod.ts";
import { runProgram } from "../../../shell/program.ts";
import { RecordedOutput } from "../fakes.ts";

/** Starts a real server, and waits until it has elected itself. */
async function startServer(dataDir: string): Promise<KvServer> {
  const server = await KvServer.start({ id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" }, dataDir });
  await using clerk = server.clerk();
  await clerk.get("k", { timeoutMs: 60_000 });
  return server;
}

/**
 * Runs the program. Omits the notice that a call prints after a second without an answer, because it depends on the
 * speed of the machine.
 */
async function runOnce(...words: string[]): Promise<{ code: number; results: string[]; notes: string }> {
  const output = new RecordedOutput();
  const code = await runProgram(words, output);
  return {
    code,
    results: output.results,
    notes: output.notes.filter((note) => !note.startsWith("Waiting")).join("\n"),
  };
}

Deno.test("one-shot: key commands work outside the REPL, on a real server", async () => {
  const dataDir = await Deno.makeTempDir();
  await using server = await startServer(dataDir);
  const run = (command: string, ...words: string[]) => runOnce(command, "--servers", server.address, ...words);
  assertEquals(await run("cas", "--absent", "k", "-1"), { code: 0, results: [], notes: "" });
  assertEquals((await run("incr", "k", "--timeout", "60000ms")).results, ["0"]);
  assertEquals((await run("scan", "--json")).results, ['{"key":"k","value":"0","version":2}']);
  assertEquals((await run("txn", '{"then":[{"kind":"delete","key":"k"}]}')).results, ["then"]);
  assertEquals((await run("del", "k", "--json")).results, ['{"deleted":0}']);
  const refused = await run("cas", "k", "a", "b");
  assertEquals([refused.code, refused.notes.startsWith("balsa: Not replaced")], [1, true]);
  assertEquals((await run("frobnicate")).code, 2);
  assertStringIncludes((await run("del")).notes, "See: balsa del --help");
  await Deno.remove(dataDir, { recursive: true });
});

Deno.test("lock runs a program under the lock, passes it the fencing token, and returns the program's exit code", async () => {
  const dataDir = await Deno.makeTempDir();
  await using server = await startServer(dataDir);
  const tokenFile = await Deno.makeTempFile();
  const lock = (...words: string[]) => runOnce("lock", "l", "--servers", server.address, ...words);
  const run = (code: string, ...options: string[]) => lock(...options, "--", Deno.execPath(), "eval", code);
  const program = `const path = ${JSON.stringify(tokenFile)};
    const before = Number(await Deno.readTextFile(path).catch(() => "0"));
    if (!(Number(Deno.env.get("BALSA_LOCK_TOKEN")) > before)) Deno.exit(4);
    await Deno.writeTextFile(path, Deno.env.get("BALSA_LOCK_TOKEN"));`;
  const both = await Promise.all([run(program), run(program)]);
  assertEquals(both, [{ code: 0, results: [], notes: "" }, { code: 0, results: [], notes: "" }]);
  const failed = await run("Deno.exit(3)");
  assertEquals(failed.code, 3);
  assertStringIncludes(failed.notes, "exited with code 3");
  const missing = await lock("--", "no-such-program");
  assertEquals(missing.code, 1);
  assertStringIncludes(missing.notes, 'Cannot run "no-such-program": there is no such program');
  {
    // While another client holds the lock, the wait times out.
    await using clerk = server.clerk();
    await using _held = await clerk.lock("l");
    const late = await run("Deno.exit(0)", "--timeout", "400ms");
    assertEquals(late.code, 1);
    assertStringIncludes(late.notes, "no answer within 400 ms");
  }
  await Deno.remove(tokenFile);
  await Deno.remove(dataDir, { recursive: true });
});
