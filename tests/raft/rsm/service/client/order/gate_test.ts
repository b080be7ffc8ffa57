/** The order of a Clerk's calls on a key, against servers that refuse, delay and lose requests. */
import { assert, assertEquals } from "@std/assert";
import type { Clerk } from "../../../../../../kv/client/clerk.ts";
import { coreOf } from "../../../../../../kv/client/core.ts";
import type { ClerkError } from "../../../../../../kv/client/errors.ts";
import { Callers } from "../../../../../../kv/http/callers.ts";
import { type Action, FakeCluster, operationsIn, type Seen } from "../../../../../kv/fake_cluster.ts";

const serve: Action = { kind: "serve" };
const ignore: Action = { kind: "ignore" };
const refuse = (kind: "overloaded" | "diskFull" | "badRequest"): Action => ({
  kind: "refuse",
  reply: { kind, message: "scripted" },
});

/** Returns a call's result, or its error's code. */
const outcomeOf = (call: Promise<unknown>): Promise<unknown> => call.catch(({ code }: ClerkError) => code);
const outcomesOf = (...calls: Promise<unknown>[]): Promise<unknown[]> => Promise.all(calls.map(outcomeOf));

const isWrite = (seen: Seen): boolean => operationsIn(seen).length > 0;

/** Reacts to the next requests that match with these actions, and serves all others. */
function script(cluster: FakeCluster, matches: (seen: Seen) => boolean, ...actions: Action[]): void {
  cluster.script = (seen) => (matches(seen) ? actions.shift() : undefined) ?? serve;
}

/** The key "k" starts as "0". */
function test(name: string, run: (cluster: FakeCluster, clerk: Clerk) => Promise<void>): void {
  Deno.test(`order: ${name}`, async () => {
    await using cluster = await FakeCluster.start(1);
    await using clerk = cluster.clerk({ attemptTimeoutMs: 60_000 });
    await clerk.put("k", "0");
    cluster.seen.length = 0;
    await run(cluster, clerk);
    assert(coreOf(clerk).order.isIdle, "a place was left behind");
  });
}

test("a refused write is not overtaken, and delays no other key", async (cluster, clerk) => {
  script(cluster, isWrite, { ...refuse("overloaded"), delayMs: 100 } as Action);
  const first = clerk.append("k", "1");
  await cluster.clock.advance(1);
  const later = outcomesOf(first, clerk.append("k", "2"), clerk.get("k"), clerk.count({ prefix: "k" }));
  await clerk.put("other", "x");
  assertEquals([await clerk.get("other"), await clerk.count({ prefix: "o" }), cluster.value("k")], ["x", 1, "0"]);
  assertEquals(await cluster.after(1_000, later), [undefined, undefined, "012", 1]);
});

test("a refused read sees no later write", async (cluster, clerk) => {
  script(cluster, (seen) => !isWrite(seen), refuse("overloaded"));
  assertEquals(await cluster.after(1_000, outcomesOf(clerk.get("k"), clerk.put("k", "1"))), ["0", undefined]);
});

test("calls that only compare a key do not wait for each other", async (cluster, clerk) => {
  const guarded = (key: string) =>
    clerk.transaction({ compare: [{ key: "k", value: "0" }], then: [{ kind: "put", key, value: "" }] });
  script(cluster, isWrite, { kind: "serveAfter", delayMs: 100 });
  const first = guarded("a");
  await cluster.clock.advance(1);
  assertEquals([await guarded("b"), await clerk.get("k")], [true, "0"]);
  assertEquals(await cluster.after(100, outcomesOf(first, clerk.put("k", "1"))), [true, undefined]);
});

test("a page with a limit waits only for the keys that it reaches", async (cluster, clerk) => {
  await clerk.put("m", "0");
  script(cluster, isWrite, { kind: "serveAfter", delayMs: 100 });
  const put = clerk.put("z", "1");
  const keysOf = async (limit: number) => (await clerk.keys({ limit })).entries.map(({ key }) => key);
  assertEquals(await keysOf(1), ["k"]);
  assertEquals(await cluster.after(200, outcomesOf(put, keysOf(3))), [undefined, ["k", "m", "z"]]);
});

test("the parts of a split batch go one at a time on each key", async (cluster, clerk) => {
  script(cluster, isWrite, refuse("badRequest"), refuse("overloaded"));
  const calls = outcomesOf(clerk.put("k", "1"), clerk.get("k"), clerk.put("k", "2"), clerk.put("other", "3"));
  await cluster.clock.advance(1);
  assertEquals([cluster.value("k"), cluster.value("other")], ["0", "3"]);
  assertEquals(await cluster.after(1_000, calls), [undefined, "1", undefined, undefined]);
  assertEquals(cluster.value("k"), "2");
});

test("a write with an unknown outcome holds nothing back", async (cluster, clerk) => {
  script(cluster, isWrite, ignore);
  const calls = outcomesOf(clerk.put("k", "1", { timeoutMs: 100 }), clerk.get("k"), clerk.put("k", "2"));
  assertEquals(await cluster.after(200, calls), ["unknown", "0", undefined]);
});

test("a held call ends at its timeout or signal, and those behind it keep waiting", async (cluster, clerk) => {
  script(cluster, isWrite, { kind: "serveAfter", delayMs: 500 });
  const first = clerk.append("k", "1");
  await cluster.clock.advance(1);
  const abort = new AbortController();
  const { signal } = abort;
  const ending = outcomesOf(clerk.append("k", "2", { timeoutMs: 100 }), clerk.append("k", "3", { signal }));
  const rest = outcomesOf(first, clerk.append("k", "4"), clerk.put("k", 5 as never), clerk.get("k"));
  abort.abort();
  assertEquals(await cluster.after(200, ending), ["timeout", "aborted"]);
  assertEquals(await cluster.after(500, rest), [undefined, undefined, "invalid", "014"]);
});

test("a held call has copied its arguments", async (cluster, clerk) => {
  const bytes = new Uint8Array([1]);
  const calls = outcomesOf(clerk.get("k"), clerk.put("k", bytes), clerk.getBytes("k"));
  bytes[0] = 2;
  assertEquals(await cluster.after(1, calls), ["0", undefined, new Uint8Array([1])]);
});

test("a close sends the held writes, in order", async (cluster, clerk) => {
  cluster.script = () => ({ kind: "serveSilently" });
  const first = clerk.append("k", "1");
  await cluster.clock.advance(1);
  const calls = outcomesOf(first, clerk.append("k", "2"), clerk.get("k"), clerk.append("k", "3"));
  await cluster.clock.advance(1);
  await cluster.after(1_000, clerk.close());
  assertEquals([await calls, cluster.value("k")], [["unknown", "unknown", "closed", "unknown"], "0123"]);
});

test("a graceful close waits for held calls", async (cluster, clerk) => {
  cluster.script = () => ({ kind: "serveAfter", delayMs: 100 });
  const calls = outcomesOf(clerk.append("k", "1"), clerk.get("k"), clerk.append("k", "2"));
  await cluster.after(5_000, clerk.close({ graceMs: 2_000 }));
  assertEquals(await calls, [undefined, "01", undefined]);
});

test(
  "a held call is sent while it has time for a round trip, and otherwise fails unexecuted",
  async (cluster, clerk) => {
    cluster.script = () => ({ kind: "serveAfter", delayMs: 100 });
    const options = { timeoutMs: 950 };
    const read = () => clerk.getMany(["k"], options);
    const pairs = Array.from({ length: 10 }, () => [clerk.increment("k", 1, options), read()]);
    const increments = (await cluster.after(2_000, outcomesOf(...pairs.flat()))).filter((_, at) => at % 2 === 0);
    assertEquals([increments, cluster.value("k")], [[1, 2, 3, 4, 5, ...Array(5).fill("overloaded")], "5"]);
  },
);

test("deletePrefix and the writes after a transaction wait for its range", async (cluster, clerk) => {
  script(cluster, (seen) => !isWrite(seen), refuse("overloaded"));
  assertEquals(await cluster.after(1_000, outcomesOf(clerk.count(), clerk.deletePrefix("k"))), [1, 1]);
  script(cluster, isWrite, { ...refuse("overloaded"), delayMs: 100 } as Action);
  const txn = clerk.txn({ then: [{ kind: "range", prefix: "k" }] });
  await cluster.clock.advance(1);
  const found = txn.then(({ results: [range] }) => range?.kind === "range" && range.entries.length);
  assertEquals(await cluster.after(1_000, outcomesOf(found, clerk.put("k", "1"))), [0, undefined]);
});

test("a key stays readable while the disk is full", async (cluster, clerk) => {
  cluster.script = (seen) => isWrite(seen) ? refuse("diskFull") : serve;
  const first = clerk.put("k", "1");
  await cluster.clock.advance(1);
  const calls = outcomesOf(first, clerk.put("k", "2"), clerk.get("k"), clerk.put("k", "3"), clerk.count());
  assertEquals(await cluster.after(2_000, calls), ["diskFull", "diskFull", "0", "diskFull", 1]);
});

test("a renewal does not wait for a write under its lock", async (cluster, clerk) => {
  const held = await clerk.acquireLock("lock", 10_000);
  assert(held.kind === "acquired");
  const { token } = held;
  script(cluster, isWrite, { kind: "serveAfter", delayMs: 100 });
  const fenced = clerk.transaction({ compare: [{ lock: "lock", token }], then: [{ kind: "delete", key: "k" }] });
  await cluster.clock.advance(1);
  assert(await clerk.renewLock("lock", token));
  assertEquals(await cluster.after(200, outcomesOf(fenced, clerk.releaseLock("lock", token))), [true, true]);
});

test("the gets between puts need no request", async (cluster, clerk) => {
  const get = () => clerk.getWithVersion("k");
  const [, one, same, , two] = await outcomesOf(clerk.put("k", "1"), get(), get(), clerk.put("k", "2"), get());
  assertEquals([one, same, two], [{ value: "1", version: 2 }, { value: "1", version: 2 }, { value: "2", version: 3 }]);
  assert(one !== same);
  assertEquals(cluster.seen.length, 1);
});

test("a get does not take its value from a put that was sent before the get began", async (cluster, clerk) => {
  await using other = cluster.clerk();
  script(cluster, isWrite, { kind: "serveAndRefuse", reply: { kind: "overloaded", message: "" } });
  const put = clerk.put("k", "1");
  await cluster.clock.advance(1);
  await other.put("k", "2");
  assertEquals(await cluster.after(1_000, outcomesOf(put, clerk.get("k"))), [undefined, "2"]);
});

test("a get between puts is answered although the first put is aborted", async (cluster, clerk) => {
  const abort = new AbortController();
  const calls = outcomesOf(clerk.put("k", "1", { signal: abort.signal }), clerk.get("k"), clerk.put("k", "2"));
  abort.abort();
  assertEquals(await cluster.after(1, calls), ["aborted", "0", undefined]);
});

test("a get between puts is answered although the store is full", async (cluster, clerk) => {
  cluster.machine.apply({ kind: "plain", commands: [{ kind: "setQuota", bytes: 2 ** 20 }] }, { clusterTimeMs: 0 });
  await clerk.put("padding", "x".repeat(2 ** 20 - 10_000));
  const large = "x".repeat(20_000);
  const get = () => clerk.get("k");
  const calls = outcomesOf(clerk.put("k", large), get(), clerk.put("k", large), get(), clerk.put("k", "1"), get());
  assertEquals(await cluster.after(1, calls), ["storeFull", "0", "storeFull", "0", undefined, "1"]);
});

/** Appends the digits to "k", and reads it after each. From the second on, the gets have read commands. */
const appendAndGet = (clerk: Clerk, digits = "123"): Promise<unknown[]> =>
  outcomesOf(...[...digits].flatMap((digit) => [clerk.append("k", digit), clerk.get("k")]));
const proxiesIn = (seen: Seen): number => operationsIn(seen).filter((item) => item?.kind === "txn").length;
const hasProxy = (seen: Seen): boolean => proxiesIn(seen) > 0;
const appended = [undefined, "01", undefined, "012", undefined, "0123"];

test("the gets between appends travel in their batch", async (cluster, clerk) => {
  assertEquals(await appendAndGet(clerk), appended);
  assertEquals(cluster.seen.map(proxiesIn), [0, 0, 2]);
});

test("gets share a read command, but not its bytes", async (cluster, clerk) => {
  const put = (byte: number) => clerk.put("k", Uint8Array.of(byte));
  const get = () => clerk.getBytes("k");
  const [, , , first, second] = await Promise.all([put(1), get(), put(2), get(), get(), put(3)]);
  first.fill(0);
  assertEquals([second, cluster.seen.map(proxiesIn)], [Uint8Array.of(2), [0, 0, 1]]);
});

test("a large value is not read through the session", async (cluster, clerk) => {
  await clerk.put("k", "x".repeat(20_000));
  const results = await appendAndGet(clerk);
  assertEquals([(results.at(-1) as string).slice(-4), cluster.seen.some(hasProxy)], ["x123", false]);
});

test("a read command keeps its place in a split batch", async (cluster, clerk) => {
  script(cluster, hasProxy, refuse("badRequest"), refuse("overloaded"));
  assertEquals(await cluster.after(1_000, appendAndGet(clerk)), appended);
});

test(
  "a shared read command keeps its place in a split batch after its first get is aborted",
  async (cluster, clerk) => {
    const controller = new AbortController();
    script(cluster, hasProxy, { ...refuse("badRequest"), delayMs: 100 } as Action);
    const split = cluster.script;
    const isLoneAppend = (seen: Seen) => operationsIn(seen).length === 1 && !hasProxy(seen);
    cluster.script = (seen) => isLoneAppend(seen) ? { kind: "serveAfter", delayMs: 10 } : split(seen);
    const first = appendAndGet(clerk, "1");
    const later = outcomesOf(clerk.append("k", "2"), clerk.get("k", { signal: controller.signal }), clerk.get("k"));
    await cluster.after(50, first);
    controller.abort();
    assertEquals(await cluster.after(1_000, later), [undefined, "aborted", "012"]);
  },
);

test("without sessions, a get sees no later write although a batch runs twice", async (cluster) => {
  await using clerk = cluster.clerk({ sessions: false });
  script(cluster, isWrite, serve, { kind: "serveAndHangUp" });
  const put = (value: string) => clerk.put("k", value, { idempotencyKey: value });
  const calls = outcomesOf(put("1"), clerk.get("k"), put("2"), clerk.get("k"), put("3"));
  assertEquals(await cluster.after(1_000, calls), [undefined, "1", undefined, "2", undefined]);
});

test("a get whose read command is refused fails rather than see a later write", async (cluster, clerk) => {
  script(cluster, hasProxy, refuse("badRequest"), refuse("badRequest"), refuse("badRequest"));
  assertEquals(await cluster.after(1_000, appendAndGet(clerk)), appended.with(3, "timeout"));
});

test("a get with a read command is answered although the disk is full", async (cluster, clerk) => {
  cluster.script = (seen) => isWrite(seen) && cluster.value("k") === "01" ? refuse("diskFull") : serve;
  const results = await cluster.after(2_000, appendAndGet(clerk));
  assertEquals(results, [undefined, "01", "diskFull", "01", "diskFull", "01"]);
});

test("a get fails rather than see a later put", async (cluster, clerk) => {
  script(cluster, isWrite, refuse("badRequest"), refuse("badRequest"));
  const calls = outcomesOf(clerk.put("k", "1"), clerk.get("k"), clerk.put("k", "2"));
  assertEquals(await cluster.after(1, calls), ["invalid", "timeout", undefined]);
});

test("with an access token, a get is sent until the token has shown that it may read", async (cluster) => {
  await cluster.startServer("127.0.0.1:7000");
  await using clerk = cluster.clerk({ token: "name.secret" }, ["127.0.0.1:7000"]);
  for (const expected of [1, 0]) {
    cluster.seen.length = 0;
    assertEquals(await outcomesOf(clerk.put("k", "1"), clerk.get("k")), [undefined, "1"]);
    assertEquals(cluster.seen.filter(({ request }) => request.kind !== "execute").length, expected);
  }
});

test("the requests of the HTTP API do not wait for each other", async (cluster, clerk) => {
  new Callers(() => clerk, 1).get("");
  script(cluster, isWrite, { kind: "serveAfter", delayMs: 100 });
  const put = clerk.put("k", "1");
  assertEquals(await clerk.get("k"), "0");
  await cluster.after(200, put);
});

for (const [pauseMs, executed] of [[0, 4], [4_000, 5]] as const) {
  test(`${pauseMs} ms after a timeout, ${executed} of a busy key's writes have time enough`, async (cluster, clerk) => {
    const options = { timeoutMs: 950 };
    cluster.script = () => ({ kind: "serveAfter", delayMs: 960 });
    assertEquals(await cluster.after(1_000, outcomesOf(clerk.put("other", "", options))), ["unknown"]);
    cluster.script = () => ({ kind: "serveAfter", delayMs: 100 });
    await cluster.clock.advance(pauseMs);
    const pair = () => [clerk.increment("k", 1, options), clerk.getMany(["k"], options)];
    await cluster.after(2_000, outcomesOf(...Array.from({ length: 10 }, pair).flat()));
    assertEquals(cluster.value("k"), `${executed}`);
  });
}
