/** Tests `--data` with the stores of earlier releases, and with real processes. */
import { assertEquals, assertGreater, assertMatch } from "@std/assert";
import { TestClock } from "../../../kv/server/test_clock.ts";
import { minWireVersion } from "../../../raft/core/version.ts";
import { inspectDataDirectory } from "../../../raft/internal_node.ts";
import { realPlatform } from "../../../raft/mod.ts";
import { withTarget } from "../../../shell/cli/open_target.ts";
import { Flags } from "../../../shell/common/command.ts";
import { withShell } from "../../../shell/common/session.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { type Bundle, unpackBundle } from "../../releases/bundle.ts";
import { StoredData } from "../../releases/data/stored_data.ts";
import { lastClusterVersion, lastRelease, releases } from "../../releases/releases.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { freeAddress, freePorts } from "../../support/free_ports.ts";
import { balsa } from "../../support/machines.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { shellCommand, Terminal } from "../../support/terminal.ts";
import { until } from "../../support/until.ts";
import { RecordedOutput } from "../fakes.ts";
import { run, StoppedStore } from "./stopped_store.ts";

const command = shellCommand([Deno.execPath(), ...balsa]);

/** Runs a script of bash, which must succeed, and returns all that it prints. */
async function bash(script: string): Promise<string> {
  await using process = new Subprocess(["bash", "-eo", "pipefail", "-c", script]);
  assertEquals(await process.exit(), 0, process.printed);
  return process.printed;
}

/** Keeps a prompt open for an hour of the node's time, and appends a dot to `color` every ten minutes. */
async function useForAnHour(data: string): Promise<void> {
  using stack = new DisposableStack();
  const clock = new TestClock(stack.adopt(realPlatform.clock, (clock) => void Object.assign(realPlatform, { clock })));
  Object.assign(realPlatform, { clock });
  const output = new RecordedOutput();
  await withTarget(new Flags({ data }), output, (target) =>
    withShell(target, async (context) => {
      for (let step = 0; step < 6; step++) {
        assertEquals(await new LineRunner(context).run("append color ."), 0, output.notes.join());
        // The node's own timers are due earlier, so they fire first.
        await new Promise<void>((resolve) => {
          clock.after(600_010, resolve);
          clock.advance(600_000);
        });
      }
    }));
}

Deno.test(`--data keeps the address, quota and cluster version of a store of ${lastRelease}`, async () => {
  using store = new StoppedStore();
  const { dataDir } = store;
  const old: Bundle = await import(await unpackBundle(store.root));
  const listen = freeAddress();
  const quotaBytes = 2 ** 21;
  const options = { id: "db", listen, peers: { db: listen }, dataDir, onEvent() {}, quotaBytes };
  {
    await using server = await old.KvServer.start(options);
    await using clerk = new old.Clerk([listen]);
    await clerk.put("color", "blue");
    await until(() => server.status().quotaBytes === quotaBytes);
  }
  const { state: before } = await inspectDataDirectory(dataDir);

  await useForAnHour(dataDir);
  await store.output("put", "a", "b", "--idempotency-key", "once");

  const { state: after } = await inspectDataDirectory(dataDir);
  assertEquals(after?.configuration, before?.configuration);
  assertEquals(after?.configuration.version, lastClusterVersion);
  const [status] = JSON.parse(await store.output("status", "--json"));
  assertEquals(status.quotaBytes, quotaBytes);
  await using _server = await old.KvServer.start(options);
  await using clerk = new old.Clerk([listen]);
  assertEquals(await clerk.get("color"), "blue......");
});

for (const { name, clusterVersion } of releases) {
  Deno.test(`--data serves a store of ${name} at a supported cluster version, and keeps its address`, async () => {
    await using data = await StoredData.of(name);
    const { dataDir } = await data.soleNodeIn("tokens", "t1", 4);
    const { web } = await data.facts<{ web: string }>("tokens/facts.json");
    const output = async (...words: string[]): Promise<string> => {
      const { code, results, notes } = await run([...words, "--data", dataDir], { BALSA_TOKEN: web });
      assertEquals(code, 0, notes);
      return results;
    };
    const { state: before } = await inspectDataDirectory(dataDir);
    assertEquals(before?.configuration.version, clusterVersion);

    await output("append", "open", "!", "--idempotency-key", "once");
    assertEquals(await output("get", "open"), "yes!");

    const keyVersion = async (): Promise<number> => JSON.parse(await output("get", "open", "--json")).version;
    const deletedVersion = await keyVersion();
    await output("del", "open");
    await output("put", "open", "again");
    assertGreater(await keyVersion(), deletedVersion);

    const { state: after } = await inspectDataDirectory(dataDir);
    const version = Math.max(clusterVersion, minWireVersion);
    assertEquals(after?.configuration, { ...before!.configuration, version });
  });
}

Deno.test("--data opens the store of a node with TLS, with or without certificates", async () => {
  using store = new StoppedStore();
  const certificates = await TestCertificates.make();
  await store.create({ listen: "127.0.0.1:0", tls: certificates.of("node") });
  const flags = Object.entries(certificates.of("client")).map(([flag, file]) => `--tls-${flag}=${file}`);
  assertEquals(await store.output("get", "color"), "blue");
  assertEquals(await store.output("get", "color", ...flags), "blue");
});

Deno.test("the prompt holds the store until Ctrl-D, and survives Ctrl-C", async () => {
  using store = new StoppedStore();
  await store.create();
  await using terminal = new Terminal(`exec ${command} shell --data '${store.dataDir}'`, store.root);
  await terminal.type("", /Store: .*balsa> /s);
  await terminal.type("\x03", /Use Ctrl-D/);
  await terminal.type("put color red\r", /ok/);
  assertMatch((await run(["get", "color", "--data", store.dataDir])).notes, /held by process \d+\. Stop/);
  assertEquals(await terminal.exit(), 0);
  assertEquals(await store.output("get", "color"), "red");
});

Deno.test("a script needs no network, and a signal loses none of its writes", async () => {
  using store = new StoppedStore();
  await store.create();
  const words = [...balsa.toSpliced(1, 0, "--deny-net"), "shell", "--data", store.dataDir];
  await using shell = new Subprocess([Deno.execPath(), ...words], { stdin: "piped" });
  const input = shell.process.stdin.getWriter();
  await input.write(new TextEncoder().encode("put color red\nget color\n"));
  input.releaseLock();
  assertEquals(await shell.line(), "red", shell.printed);
  assertEquals(await shell.stop("SIGTERM"), 143);
  assertEquals(await run(["get", "color", "--data", store.dataDir]), { code: 0, results: "red", notes: "" });
});

Deno.test("pipes carry only the data, and may close early", async () => {
  using store = new StoppedStore();
  using other = new StoppedStore();
  await store.create();
  await other.create();
  await store.output("put", "large", "x".repeat(500_000));
  const data = `--data '${store.dataDir}'`;
  assertEquals(await bash(`${command} get large ${data} | head -c 3`), "xxx");
  assertMatch(await bash(`${command} snapshot save - ${data} | ${command} snapshot verify -`), /intact.*2 keys/);
  await bash(`${command} export ${data} | ${command} import --data '${other.dataDir}'`);
  assertEquals((await other.output("get", "large")).length, 500_000);
});

Deno.test("new files belong to the store's user, even if root runs the command", async () => {
  using store = new StoppedStore();
  await store.create();
  const { dataDir } = store;
  if (Deno.uid() === 0) await bash(`chown -R 4321:4322 '${dataDir}'`);
  const names = (): string[] => [...Deno.readDirSync(dataDir)].map(({ name }) => name);
  await withTarget(
    new Flags({ data: dataDir }),
    new RecordedOutput(),
    (target) =>
      withShell(target, async ({ clerk }) => {
        while (!names().some((name) => name.endsWith(".snap"))) await clerk.put("large", new Uint8Array(1_000_000));
      }),
  );
  for (const name of names()) assertEquals(Deno.statSync(`${dataDir}/${name}`).uid, Deno.statSync(dataDir).uid, name);
});

Deno.test("a local cluster that already shares its directory with a store still starts", async () => {
  using store = new StoppedStore();
  const start = `${command} start --port ${freePorts(1)} --data '${store.dataDir}'`;
  await bash(`echo put color red | ${start}`);
  await store.assertRefused(/run: balsa start --data/);
  await store.create();
  assertMatch(await bash(`echo get color | ${start}`), /^red$/m);
  assertEquals(await store.output("get", "color"), "blue");
});
