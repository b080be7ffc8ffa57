/** A call that was meant for some keys never reads or deletes all of them. */
import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { sessionStore, unstorageDriver } from "../../../kv/adapters/mod.ts";
import { type Clerk, ClerkError, KvServer, ReplicatedMap, type ShardClerk, StateError, step } from "../../../mod.ts";
import { inWorld } from "../shards/in_world.ts";

type Client = Clerk | ShardClerk;

const reads: Record<string, (clerk: Client, selection: never) => Promise<unknown>> = {
  range: (clerk, it) => clerk.range(it),
  rangeJson: (clerk, it) => clerk.rangeJson(it),
  keys: (clerk, it) => clerk.keys(it),
  list: (clerk, it) => clerk.list(it),
  scan: (clerk, it) => clerk.scan(it).next(),
  scanJson: (clerk, it) => clerk.scanJson(it).next(),
  count: (clerk, it) => clerk.count(it),
  sizes: (clerk, it) => clerk.sizes(it),
  txn: (clerk, it) => clerk.txn({ then: [step.range(it)] }),
  watch: async (clerk, it) => await clerk.watch(it).started,
  mirror: (clerk, it) => clerk.mirror(it),
};

const lostSelections = [
  { prefix: undefined },
  { prefix: null },
  { cursor: "a/1" },
  { cursor: null },
  { to: undefined },
];

async function assertInvalid(call: () => Promise<unknown>, words: string, what?: string): Promise<void> {
  assertEquals((await assertRejects(call, ClerkError, words, what)).code, "invalid", what);
}

async function assertSelections(clerk: Client): Promise<void> {
  const keys = ["a/1", "a/2", "b/1"];
  for (const key of keys) await clerk.putJson(key, 1);
  for (const [name, read] of Object.entries(reads)) {
    for (const lost of lostSelections) {
      await assertInvalid(() => read(clerk, lost as never), "", `${name} ${Object.entries(lost)}`);
    }
  }
  for (const selection of [{ prefix: "" }, { from: "a" }, { to: "c" }]) {
    const { entries } = await clerk.keys({ ...selection, cursor: "a/1" });
    assertEquals(entries.map(({ key }) => key), ["a/2", "b/1"]);
  }

  await assertInvalid(() => clerk.scan({ limit: 1 } as never).next(), '"pageSize"');
  await assertInvalid(() => clerk.scan({ pageSize: 0 }).next(), "pageSize is 0");
  await assertInvalid(() => clerk.scanJson({ limit: 1 } as never).next(), '"pageSize"');
  assertEquals(await Array.fromAsync(clerk.scan({ pageSize: 1 }), ({ key }) => key), keys);

  await assertInvalid(() => clerk.deletePrefix(""), "{ all: true }");
  assertEquals(await clerk.deletePrefix("", { all: true }), keys.length);
}

Deno.test("selections: a Clerk reaches all keys only if it is asked to", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await assertSelections(clerk);
  await assertInvalid(() => clerk.snapshot({ prefix: undefined } as never).next(), "prefix is undefined");
});

Deno.test("selections: a ShardClerk reaches all keys only if it is asked to", () =>
  inWorld({ groups: [1], servers: 1 }, async (world) => {
    await world.controller().join(world.groups(1));
    await assertSelections(world.clerk());
  }));

Deno.test("selections: an adapter without a prefix clears nothing", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await clerk.put("orders/1", "paid");
  const options = { prefix: "" };
  const sessions = sessionStore(clerk, { Store: class {} } as never, options) as unknown as {
    clear(done: unknown): void;
  };
  const clears = [
    () => (unstorageDriver(clerk, options) as unknown as { clear(): Promise<unknown> }).clear(),
    () => new Promise((resolve, reject) => sessions.clear((error: unknown) => error ? reject(error) : resolve(null))),
  ];
  for (const clear of clears) await assertRejects(clear, TypeError, "give it a prefix");
  assertEquals(await clerk.get("orders/1"), "paid");
});

Deno.test("selections: a ReplicatedMap refuses an undefined prefix", () => {
  assertThrows(() => [...new ReplicatedMap().keys({ prefix: undefined } as never)], StateError, "prefix is undefined");
});
