/** Tests whom `balsa connect` serves, and how it ends. */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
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
    const env = { DENO_KV_ACCESS_TOKEN: "shared" };
    const proxy = stack.use(new RunningCommand(["connect", ...flagsFor(server), ...program], { env }));
    const urlPattern = /http:\/\/[\d.]+:\d+/;
    await proxy.until("the URL", () => urlPattern.test(proxy.printed));
    const watch = `
      const kv = await Deno.openKv("${urlPattern.exec(proxy.printed)?.[0]}");
      for await (const _ of kv.watch([["a"]])) console.log("watching");`;
    const watcher = stack.use(new Subprocess(evaluate(watch), { env }));
    await watcher.prints("watching");

    assertEquals(await proxy.stop("SIGTERM"), exitCode, proxy.printed);
    assert(!/error/i.test(proxy.printed), proxy.printed);
  });
}

slow.test("connect fails a write that is waiting when it stops, so that Deno does not resend it", async () => {
  await using stack = new AsyncDisposableStack();
  const server = await startServer(stack);
  const env = { DENO_KV_ACCESS_TOKEN: "shared" };
  const proxy = stack.use(new RunningCommand(["connect", ...flagsFor(server)], { env }));
  const urlPattern = /http:\/\/[\d.]+:\d+/;
  await proxy.until("the URL", () => urlPattern.test(proxy.printed));
  const program = `
    const kv = await Deno.openKv("${urlPattern.exec(proxy.printed)?.[0]}");
    console.log((await kv.set(["a"], 1)).ok);
    await Deno.stdin.readable.getReader().read();
    await kv.set(["a"], 2).catch((error) => console.log(error.message));`;
  const app = stack.use(new Subprocess(evaluate(program), { env, stdin: "piped" }));
  assertEquals(await app.line(), "true");
  await server.close();
  // On a busy machine, the first calls may have waited too.
  const earlier = proxy.printed.length;
  await app.process.stdin.close();
  await proxy.until("the write to wait", () => proxy.printed.includes("Calls are waiting", earlier));

  assertEquals(await proxy.stop("SIGTERM"), 0, proxy.printed);
  await app.until("the write to fail", () => app.printed.includes("failed to call"));
  // Only these statuses show that the write has been answered. After 503, it has certainly not been executed.
  assertMatch(app.printed, /^true\n.*status=(409|503)/);
});

slow.test("connect leaves no timer that throws after its end", async () => {
  await using stack = new AsyncDisposableStack();
  const server = await startServer(stack);
  const words = ["connect", ...flagsFor(server), "--", ...evaluate("Deno.exit(7)")];
  assertEquals(await runProgram(words, new RecordedOutput(), { variable: () => undefined, readFile: () => "" }), 7);
  // Timers fire in order, so this one follows the end of the grace period. An uncaught error fails the test.
  await new Promise((resolve) => setTimeout(resolve, drainMs));
});

slow.test("connect serves only its program, which bypasses the HTTP proxy", async () => {
  await using stack = new AsyncDisposableStack();
  const server = await startServer(stack);
  let proxied = 0;
  const refuse = (): Response => new Response(`Request ${++proxied} reached the proxy`, { status: 403 });
  const { addr } = stack.use(Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, refuse));
  const program = evaluate(`
    const { ok } = await (await Deno.openKv()).set(["a"], 1);
    const guess = { method: "POST", headers: { authorization: "Bearer any" }, body: '{"supportedVersions":[3]}' };
    console.log(ok, (await fetch(Deno.env.get("DENO_KV_DEFAULT_PATH"), guess)).status);`);
  const env = { HTTP_PROXY: `http://127.0.0.1:${addr.port}`, NO_PROXY: "", no_proxy: "", DENO_KV_ACCESS_TOKEN: "" };
  const command = stack.use(new RunningCommand(["connect", ...flagsFor(server), "--", ...program], { env }));
  assertEquals([await command.exit(), proxied], [0, 0], command.printed);
  assertStringIncludes(command.printed, "true 401");
});

slow.test("connect does not lend the cluster's token to every local program", async () => {
  const env = { BALSA_TOKEN: `ops.${"0".repeat(64)}`, DENO_KV_ACCESS_TOKEN: "" };
  await using command = new RunningCommand(["connect", "--listen", "127.0.0.1:0", "--servers", "127.0.0.1:1"], { env });
  await command.until("a refusal or the URL", () => command.printed.includes("DENO_KV_ACCESS_TOKEN"));
  assertStringIncludes(command.printed, "every user of this machine");
  assertEquals(await command.exit(), 2);
});

slow.test("connect needs no access token on loopback, if it has no credentials of its own", async () => {
  await using stack = new AsyncDisposableStack();
  const server = await startServer(stack);
  const proxy = stack.use(new RunningCommand(["connect", ...flagsFor(server)]));
  await proxy.until("the URL or a refusal", () => /http:\/\/|Cannot/.test(proxy.printed));
  const [url] = /http:\/\/[\d.]+:\d+/.exec(proxy.printed) ?? [];
  assert(url !== undefined, proxy.printed);
  const request = { method: "POST", headers: { authorization: "Bearer any" }, body: '{"supportedVersions":[3]}' };
  assertEquals((await (await fetch(url, request)).json()).version, 3);
});
