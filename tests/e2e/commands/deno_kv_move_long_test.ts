/** Moves a program that has a database file to a cluster, as `docs/deno_kv.md` says, and with the usual mistakes. */
import { assert, assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { existsSync } from "node:fs";
import { KvServer } from "../../../mod.ts";
import { runProgram } from "../../../shell/program.ts";
import { blockOf, blocksOf } from "../../docs/guide_blocks.ts";
import { RecordedOutput } from "../../shell/fakes.ts";
import { RunningCommand } from "../../support/running_command.ts";
import { runScript } from "../../support/script.ts";

const guide = Deno.readTextFileSync(new URL("../../../docs/deno_kv.md", import.meta.url));

/** On a busy machine, `connect` may note that its connection has taken a second. */
const withoutWaits = (printed) => printed.replace(/^Calls are waiting.*\n/gm, "");

Deno.test("a move from Deno KV does not fail silently", async (test) => {
  await using stack = new AsyncDisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  const { address } = stack.use(await KvServer.start({ dataDir: `${cwd}/data`, listen: "127.0.0.1:0", onEvent() {} }));
  const connect = ["connect", "--servers", address, "--listen", "127.0.0.1:0"];
  const start = (code, env = {}) =>
    stack.use(
      new RunningCommand([...connect, "--", Deno.execPath(), "eval", "--no-config", "--unstable-kv", code], { env }),
    );
  const finish = async (command) => {
    await command.process.stdin.close();
    assertEquals(await command.exit(), 0, command.printed);
    return withoutWaits(command.printed);
  };
  const notesOf = async (command, isTerminal) => {
    const output = new RecordedOutput(isTerminal);
    await runProgram([command, "--servers", address], output, { variable: () => undefined, readFile: () => "" });
    return output.notes;
  };
  Deno.writeTextFileSync(`${cwd}/copy.ts`, blockOf("deno_kv", "copy.ts"));
  const copy = blocksOf(guide).find(({ text }) => text.includes("copy.ts")).text.replace("127.0.0.1:7001", address);

  // These wait while the next steps run. The first one's ten seconds are over before the second one's.
  const waitForInput = "await Deno.stdin.read(new Uint8Array(1))";
  const healthy = start(`await (await Deno.openKv()).get(["a"]); console.log("open"); ${waitForInput}`);
  await healthy.prints("open");
  const local = start(`await Deno.openKv(":memory:"); ${waitForInput}`);

  await test.step("copy.ts refuses a missing file, and a run without connect", async () => {
    await assertRejects(() => runScript(copy, cwd), Error, "No such file");
    await assertRejects(() => runScript(copy.split(" -- ")[1], cwd), Error, "Error: Run this under balsa connect");
    assert(!existsSync(`${cwd}/app.db`));
    assertEquals(await notesOf("scan", true), ["No keys"]);
  });

  await test.step("connect warns at the exit of a program that has kept its path", async () => {
    const program = `const kv = await Deno.openKv(${JSON.stringify(`${cwd}/app.db`)}); await kv.set(["order"], "paid")`;
    assertMatch(await finish(start(program)), /before its exit.*remove the path/);
  });

  await test.step("copy.ts prints its count, and an empty listing mentions the keys on a terminal", async () => {
    assertEquals(withoutWaits(await runScript(copy, cwd)), "Keys copied: 1\n");
    for (const command of ["scan", "ls"]) {
      assertStringIncludes((await notesOf(command, true)).join(), "1 Deno.openKv key");
      assertEquals(await notesOf(command, false), []);
    }
  });

  await test.step("the program's calls avoid the user's HTTP proxy, whose other exceptions stay", async () => {
    const refuse = () => new Response("This reached the HTTP proxy", { status: 403 });
    await using proxy = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, refuse);
    const env = { HTTP_PROXY: `http://127.0.0.1:${proxy.addr.port}`, NO_PROXY: "", no_proxy: "" };
    const program = 'console.log((await (await Deno.openKv()).get(["order"])).value, Deno.env.get("NO_PROXY"))';
    assertEquals(await finish(start(program, { ...env, NO_PROXY: ".test" })), "paid .test,127.0.0.1\n");
    await using alone = new RunningCommand(connect, { env });
    await alone.prints("NO_PROXY=127.0.0.1,");
  });

  await test.step("connect extends each list of exceptions, and keeps a wildcard for curl and Python", async () => {
    const program = 'console.log(`[${Deno.env.get("NO_PROXY")}] [${Deno.env.get("no_proxy")}]`)';
    for (
      const [upper, lower, expected] of [
        ["", "", "[127.0.0.1] []"],
        ["", ".test", "[.test,127.0.0.1] [.test,127.0.0.1]"],
        [".a", ".b", "[.a,127.0.0.1] [.b,127.0.0.1]"],
        ["*", "", "[*,127.0.0.1] [*]"],
      ]
    ) {
      const env = { HTTP_PROXY: "http://127.0.0.1:9", NO_PROXY: upper, no_proxy: lower };
      assertStringIncludes(await finish(start(program, env)), `${expected}\n`);
    }
  });

  await test.step("connect warns once after ten seconds, and only if the database is unopened", async () => {
    await local.prints("after 10 s");
    assertEquals((await finish(local)).match(/remove the path/g).length, 1);
    assertEquals(await finish(healthy), "open\n");
  });
});
