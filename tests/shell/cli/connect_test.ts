/** Tests how `balsa connect` ends. */
import { assert, assertEquals } from "@std/assert";
import { KvServer } from "../../../mod.ts";
import { drainMs } from "../../../shell/cli/connect.ts";
import { runProgram } from "../../../shell/program.ts";
import { RunningCommand } from "../../support/running_command.ts";
import { slow } from "../../support/slow.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { RecordedOutput } from "../fakes.ts";

const evaluate = (code: string): string[] => [Deno.execPath(), "eval", "--no-config", "--unstable-kv", code];
const flagsFor = (server: KvServer): string[] => ["--listen", "127.0.0.1:0", "--servers", server.address];

async function startServer(stack: AsyncDisposableStack): Promise<KvServer> {
  const dataDir = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  return stack.use(await KvServer.start({ dataDir, listen: "127.0.0.1:0", onEvent() {} }));
}

const exitsOnSignal = evaluate(`
  Deno.addSignalListener("SIGTERM", () => Deno.exit(7));
  console.log(Deno.env.get("DENO_KV_DEFAULT_PATH"));
  setInterval(() => {}, 1_000);`);

for (const [what, program, exitCode] of [["0", [], 0], ["its program's code", ["--", ...exitsOnSignal], 7]] as const) {
  slow.test(`connect exits with ${what} after SIGTERM, although a watch is open`, async () => {
    await using stack = new AsyncDisposableStack();
    const server = await startServer(stack);
    const proxy = stack.use(new RunningCommand(["connect", ...flagsFor(server), ...program]));
    const urlPattern = /http:\/\/[\d.]+:\d+/;
    await proxy.until("the URL", () => urlPattern.test(proxy.printed));
    const watch = `
      const kv = await Deno.openKv("${urlPattern.exec(proxy.printed)?.[0]}");
      for await (const _ of kv.watch([["a"]])) console.log("watching");`;
    const watcher = stack.use(new Subprocess(evaluate(watch), { env: { DENO_KV_ACCESS_TOKEN: "any" } }));
    await watcher.prints("watching");

    assertEquals(await proxy.stop("SIGTERM"), exitCode, proxy.printed);
    assert(!/error/i.test(proxy.printed), proxy.printed);
  });
}

slow.test("connect leaves no timer that throws after its end", async () => {
  await using stack = new AsyncDisposableStack();
  const server = await startServer(stack);
  const words = ["connect", ...flagsFor(server), "--", ...evaluate("Deno.exit(7)")];
  assertEquals(await runProgram(words, new RecordedOutput(), { variable: () => undefined, readFile: () => "" }), 7);
  // Timers fire in order, so this one follows the end of the grace period. An uncaught error fails the test.
  await new Promise((resolve) => setTimeout(resolve, drainMs));
});
