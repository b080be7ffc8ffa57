import { assert, assertEquals } from "@std/assert";
import type { Clerk } from "../../../kv/client/clerk.ts";
import { assertCode } from "../assert_code.ts";
import { type Action, FakeCluster } from "../fake_cluster.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { slow } from "../../support/slow.ts";

async function withClerk(body: (cluster: FakeCluster, clerk: Clerk) => Promise<void>): Promise<void> {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  await body(cluster, clerk);
}

/** Makes a call whose first three attempts are executed but do not return a result. Returns the call's final result. */
async function withLostReplies<T>(cluster: FakeCluster, call: () => Promise<T>): Promise<T> {
  const actions: Action[] = [
    { kind: "serveAndHangUp" },
    { kind: "serveAndRefuse", reply: { kind: "unknown", message: "" } },
    { kind: "serveAndHangUp" },
  ];
  cluster.script = () => actions.shift() ?? { kind: "serve" };
  const promise = call();
  promise.catch(() => {});
  await cluster.clock.advance(10_000);
  assertEquals(actions, []);
  return await promise;
}

slow.test("Clerk: delete, deletePrefix, rename and increment execute exactly once even if replies are lost", async () => {
  await withClerk(async (cluster, clerk) => {
    await clerk.put("k", "v");
    assertEquals(await withLostReplies(cluster, () => clerk.delete("k")), true);
    assertEquals(await withLostReplies(cluster, () => clerk.delete("k")), false);
    assertEquals(await withLostReplies(cluster, () => clerk.increment("n")), 1);
    assertEquals(await withLostReplies(cluster, () => clerk.increment("n", -5)), -4);
    for (let n = 0; n < 2500; n++) void clerk.put(`p${n}`, "v");
    await clerk.put("q", "v");
    assertEquals(await withLostReplies(cluster, () => clerk.deletePrefix("p")), 2500);
    assertEquals((await clerk.keys()).entries, [{ key: "n", version: 3 }, { key: "q", version: 2 }]);
    assertEquals(await withLostReplies(cluster, () => clerk.rename("q", "n")), true);
    assertEquals(await withLostReplies(cluster, () => clerk.rename("q", "n")), false);
    assertEquals([await clerk.getWithVersion("n"), await clerk.count()], [{ value: "v", version: 4 }, 1]);
  });
});

Deno.test("Clerk: transactions and compareAndSet execute exactly once even if replies are lost", async () => {
  await withClerk(async (cluster, clerk) => {
    assertEquals(await withLostReplies(cluster, () => clerk.compareAndSet("k", null, "a")), true);
    assertEquals(await clerk.compareAndSet("k", null, "b"), false);
    assertEquals(await clerk.compareAndSet("k", "x", "b"), false);
    assertEquals(await clerk.compareAndSet("k", "a", new Uint8Array([1])), true);
    assertEquals(await clerk.compareAndSet("k", new Uint8Array([1]), "c"), true);
    assertEquals(await clerk.getWithVersion("k"), { value: "c", version: 3 });
    const spend = {
      compare: [{ key: "k", version: 3 }, { key: "k", value: "c" }, { key: "none", absent: true }],
      then: [{ kind: "delete", key: "k" }, { kind: "increment", key: "n", by: 2 }],
      else: [{ kind: "append", key: "log", value: "again;" }],
    } as const;
    assertEquals(await withLostReplies(cluster, () => clerk.transaction(spend)), true);
    assertEquals(await withLostReplies(cluster, () => clerk.transaction(spend)), false);
    assertEquals(await clerk.transaction({}), true);
    assertEquals([await clerk.get("n"), await clerk.get("log"), await clerk.count()], ["2", "again;", 2]);
  });
});

Deno.test("Clerk: range, keys, scan and count respect prefixes, bounds, limits and reverse order", async () => {
  await withClerk(async (_cluster, clerk) => {
    for (const key of ["a", "b1", "b2", "b3", "c"]) await clerk.put(key, `${key}!`);
    await clerk.put("bytes", new Uint8Array([1]));
    const { entries, cursor, index } = await clerk.range({ prefix: "b", limit: 2 });
    assertEquals(entries, [{ key: "b1", value: "b1!", version: 1 }, { key: "b2", value: "b2!", version: 1 }]);
    assertEquals([cursor, index], ["b2", 7]);
    const rest = await clerk.range({ prefix: "b", limit: 2, cursor });
    assertEquals(rest.entries.map(({ value }) => value), ["b3!", new Uint8Array([1])]);
    assertEquals(rest.cursor, null);
    assertEquals((await clerk.keys({ from: "b2", to: "c", reverse: true })).entries.map(({ key }) => key), [
      "bytes",
      "b3",
      "b2",
    ]);
    assertEquals([await clerk.count(), await clerk.count({ prefix: "b" }), await clerk.count({ to: "b2" })], [6, 4, 2]);
    const scanned: string[] = [];
    for await (const { key } of clerk.scan({ pageSize: 2, reverse: true })) scanned.push(key);
    assertEquals(scanned, ["c", "bytes", "b3", "b2", "b1", "a"]);
  });
});

Deno.test('Clerk: reads with consistency "lease" go to the leader, and are not batched with linearizable reads', async () => {
  await using cluster = await FakeCluster.start(2);
  await using clerk = cluster.clerk();
  const [first, second = null] = cluster.addresses;
  const reply = { kind: "notLeader", leader: second, address: second } as const;
  cluster.script = ({ address }) => address === first ? { kind: "refuse", reply } : { kind: "serve" };
  assertEquals(await clerk.get("k", { consistency: "lease" }), "");
  cluster.seen.length = 0;
  const consistencies = ["lease", "lease", "lease", "linearizable", "linearizable"] as const;
  await Promise.all(consistencies.map((consistency) => clerk.get("k", { consistency })));
  const seen = cluster.seen.map(({ address, request }) => [
    address,
    "consistency" in request ? request.consistency : "",
    request.kind === "read" ? request.queries.length : 0,
  ]);
  assertEquals(seen, [[second, "lease", 3], [second, "linearizable", 2]]);
});

Deno.test("Clerk: range reads are retried until they are answered, and a stale count needs no leader", async () => {
  await withClerk(async (cluster, clerk) => {
    await clerk.put("k", "v");
    const actions: Action[] = [
      { kind: "hangUp" },
      { kind: "refuse", reply: { kind: "notLeader", leader: null, address: null } },
      { kind: "replyRaw", body: [0, 1, [null, ["k", 0, "v"]]] },
      { kind: "replyRaw", body: [0, "v", 1] },
    ];
    cluster.script = () => actions.shift() ?? { kind: "serve" };
    const page = clerk.range();
    await cluster.clock.advance(5000);
    assertEquals((await page).entries, [{ key: "k", value: "v", version: 1 }]);
    cluster.script = ({ request }) =>
      request.kind === "read" && request.consistency === "stale" ? { kind: "serve" } : { kind: "ignore" };
    assertEquals(await clerk.count({ consistency: "stale" }), 1);
    const late = clerk.count({ timeoutMs: 300 });
    late.catch(() => {});
    await cluster.clock.advance(400);
    await assertCode(late, "timeout");
  });
});

Deno.test("Clerk: failed writes reject with error codes, and invalid calls fail immediately", async () => {
  await withClerk(async (cluster, clerk) => {
    await clerk.put("text", "t");
    await assertCode(clerk.increment("text"), "notANumber", "whole number");
    await assertCode(clerk.increment("n", 2 ** 48).then(() => clerk.increment("n")), "outOfRange");
    const write = { kind: "append", key: "text", value: new Uint8Array([1]) } as const;
    const failing = { then: [{ kind: "put", key: "a", value: "1" }, write] } as const;
    await assertCode(clerk.transaction(failing), "wrongType", "operation 1");
    assertEquals(await clerk.get("a"), "");
    const sent = cluster.seen.length;
    const put = { kind: "put", key: "k", value: "v" } as const;
    const refused = [
      () => clerk.delete(""),
      () => clerk.deletePrefix("\ud800"),
      () => clerk.increment("k", 0.5),
      () => clerk.increment("k", 2 ** 49),
      () => clerk.transaction({ then: Array.from({ length: 10_001 }, () => put) }),
      () => clerk.transaction({ compare: [{ key: "", absent: true }] }),
      () => clerk.transaction({ compare: [{ key: "k", version: -1 }] }),
      () => clerk.transaction({ else: [{ ...put, value: "x".repeat(2 ** 20 + 1) }] }),
      () => clerk.range({ limit: 0 }),
      () => clerk.range({ limit: 10_001 }),
      () => clerk.keys({ prefix: "p".repeat(4097) }),
      () => clerk.count({ to: "\udfff" }),
    ];
    for (const call of refused) await assertCode(call(), "invalid");
    assertEquals(cluster.seen.length, sent);
    // Each write is within its size limit, but together they exceed the maximum frame size.
    const large = { ...put, value: "x".repeat(2 ** 20) };
    await assertCode(clerk.transaction({ then: [large, { ...large, key: "l" }] }), "invalid");
    assertEquals(await clerk.get("text"), "t", "the connection is still usable");
    await using other = cluster.clerk({ sessions: false });
    await assertCode(other.delete("k"), "invalid", "without sessions");
    assert((await other.range()).entries.length === 2);
  });
});

slow.test("Clerk: transfers under random faults preserve the total, and no page shows a partial transfer", async () => {
  for (let seed = 1; seed <= 15; seed++) {
    const random = seededRandom(seed);
    await using cluster = await FakeCluster.start(3);
    await using clerk = cluster.clerk({ random: { next: random } });
    const faults: Action[] = [
      { kind: "serveAndHangUp" },
      { kind: "serveSilently" },
      { kind: "serveAndRefuse", reply: { kind: "unknown", message: "" } },
      { kind: "refuse", reply: { kind: "notLeader", leader: null, address: null } },
      { kind: "hangUp" },
      { kind: "serveAfter", delayMs: 40 },
    ];
    const accounts = ["a", "b", "c", "d"];
    await clerk.transaction({ then: accounts.map((key) => ({ kind: "put", key, value: "10" })) });
    cluster.script = () => random() < 0.7 ? { kind: "serve" } : faults[Math.floor(random() * 6)] ?? { kind: "serve" };
    let [moved, sums] = [0, 0];
    const pick = (): string => accounts[Math.floor(random() * 4)] ?? "a";
    const clients = Array.from({ length: 5 }, async () => {
      for (let round = 0; round < 8; round++) {
        const { entries } = await clerk.range({ from: "a", to: "e" });
        assertEquals(
          entries.reduce((sum, { value }) => sum + Number(value), 0),
          40,
          `seed ${seed}: a partial transfer is visible`,
        );
        sums++;
        const [from, to] = [pick(), pick()];
        const version = entries.find(({ key }) => key === from)?.version ?? 0;
        const isDone = await clerk.transaction({
          compare: [{ key: from, version }],
          then: [
            { kind: "increment", key: from, by: -1 },
            { kind: "increment", key: to, by: 1 },
            { kind: "increment", key: "moved", by: 1 },
          ],
        });
        if (isDone) moved++;
      }
    });
    const all = Promise.all(clients);
    let isFinished = false;
    all.then(() => isFinished = true, () => isFinished = true);
    for (let step = 0; step < 20_000 && !isFinished; step++) await cluster.clock.advance(50);
    await all;
    cluster.script = () => ({ kind: "serve" });
    const counted = clerk.get("moved");
    await cluster.clock.advance(5000);
    assertEquals([await counted, sums], [String(moved), 40], `seed ${seed}: some transfer ran twice, or not at all`);
    assert(moved > 5, `seed ${seed}: too few transfers succeeded`);
  }
});
