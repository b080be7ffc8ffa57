/**
 * Release 0.1.0-late tolerated some wrong arguments, such as unknown options. Calls with such arguments must still
 * behave as they did in that release, except that each mistake causes one warning.
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { consoleLog, KvServer, Lock, MemoryPlatform, replicate, ReplicatedMap } from "../../mod.ts";
import { captureWarnings } from "../support/warnings.ts";

/** Passes a value as a program without a type checker would. */
const untyped = (value: unknown): never => value as never;

const hourMs = 3_600_000;

/** Asserts that there is one warning for each string in `texts`, in the same order, and that it contains the string. */
function assertWarnings(lines: readonly string[], ...texts: readonly string[]): void {
  assertEquals(lines.length, texts.length, lines.join("\n"));
  for (const [at, text] of texts.entries()) assertStringIncludes(lines[at] ?? "", text);
}

Deno.test("old arguments: the options of a lease or a lock may be shared with writes", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  using warnings = captureWarnings();
  const shared = { ttlMs: hourMs, timeoutMs: 60_000 };
  await using lease = await clerk.lease(shared);
  const leased = { ...shared, lease: lease.id };
  await clerk.put("a", "1", leased);
  await clerk.append("a", "0", leased);
  await clerk.increment("a", 1, leased);
  await clerk.increment("new", 1, leased);
  assertEquals(await clerk.ttl("new"), null);
  await clerk.rename("a", "b", leased);
  await clerk.transaction(
    { then: [{ kind: "putWithLease", key: "c", value: "", ...{ ttlMs: 1 }, lease: lease.id }] },
    leased,
  );
  assertEquals([await clerk.get("b"), (await clerk.timeToLive(lease.id))?.keys], ["11", 2]);

  const lockOptions = { leaseMs: hourMs, timeoutMs: 60_000 };
  await using _held = await new Lock(clerk, "l", untyped(shared)).acquire(shared);
  await clerk.put("d", "", lockOptions);
  assertEquals(await clerk.compareAndSet("d", "", "v", lockOptions), true);
  await using leadership = await clerk.election("e", lockOptions).campaign("v");
  await leadership.proclaim("w", leased);
  assertEquals([await clerk.ttl("d"), await clerk.ttl("election/e")], [null, null]);
  assertStringIncludes(warnings.lines.join("\n"), 'put() ignores "ttlMs" beside "lease"');
  assertStringIncludes(warnings.lines.join("\n"), 'append() ignores the unknown option "ttlMs"; to make a key expire');
});

Deno.test("old arguments: the options of a range may be shared with watches and deletes", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  using _warnings = captureWarnings();
  for (const key of ["a/1", "a/2", "a/3"]) await clerk.put(key, "");
  const shared = { prefix: "a/", limit: 1, timeoutMs: 60_000 };
  await using watch = clerk.watch({ prefix: "a/" }, untyped({ ...shared, from: "a/1", snapshot: true }));
  await watch.started;
  assertEquals(await clerk.delete("a/1", shared), true);
  assertEquals((await watch.next()).value?.kind, "delete");
  assertEquals(await clerk.deletePrefix("a/", shared), 2);
});

Deno.test("old arguments: comparisons keep their meaning, and one with both a value and a version counts once toward the limit", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  using warnings = captureWarnings();
  await clerk.put("k", "same");
  const entry = { key: "k", ...await clerk.getWithVersion("k") };
  await clerk.put("k", "same");
  assertEquals(await clerk.transaction({ compare: new Array(128).fill(entry) }), true);
  assertEquals(await clerk.transaction({ compare: [{ ...entry, value: "other" }] }), false);
  assertEquals(await clerk.transaction({ compare: [untyped({ key: "missing" })] }), true);
  assertEquals(await clerk.transaction({ compare: [untyped({ key: "k" })] }), false);
  const compare = [{ key: "k", value: "same", op: "==" }];
  assertEquals(await clerk.transaction(untyped({ compare, then: [], labels: ["audit"] })), true);
  assertWarnings(warnings.lines, "checks only the value", "the key must not exist", '"labels"', '"op"');
});

Deno.test("old arguments: a command may be passed to Array.from as the callback, and a read may have an unknown consistency", async () => {
  await using app = await replicate({
    id: "n1",
    listen: "127.0.0.1:1",
    peers: { n1: "127.0.0.1:0" },
    dataDir: "n1",
    platform: new MemoryPlatform(),
    onEvent() {},
    state: () => ({ count: 0 }),
    commands: { add: (state, by: number) => state.count += by },
  });
  using warnings = captureWarnings();
  assertEquals(await Promise.all(Array.from([1, 2], untyped(app.call.add))), [1, 3]);
  assertEquals(await app.call.add(1, untyped(["label"])), 4);
  assertEquals(await app.read(({ count }) => count, untyped({ consistency: "strong" })), 4);
  assertWarnings(warnings.lines, "add() ignores its second argument", 'consistency is "strong"; use one of');
});

Deno.test("old arguments: strings from the environment, an array index in place of options, and an unknown option set to false are accepted", async () => {
  using warnings = captureWarnings();
  await using server = await KvServer.inMemory(untyped({ maxRaftState: "100000", insecure: "1", ssl: false }));
  await using clerk = server.clerk();
  await clerk.put("k", "v");
  assertEquals(await Promise.all(["k", "k"].map(untyped(clerk.get.bind(clerk)))), ["v", "v"]);
  consoleLog(untyped({ level: "debug", format: "pretty" }));
  const map = new ReplicatedMap([["a", 1], ["b", 2]]);
  assertEquals([...map.keys(untyped({ reverse: 1 }))], ["b", "a"]);
  assertWarnings(warnings.lines, "maxRaftState", "insecure", "ssl", "a number in place", "level", "format", "reverse");
});
