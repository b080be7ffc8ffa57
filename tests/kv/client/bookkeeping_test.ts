/** No call depends on the cleanup of expired keys, or on the idempotency records of other calls. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../kv/client/errors.ts";
import type { KeyCalls } from "../../../kv/client/key_calls.ts";
import { withApi } from "../http/client.ts";
import { inWorld } from "../shards/in_world.ts";
import { sleep } from "../../../raft/ports/clock.ts";

async function assertExpiredKeysAreMissing(clerk: KeyCalls): Promise<void> {
  await clerk.put("live", "", { ttlMs: 60_000 });
  const calls = [
    () => clerk.get("k"),
    () => clerk.expire("k", 60_000),
    () => clerk.count(),
    async () => (await clerk.range({ reverse: true })).entries.length,
    () => clerk.increment("k"),
  ];
  const results = [];
  for (const call of calls) {
    // The leader's cleanup pauses after this key.
    await Promise.all([clerk.put("earlier", "", { ttlMs: 480 }), clerk.put("k", "5", { ttlMs: 500 })]);
    await sleep(clerk.clock, 501);
    results.push(await call());
  }
  assertEquals(results, ["", false, 1, 1, 1]);
}

Deno.test("an expired key is missing before its cleanup", () =>
  withApi({}, (_, cluster) => assertExpiredKeysAreMissing(cluster.client())));

Deno.test("shards: an expired key is missing before its cleanup", () =>
  inWorld({ groups: [1], servers: 1 }, async (world) => {
    await world.controller().join(world.groups(1));
    await assertExpiredKeysAreMissing(world.clerk());
  }));

Deno.test("idempotency records survive a rolling upgrade, and then leave space for other writes", () =>
  withApi({ size: 3, versions: { n1: 8, n2: 8, n3: 8 } }, async (_, cluster) => {
    await using clerk = cluster.client();
    const ids = ["n1", "n2", "n3"];
    for (const id of ids) {
      await clerk.increment("n", 1, { idempotencyKey: id });
      await cluster.stop(id);
      await cluster.start(id, { upgradeAfterMs: 0, quotaBytes: 2 ** 20 });
    }
    await cluster.until("the upgrade", () => cluster.server("n1").status().quotaBytes === 2 ** 20);
    assert(cluster.server("n1").service.node.clusterVersion >= 9);
    const fill = async (): Promise<void> => {
      for (let n = 0; n < 100; n++) await clerk.update("k", () => "x".repeat(30_000), { idempotencyKey: `${n}` });
    };
    assertEquals((await assertRejects(fill, ClerkError, "idempotency records")).code, "storeFull");
    await clerk.put("other", "x".repeat(100_000));
    assertEquals(await Promise.all(ids.map((id) => clerk.increment("n", 1, { idempotencyKey: id }))), [1, 2, 3]);
  }));
