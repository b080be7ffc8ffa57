/** `token add` prints a token that may be in force, however the command ends. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { Clerk, KvServer } from "../../../kv/mod.ts";
import { withShell } from "../../../shell/common/session.ts";
import { runProgram } from "../../../shell/program.ts";
import { LineRunner, runBatch } from "../../../shell/repl/line_runner.ts";
import { slow } from "../../support/slow.ts";
import { RecordedOutput } from "../fakes.ts";

/** A store behind a proxy that loses the replies to log entries. */
interface Scene {
  readonly proxy: string;
  readonly direct: string;
  readonly output: RecordedOutput;
}

/** `onLost` is called with the client's connection, when the first reply is lost. Other connections work. */
async function withLostReply(
  onLost: (connection: Socket) => void,
  run: (scene: Scene) => Promise<void>,
  prepare: (address: string) => Promise<unknown> = () => Promise.resolve(),
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const dataDir = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const server = stack.use(await KvServer.start({ listen: "127.0.0.1:0", dataDir, onEvent() {} }));
  // A read may finish before the new leader's own entries, which the proxy would take for the command's.
  await stack.use(new Clerk([server.address])).put("k", "v");
  await prepare(server.address);
  let isLost = false;
  const proxy = createServer((near) => {
    const far = connect(Number(server.address.split(":")[1]), "127.0.0.1");
    const { lastApplied } = server.status();
    stack.defer(() => void [near, far].forEach((socket) => socket.destroy()));
    near.on("error", () => {}).pipe(far);
    far.on("error", () => {}).on("data", (bytes) => {
      if (isLost || server.status().lastApplied === lastApplied) return void near.write(bytes);
      isLost = true;
      onLost(near);
    });
  });
  await new Promise<void>((resolve) => proxy.listen(0, "127.0.0.1", resolve));
  stack.defer(() => new Promise((resolve) => proxy.close(() => resolve())));
  const { port } = proxy.address() as AddressInfo;
  await run({ proxy: `127.0.0.1:${port}`, direct: server.address, output: new RecordedOutput() });
}

const add = "token add ops --admin";

async function assertPrintedWithWarning({ output, direct }: Scene): Promise<void> {
  assertEquals(output.results.length, 1);
  const [token = ""] = output.results;
  const notes = output.notes.join("\n");
  assertStringIncludes(notes, "Warning: this token may be in force");
  assertEquals([notes.includes(token), notes.includes("`secret`")], [false, false]);
  // As the warning advises.
  const listed = new RecordedOutput();
  assertEquals(await runProgram(["token", "list", "--token", token, "--servers", direct], listed), 0);
  assertMatch(listed.results.join(), /\nops +admin/);
}

/** Records the signal listeners of the command, so that the test's process gets no real signal. */
function fakeSignals(): { terminate(): void } & Disposable {
  const listeners = new Map<string, () => void>();
  const added = stub(Deno, "addSignalListener", (signal, listener) => void listeners.set(signal, listener));
  return { terminate: () => listeners.get("SIGTERM")?.(), [Symbol.dispose]: () => added[Symbol.dispose]() };
}

Deno.test("token add: succeeds although the reply to the first token is lost", () =>
  withLostReply((connection) => connection.destroy(), async ({ proxy, output }) => {
    assertEquals(await runProgram([...add.split(" "), "--servers", proxy], output), 0);
    assertMatch(output.results.join(), /^ops\.\w{64}$/);
  }));

slow.test("token add: after a timeout, prints the token with a warning, and exits with 3", () =>
  withLostReply(() => {}, async (scene) => {
    assertEquals(await runProgram([...add.split(" "), "--timeout", "1s", "--servers", scene.proxy], scene.output), 3);
    await assertPrintedWithWarning(scene);
  }));

Deno.test("token add: after Ctrl-C at the prompt, prints the token with a warning, and the prompt stays", () => {
  const interrupt = new AbortController();
  return withLostReply(() => interrupt.abort(), async (scene) => {
    await withShell({ servers: [scene.proxy], timeoutMs: null, output: scene.output }, async (context) => {
      context.signal = interrupt.signal;
      assertEquals([await new LineRunner(context).run(add), context.isLeaving], [3, false]);
    });
    await assertPrintedWithWarning(scene);
  });
});

Deno.test("token list: after Ctrl-C, does not claim that a change may take effect", () => {
  const interrupt = new AbortController();
  return withLostReply(() => interrupt.abort(), async ({ proxy, output }) => {
    await withShell({ servers: [proxy], timeoutMs: null, output }, async (context) => {
      context.signal = interrupt.signal;
      assertEquals(await new LineRunner(context).run("token list"), 1);
    });
  });
});

Deno.test("token add: after SIGTERM, prints the token with a warning, and exits with 143", async () => {
  using signals = fakeSignals();
  await withLostReply(signals.terminate, async (scene) => {
    assertEquals(await runProgram([...add.split(" "), "--servers", scene.proxy], scene.output), 143);
    assertStringIncludes(scene.output.notes.join(), "Interrupted: the token may have been added");
    await assertPrintedWithWarning(scene);
  });
});

Deno.test("token add: SIGTERM still stops a script", async () => {
  using signals = fakeSignals();
  await withLostReply(signals.terminate, async (scene) => {
    const script = new Blob([`${add}\nhelp\n`]).stream();
    const target = { servers: [scene.proxy], timeoutMs: null, output: scene.output };
    assertEquals(await withShell(target, (context) => runBatch(context, script)), 3);
    await assertPrintedWithWarning(scene);
  });
});

Deno.test("token remove: exits with 3 if the removal forbids its own retry", () => {
  const added = new RecordedOutput();
  return withLostReply((connection) => connection.destroy(), async ({ proxy, output }) => {
    const [token = ""] = added.results;
    assertEquals(await runProgram(["token", "remove", "ops", "--token", token, "--servers", proxy], output), 3);
  }, async (address) => {
    await runProgram([...add.split(" "), "--servers", address], added);
    await runProgram(["token", "add", "root", "--admin", "--token", added.results[0]!, "--servers", address], added);
  });
});
