/** Every kind of node treats a mistake in its options alike. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { CoordinatorServer } from "../mapreduce/mod.ts";
import { KvServer, MemoryPlatform, RaftServer, replicate, ReplicatedStateMachine, ShardServer } from "../mod.ts";
import { OptionsCheck, TolerantKind, tolerantNumber } from "../raft/common/arguments.ts";
import { validateNodeOptions } from "../raft/server/options.ts";
import { ManualClock } from "./support/manual_clock.ts";

const listen = "127.0.0.1:0";
const node = { id: "n1", listen, peers: { n1: listen }, dataDir: "data", onEvent() {} };
const inMemory = (more: object) => ({ ...node, platform: new MemoryPlatform(), ...more });
const machine = { apply: () => 1, query: () => 1, snapshot: () => new Uint8Array(), restore() {} };

const starts = {
  RaftServer: (more: object) => RaftServer.start({ ...inMemory(more), apply() {} }),
  ReplicatedStateMachine: (more: object) => ReplicatedStateMachine.start({ ...inMemory(more), machine } as never),
  replicate: (more: object) => replicate({ ...inMemory(more), state: () => ({}), commands: {} }),
  KvServer: (more: object) => KvServer.start(inMemory(more)),
  ShardServer: (more: object) => ShardServer.start({ ...inMemory(more), group: 1, controllers: ["127.0.0.1:1"] }),
  CoordinatorServer: (more: object) => CoordinatorServer.start(inMemory(more)),
};

for (const [name, start] of Object.entries(starts)) {
  Deno.test(`options: ${name} reports an unknown option`, async () => {
    let log = "";
    using _warn = stub(console, "warn", (line: string) => void (log += line));
    await using _server = await start({ [`strayOf${name}`]: 1 });
    assertStringIncludes(log, `unknown option "strayOf${name}"`);
  });
}

Deno.test("options: a tolerated string becomes a number in a copy, also in nested options", () => {
  using _warn = stub(console, "warn", () => {});
  const inner = new OptionsCheck<{ count: unknown }>(TypeError, { count: "number" });
  const given = { delayMs: "50", name: "7", inner: { count: "-1" } };
  const check = new OptionsCheck<typeof given>(TypeError, {
    delayMs: tolerantNumber,
    name: "string",
    inner: new TolerantKind(inner),
  });
  assertEquals<unknown>(check.accept("f()", given), { delayMs: 50, name: "7", inner: { count: -1 } });
  assertEquals(given, { delayMs: "50", name: "7", inner: { count: "-1" } });
});

for (const place of ["start", "call"]) {
  const timeout = { timeoutMs: "5000" as never };
  Deno.test(`options: a timeout as a string in a state machine's ${place} expires on time`, async () => {
    using _warn = stub(console, "warn", () => {});
    const clock = new ManualClock();
    // The other node never starts, so there is no leader.
    const alone = { platform: new MemoryPlatform({ clock }), peers: { n1: listen, n2: "127.0.0.1:1" } };
    const starting = starts.ReplicatedStateMachine({ ...alone, forward: true, ...place === "start" && timeout });
    await clock.advance(1_000);
    const server = await starting;
    const options = place === "call" ? timeout : {};
    let failures = 0;
    server.submit(1, options).catch(() => failures++);
    server.read(null as never, options).catch(() => failures++);
    await clock.advance(4_500);
    assertEquals(failures, 0);
    await clock.advance(1_000);
    assertEquals(failures, 2);
    await Promise.all([server.close(), clock.advance(2_000)]);
  });
}

Deno.test("options: a directory that begins with ~/ or file: causes one warning", () => {
  const warnings: string[] = [];
  using _warn = stub(console, "warn", (line: string) => void warnings.push(line));
  for (const dataDir of ["./~/notes", "~notes", "files", "/srv/file:1"]) validateNodeOptions({ ...node, dataDir });
  assertEquals(warnings.length, 0);
  for (const dataDir of ["~/.notes", "~/.notes", "file:///srv/data"]) validateNodeOptions({ ...node, dataDir });
  const [home, url, ...others] = warnings;
  assertMatch(home ?? "", /the data is in "\.\/~\/\.notes".* homedir\(\)/);
  assertMatch(url ?? "", /fileURLToPath\(\)/);
  assertEquals(others, []);
});

Deno.test('options: the directory ":memory:" causes a warning, unless the node is in memory', async () => {
  let log = "";
  using _warn = stub(console, "warn", (line: string) => void (log += line));
  await using _server = await starts.KvServer({ dataDir: ":memory:" });
  assertEquals(log, "");
  validateNodeOptions({ ...node, dataDir: ":memory:" });
  assertMatch(log, /KvServer\.inMemory\(\).*new MemoryPlatform\(\)/);
});
