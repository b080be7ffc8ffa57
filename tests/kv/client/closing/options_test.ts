/** No argument makes a `close` fail, and only a mistaken option causes a warning. */
import { assertEquals, assertMatch } from "@std/assert";
import { createServer } from "node:http";
import { Socket } from "node:net";
import { runInNewContext } from "node:vm";
import { Clerk, KvServer, ShardClerk } from "../../../../mod.ts";
import { graceOf } from "../../../../kv/client/closing/options.ts";
import { captureWarnings } from "../../../support/warnings.ts";
import { assertBetween, fail, never, test, testBoth } from "../queue/world.ts";

/** Like a validated configuration, it throws at the read of any other property. */
const strict = (known) => new Proxy(known, { get: (_, name) => Object.hasOwn(known, name) ? known[name] : fail() });

function revoked() {
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  return proxy;
}

/** Returns the grace period or null, and the warnings. */
function read(given) {
  using warnings = captureWarnings();
  return [graceOf(given)?.graceMs ?? null, ...warnings.lines];
}

Deno.test("close: what a listener is passed means nothing", () => {
  const socket = Object.assign(new Socket(), { timeout: 5_000 });
  const codes = [0, 255, 1_000, 1_015, 3_000, 4_999, 3_600_001, 0xC000013A];
  const others = [undefined, null, "SIGTERM", new Event("close"), { timeout() {} }, { waitFor: undefined }];
  for (const given of [socket, createServer(), strict({}), revoked(), ...codes, ...others]) {
    assertEquals(read(given), [null]);
  }
});

Deno.test("close: a time in another form, or waitFor without one, causes a warning", () => {
  const mistakes = [
    ...[256, 999, 1_016, 2_999, 5_000, 3_600_000].map((number) => [number, "a number"]),
    [{ gracems: "1" }, 'the option "gracems"'],
    [runInNewContext("({ timeoutMs: 1 })"), 'the option "timeoutMs"'],
    [Object.assign(Object.create(null), { timeout: 1 }), 'the option "timeout"'],
    [{ waitFor: never(), other: 1 }, "waitFor without a time"],
  ];
  for (const [given, ignored] of mistakes) {
    assertEquals(read(given), [null, `Balsa: close() ignores ${ignored}; give { graceMs }`]);
  }
});

Deno.test("close: any object with graceMs asks for a graceful close", () => {
  const inherited = Object.create({ graceMs: 7 });
  const aFunction = Object.assign(() => {}, { graceMs: 7 });
  for (const given of [inherited, aFunction, strict({ graceMs: 7 })]) assertEquals(read(given), [7]);
  assertEquals(read({ graceMs: -1 }), [0]);
  assertEquals(read({ graceMs: Infinity }), [Infinity]);
  assertMatch(read({ graceMs: 7, waitfor: never() }).join(), /^7,.*unknown option "waitfor"; use "waitFor"$/);
  assertMatch(read({ graceMs: "5000" }).join(), /^5000,Balsa: close\(\) allows 5000 ms, because graceMs is /);
  for (const graceMs of [NaN, "soon", true, Symbol(), revoked()]) {
    assertMatch(read({ graceMs }).join(), /^0,Balsa: close\(\) allows 0 ms, because graceMs is .*; give a number$/);
  }
});

Deno.test("close: a Clerk, a ShardClerk, a worker and a server read the argument alike", async () => {
  for (const [given, warningCount] of [[strict({}), 0], [1_000, 0], [5_000, 1], [{ graceMs: NaN }, 1]]) {
    const server = await KvServer.inMemory();
    await using clerk = server.clerk();
    const worker = clerk.queue("q").work(() => {});
    for (const closable of [new Clerk(["127.0.0.1:1"]), new ShardClerk(["127.0.0.1:1"]), worker, server]) {
      using warnings = captureWarnings();
      await closable.close(given);
      assertEquals(warnings.lines.length, warningCount);
    }
    assertEquals(server.status().state, "stopped");
  }
});

testBoth("a graceMs from an environment variable counts", async (world, simulation) => {
  using _warnings = captureWarnings();
  const startMs = simulation.nowMs;
  await world.clerk.close({ graceMs: "700", waitFor: never() });
  assertBetween(simulation.nowMs - startMs, 700, 750);
});

test("a bad waitFor causes a warning", async (world) => {
  using warnings = captureWarnings();
  await world.clerkOn("w1").close({ graceMs: 100, waitFor: { listening: false } });
  await world.clerk.close({ graceMs: 100, waitFor: Promise.reject(new Error("not running")) });
  assertMatch(warnings.lines.join("\n"), /ignores waitFor, which is an object.*\n.*waitFor has failed: not running$/);
});
