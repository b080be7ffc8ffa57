/** Calls that involve several shards or several steps, and invalid calls. */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { inWorld } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";

const keys = Array.from({ length: 30 }, (_, at) => `key ${at}`);

Deno.test("shards: ranges, counts and prefix deletes span all shards; a transaction is limited to one shard", async () => {
  await inWorld({ groups: [1, 2], servers: 1, shardCount: 5 }, async (world) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    const clerk = world.clerk();
    const sorted = keys.toSorted();
    for (const key of keys) await clerk.put(key, key);
    await clerk.put("other", "1");
    const scanned: string[] = [];
    for await (const { key, value } of clerk.scan({ prefix: "key", pageSize: 4 })) scanned.push(`${key}=${value}`);
    assertEquals(scanned, sorted.map((key) => `${key}=${key}`));
    const back = await clerk.keys({ reverse: true, limit: 3, to: "other" });
    assertEquals(back.entries.map(({ key }) => key), sorted.toReversed().slice(0, 3));
    assertEquals(back.cursor, sorted.at(-3));
    assertEquals(await clerk.count(), keys.length + 1);
    const page = await clerk.range();
    assertEquals((await clerk.range()).index, page.index);
    await clerk.put("other", "2");
    assertEquals((await clerk.range()).index, page.index + 1);
    assertEquals(
      await clerk.transaction({ compare: [{ key: "other", value: "2" }], then: [{ kind: "delete", key: "other" }] }),
      true,
    );
    const across = { then: keys.map((key) => ({ kind: "delete", key } as const)) };
    const error = await assertRejects(() => clerk.transaction(across), ClerkError);
    assertEquals(error.code, "crossShard");
    assertEquals(await clerk.deletePrefix("key 1"), 11);
    assertEquals(await clerk.count(), keys.length - 11);
  });
});

slow.test("shards: the error of a multi-step call reports the call's total timeout, not the time left for the last step", async () => {
  await inWorld({ groups: [1, 2] }, async (world, simulation) => {
    const controller = world.controller();
    await controller.join(world.groups(1, 2));
    await controller.settled();
    for (const name of world.groupNames) world.kill(name);
    const messageOf = async (call: Promise<unknown>): Promise<string> => {
      const startedMs = simulation.nowMs;
      const { code, message } = await assertRejects(() => call, ClerkError);
      assertEquals([code, Math.round((simulation.nowMs - startedMs) / 100)], ["timeout", 20]);
      return message;
    };
    const timeoutMs = 2_000;
    const late = 'Cannot get "key": no answer within 2000 ms; Cannot connect to ';
    assertStringIncludes(await messageOf(world.clerk().get("key", { timeoutMs })), late);
    assertStringIncludes(await messageOf(world.clerk(timeoutMs).get("key")), late);
    const settling = messageOf(controller.settled(0, { timeoutMs }));
    await simulation.sleep(1_000);
    for (const name of world.controllerNames) world.kill(name);
    const text = "Cannot find out which groups own the shards: no answer from the controller within 2000 ms; ";
    assertStringIncludes(await settling, text);
    const withReason = `${text}Cannot connect to `;
    assertStringIncludes(await messageOf(controller.join(world.groups(1), { timeoutMs })), withReason);
    assertStringIncludes(await messageOf(world.clerk().get("key", { timeoutMs })), withReason);
  });
});

slow.test("shards: a call with an invalid argument fails, and the next call works", async () => {
  await inWorld({ groups: [1] }, async (world) => {
    await world.controller().join(world.groups(1));
    const clerk = world.clerk();
    const wrong = JSON.parse("null");
    const calls = [
      () => clerk.put(wrong, "v"),
      () => clerk.put("k", wrong),
      () => clerk.putJson("k", undefined),
      () => clerk.get(wrong),
      () => clerk.transaction(wrong),
      () => clerk.transaction({ then: [{ kind: "put", key: wrong, value: "v" }] }),
      () => clerk.range({ limit: -1 }),
      () => clerk.count({ timeoutMs: NaN }),
      () => clerk.acquireLock(wrong, 1_000),
    ];
    for (const [turn, call] of calls.entries()) {
      assertEquals((await assertRejects(async () => await call(), ClerkError)).code, "invalid", `${call}`);
      await clerk.putJson("k", { turn });
      assertEquals(await clerk.getJson("k"), { turn });
    }
  });
});
