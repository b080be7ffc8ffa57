/** No call depends on the cleanup of expired keys. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../../kv/client/errors.ts";
import type { KeyCalls } from "../../../../../kv/client/key_calls.ts";
import { assertSteps, withApi } from "../../../../kv/http/client.ts";
import { inWorld } from "../../../../kv/shards/in_world.ts";
import type { Simulation } from "../../../../../raft/testing/mod.ts";
import { sleep } from "../../../../../raft/common/ports/clock.ts";
import { slow } from "../../../../support/slow.ts";

async function assertExpiredKeysAreMissing(clerk: KeyCalls): Promise<void> {
  await clerk.put("live", "", { ttlMs: 60_000 });
  const calls = [
    () => clerk.get("k"),
    () => clerk.get("k", { consistency: "stale" }),
    () => clerk.expire("k", 60_000),
    () => clerk.count(),
    async () => (await clerk.range({ reverse: true })).entries.length,
    () => clerk.deletePrefix("k"),
    () => clerk.increment("k"),
  ];
  const results = [];
  for (const call of calls) {
    // The leader's cleanup pauses after this key.
    await Promise.all([clerk.put("earlier", "", { ttlMs: 480 }), clerk.put("k", "5", { ttlMs: 500 })]);
    await sleep(clerk.clock, 501);
    results.push(await call());
  }
  assertEquals(results, ["", "", false, 1, 1, 0, 1]);
}

Deno.test("an expired key is missing before its cleanup", () =>
  withApi({}, (_, cluster) => assertExpiredKeysAreMissing(cluster.client())));

slow.test("shards: an expired key is missing before its cleanup", () =>
  inWorld({ groups: [1], servers: 1 }, async (world) => {
    await world.controller().join(world.groups(1));
    await assertExpiredKeysAreMissing(world.clerk());
  }));

/** Fills the disks of these nodes, lets a key expire, and reads in one batch. */
async function assertReadsGoOn(
  clerk: KeyCalls,
  simulation: Simulation,
  full: readonly string[],
  timeoutMs: number,
): Promise<void> {
  await clerk.put("live", "a longer value");
  await clerk.put("k", "v", { ttlMs: 5_000 });
  const expired = simulation.sleep(5_010);
  for (const { disk } of full.map((id) => simulation.process(id))) {
    disk.profile = { ...disk.profile, capacityBytes: disk.usedBytes };
  }
  await assertRejects(async () => {
    for (let n = 0; n < 100; n++) await clerk.put("padding", "x".repeat(500_000), { timeoutMs: 1_000 });
  }, ClerkError);
  await expired;
  const answers = await Promise.all([
    clerk.get("k", { timeoutMs }),
    clerk.range({ limit: 1, timeoutMs }).then(({ entries }) => entries.map(({ key }) => key)),
    clerk.get("live", { timeoutMs }),
    clerk.count({ to: "m", timeoutMs }),
    clerk.ttl("k", { timeoutMs }),
  ]);
  assertEquals(answers, ["", ["live"], "a longer value", 1, null]);
}

Deno.test("on full disks, an expired key is missing", () =>
  withApi({}, async (_, cluster, simulation) => {
    await assertReadsGoOn(cluster.client(), simulation, cluster.ids, 2_000);
  }));

slow.test("if only the followers' disks are full, an expired key is missing", () =>
  withApi({ size: 3 }, async (_, cluster, simulation) => {
    await cluster.until("a leader", () => Boolean(cluster.leader()));
    await assertReadsGoOn(cluster.client(), simulation, cluster.ids.filter((id) => id !== cluster.leader()), 12_000);
  }));

slow.test("shards: on full disks, an expired key is missing", () =>
  inWorld({ groups: [1], servers: 1 }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    await assertReadsGoOn(world.clerk(), simulation, world.namesOf(1), 2_000);
  }));

Deno.test("a key that expired during a downtime is missing for the first calls", () =>
  withApi({ size: 3 }, async (_, cluster, simulation) => {
    const clerk = cluster.client();
    for (const key of "ab") await clerk.put(key, "v", { ttlMs: 2_000 });
    for (const id of cluster.ids) cluster.kill(id);
    await simulation.sleep(20_000);
    const answers = Promise.all([clerk.get("a"), clerk.expire("b", 60_000)]);
    await cluster.startAll();
    assertEquals(await answers, ["", false]);
  }));

Deno.test("a key whose renewal is stalled is missing only for stale reads, and other reads go on", () =>
  withApi({}, async (_, cluster, simulation) => {
    const [writer, reader, other] = [cluster.client(), cluster.client(), cluster.client()];
    await writer.put("live", "here", { ttlMs: 60_000 });
    await writer.put("k", "v", { ttlMs: 500 });
    const { disk } = simulation.process("n1");
    const { profile } = disk;
    disk.profile = { ...profile, sync: { minMs: 8_000, maxMs: 8_000 } };
    const renewal = writer.expire("k", 60_000, { timeoutMs: 60_000 });
    await simulation.sleep(600);
    disk.profile = profile;
    const early = reader.get("k", { timeoutMs: 60_000 });
    assertEquals(await other.get("live", { timeoutMs: 100 }), "here");
    assertEquals(await other.count({ prefix: "live", timeoutMs: 100 }), 1);
    assertEquals(await other.get("k", { consistency: "stale", timeoutMs: 100 }), "");
    await simulation.sleep(6_000);
    assertEquals(await Promise.all([early, other.get("k", { timeoutMs: 60_000 }), renewal]), ["v", "v", true]);
  }));

Deno.test("http: a PUT with keepTtl keeps the TTL", () =>
  withApi({}, async (client, cluster) => {
    await assertSteps(client, [
      ["PUT /v1/kv/k?ttl=1h", "204", "a"],
      ["PUT /v1/kv/k?keepTtl=true", "204", "b"],
      ["PUT /v1/kv/k?keepTtl=true", "204", "c", { "if-match": '"2"' }],
      ["PUT /v1/kv/k?keepTtl=true", "412 versionMismatch", "d", { "if-match": '"2"' }],
      ["PUT /v1/kv/k?keepTtl=true&ttl=1s", "400 invalid", "e"],
    ]);
    assert(await cluster.client().ttl("k") !== null);
  }));
