/** Idempotency keys, transactions with results, `getMany` and `list` in a sharded store, in virtual time. */
import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { KeyCalls } from "../../../../kv/client/key_calls.ts";
import type { Operation } from "../../../../kv/operations/mod.ts";
import { firstConfiguration } from "../../../../kv/shards/config.ts";
import { inWorld, numberOf } from "../in_world.ts";
import { configuration, configureAll, Group, transfer } from "../some_groups.ts";
import { slow } from "../../../support/slow.ts";

const keys = Array.from({ length: 12 }, (_, at) => `key ${at}`);
const codeOf = (error: unknown): string => error instanceof ClerkError ? error.code : String(error);

slow.test("shards: idempotency keys move with their shards, and are refused for another request in the same shard", () =>
  inWorld({ groups: [1, 2], servers: 1, maxRaftState: 2_000 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1));
    const runAll = async (): Promise<unknown[]> => {
      const clerk = world.clerk();
      const sums = await Promise.all(keys.map((key) => clerk.increment(key, 1, { idempotencyKey: key })));
      const updated = await clerk.update("key 0", (text) => `${text}!`, { idempotencyKey: "update" });
      return [sums, updated, await clerk.deletePrefix("key 1", { idempotencyKey: "delete" }), await clerk.count()];
    };
    const expected = [keys.map(() => 1), "1!", 3, 9];
    assertEquals(await runAll(), expected);
    await controller.join(world.groups(2));
    const number = numberOf(await controller.leave([1]));
    assertEquals(await runAll(), expected);
    await world.settled(number, [1, 2]);
    world.turnOff(2);
    world.turnOn(2);
    assertEquals(await runAll(), expected);
    const clerk = world.clerk();
    for (const key of keys) {
      assertEquals(await clerk.put(key, "", { idempotencyKey: key }).catch(codeOf), "idempotencyKeyReused");
    }
  }));

Deno.test("shards: a leased put with an idempotency key gets its result after the lease has ended", () =>
  inWorld({ groups: [1], servers: 1 }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    const lease = await clerk.lease();
    const then = [{ kind: "put", key: "k", value: "v", lease: lease.id }] as const;
    const first = await clerk.txn({ then }, { idempotencyKey: "a" });
    await lease.release();
    assertEquals([await clerk.txn({ then }, { idempotencyKey: "a" }), await clerk.count()], [first, 0]);
    assertEquals(await clerk.txn({ then }, { idempotencyKey: "b" }).catch(codeOf), "unknownLease");
  }));

slow.test("shards: a range in a transaction needs a hash tag; getMany and list combine the shards", () =>
  inWorld({ groups: [1, 2], servers: 1, hashTags: true }, async (world) => {
    await world.controller().join(world.groups(1, 2));
    const clerk = world.clerk();
    const all = [...keys.flatMap((key) => [`a/${key}`, `c/${key}`]), "b", "d", "{t}/1", "{t}/2"];
    await Promise.all(all.map((key) => clerk.put(key, key)));
    const { results: [page] } = await clerk.txn({ then: [{ kind: "range", prefix: "{t}/" }] });
    assertEquals(page?.kind === "range" && page.entries.map(({ key }) => key), ["{t}/1", "{t}/2"]);
    const error = await assertRejects(() => clerk.txn({ then: [{ kind: "range", prefix: "a/" }] }), ClerkError, "tag");
    assertEquals(error.code, "crossShard");
    assertEquals((await clerk.getMany([...all, "missing", "b"])).map(({ value }) => value), [...all, "", "b"]);
    const first = await clerk.list({ limit: 3 });
    const second = await clerk.list({ prefix: "", limit: 3, cursor: first.cursor });
    assertEquals(
      [first, second].map(({ folders, entries, cursor }) => [folders, entries.map(({ key }) => key), cursor]),
      [[["a/", "c/"], ["b"], "c/"], [["{t}/"], ["d"], null]],
    );
  }));

Deno.test("shards: before cluster version 8, a group refuses a shard with an idempotency key or a new result", () => {
  const key = { owner: "", id: "", fingerprint: "", retentionMs: 60_000, usesReserve: false, isAttempt: false };
  const put = { kind: "put", key: "k", value: "v" } as const;
  const operations: Operation[] = [
    { kind: "idempotent", ...key, operations: [put] },
    { kind: "txn", comparisons: [], then: [put], else: [], hasFallback: false },
  ];
  for (const operation of operations) {
    const [one, two] = [new Group(1, 8), new Group(2, 7)];
    configureAll([one, two], firstConfiguration(1), configuration(1, 1));
    const batch = { session: one.openSession(0), firstSerial: 1, lowestSerial: 1, commands: [operation, put] };
    one.run({ kind: "shard", shard: 0, command: { kind: "batch", ...batch } });
    configureAll([one, two], configuration(2, 2));
    const results = one.chunks(2, 0, 2, 10_000).map((chunk) => two.run({ kind: "install", chunk }));
    assertEquals(results, [{ kind: "refused", reason: "damaged" }]);
    two.machine.usesVersion(8);
    transfer(one, two, 0, 2);
    assertEquals(two.value(0), "v");
  }
});

Deno.test("shards: a method that reads a range fails unless the ShardClerk overrides it", () =>
  inWorld({ groups: [1], servers: 1 }, async (world) => {
    await world.controller().join(world.groups(1));
    await assertRejects(() => KeyCalls.prototype.sizes.call(world.clerk()), Error, "override its method");
  }));
