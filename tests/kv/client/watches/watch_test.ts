import { assert, assertEquals, assertRejects, assertThrows } from "@std/assert";
import { ClerkError, CompactedError } from "../../../../kv/client/errors.ts";
import type { Watch, WatchEvent } from "../../../../kv/client/watches/watch.ts";
import { maxPageBytes } from "../../../../kv/limits.ts";
import { type Action, FakeCluster } from "../../fake_cluster.ts";
import { seededRandom } from "../../../support/seeded_random.ts";
import { slow } from "../../../support/slow.ts";

/** Returns the next events as short strings. */
async function take(watch: Watch, count: number): Promise<string[]> {
  const lines: string[] = [];
  while (lines.length < count) {
    const { done, value } = await watch.next();
    if (done) return [...lines, "over"];
    lines.push(textOf(value));
  }
  return lines;
}

function textOf(event: WatchEvent): string {
  switch (event.kind) {
    case "put":
      return `${event.key}=${event.value}${event.isLast ? "." : ""}`;
    case "delete":
      return `-${event.key}${event.isLast ? "." : ""}`;
    case "snapshot":
      return `[${event.entries.map(({ key, value }) => `${key}=${value}`)}]`;
  }
}

async function codeOf(promise: Promise<unknown>): Promise<string> {
  return (await assertRejects(() => promise, ClerkError)).code;
}

Deno.test("Clerk: a watch of a key or prefix yields changes in order, starting now or at a given index", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  await clerk.put("a/1", "early");
  await using one = clerk.watch({ key: "a/1" });
  await using prefix = clerk.watch({ prefix: "a/" });
  await using all = clerk.watch({ prefix: "" }, { fromIndex: 1 });
  assertEquals(await Promise.all([one.started, prefix.started, all.started]), [3, 3, 1]);
  await clerk.put("b", "other");
  await clerk.transaction({
    then: [
      { kind: "put", key: "a/2", value: "x" },
      { kind: "append", key: "a/1", value: "!" },
      { kind: "put", key: "c", value: "" },
    ],
  });
  await clerk.delete("a/2");
  assertEquals(await take(one, 1), ["a/1=early!."]);
  assertEquals(await take(prefix, 3), ["a/2=x", "a/1=early!.", "-a/2."]);
  assertEquals(await take(all, 6), ["a/1=early.", "b=other.", "a/2=x", "a/1=early!", "c=.", "-a/2."]);
  const waiting = take(one, 1);
  await cluster.clock.advance(60_000);
  await clerk.put("a/1", "late");
  assertEquals(await waiting, ["a/1=late."]);
});

Deno.test("Clerk: a watch stops on `break`, on abort or when the Clerk is closed, and leaves no timer", async () => {
  await using cluster = await FakeCluster.start(1);
  const clerk = cluster.clerk();
  const left = clerk.watch({ prefix: "" });
  const pending = left.next();
  await left.started;
  await left.return();
  assertEquals([(await pending).done, (await left.next()).done], [true, true]);

  const aborter = new AbortController();
  const aborted = clerk.watch({ prefix: "" }, { signal: aborter.signal });
  await aborted.started;
  const next = aborted.next();
  await cluster.clock.advance(100);
  aborter.abort();
  assertEquals(await codeOf(next), "aborted");
  assertEquals((await aborted.next()).done, true);
  assertEquals(await codeOf(clerk.watch({ prefix: "" }, { signal: aborter.signal }).next()), "aborted");

  const closed = clerk.watch({ prefix: "" });
  await closed.started;
  const last = closed.next();
  await cluster.clock.advance(100);
  await clerk.close();
  assertEquals(await codeOf(last), "closed");
  assertEquals(await codeOf(clerk.watch({ prefix: "" }).started), "closed");
  await cluster.clock.advance(60_000);
  assertEquals(cluster.clock.pendingTimers, 0);
});

Deno.test("Clerk: invalid watches fail immediately", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  for (const key of ["", "k".repeat(5000), "\ud800"]) {
    assertEquals(assertThrows(() => clerk.watch({ key }), ClerkError).code, "invalid");
  }
  for (const fromIndex of [0, -1, 1.5, NaN]) {
    assertThrows(() => clerk.watch({ prefix: "" }, { fromIndex }), ClerkError, "fromIndex");
  }
  assertEquals(cluster.network.dialled, []);
});

/** Starts a cluster whose nodes keep only four changes. */
async function clusterWithShortHistory(servers = 1): Promise<FakeCluster> {
  const cluster = await FakeCluster.start(servers);
  cluster.machine = cluster.newMachine({ maxEvents: 4, maxArchiveBytes: 0 });
  return cluster;
}

Deno.test("Clerk: a watch that falls too far behind fails, or continues with a snapshot", async () => {
  await using cluster = await clusterWithShortHistory();
  await using clerk = cluster.clerk();
  await using strict = clerk.watch({ prefix: "k" });
  await using lenient = clerk.watch({ prefix: "k" }, { snapshot: "ifCompacted" });
  await using early = clerk.watch({ key: "k1" }, { fromIndex: 1, snapshot: "ifCompacted" });
  await Promise.all([strict.started, lenient.started]);
  for (let n = 0; n < 8; n++) await clerk.put(`k${n % 3}`, String(n));
  const error = await assertRejects(() => strict.next(), CompactedError, "watch from 6 or later");
  assertEquals([error.code, error.firstIndex, (await strict.next()).done], ["compacted", 6, true]);
  assertEquals(await take(lenient, 1), ["[k0=6,k1=7,k2=5]"]);
  assertEquals(await take(early, 1), ["[k1=7]"]);
  await clerk.put("k1", "8");
  assertEquals(await take(lenient, 1), ["k1=8."]);
  assertEquals(await take(early, 1), ["k1=8."]);
  await using first = clerk.watch({ prefix: "k" }, { snapshot: "first" });
  await first.started;
  await clerk.delete("k0");
  assertEquals(await take(first, 2), ["[k0=6,k1=8,k2=5]", "-k0."]);
});

Deno.test('Clerk: a watch fails with "compacted" or "tooManyWatches" only after trying all servers', async () => {
  await using cluster = await FakeCluster.start(3);
  await using clerk = cluster.clerk();
  await clerk.put("k", "v");
  const waitActions = new Map<string, Action>();
  const compacted = (firstIndex: number): Action => ({ kind: "answer", answer: { kind: "compacted", firstIndex } });
  const full: Action = { kind: "refuse", reply: { kind: "tooManyWaiting", message: "full" } };
  cluster.script = ({ address, request }): Action => {
    return request.kind === "wait" ? waitActions.get(address) ?? { kind: "serve" } : { kind: "serve" };
  };
  const [first = "", second = "", third = ""] = cluster.addresses;
  waitActions.set(first, compacted(99));
  waitActions.set(second, full);
  await using watch = clerk.watch({ key: "k" }, { fromIndex: 1 });
  assertEquals(await take(watch, 1), ["k=v."]);
  waitActions.set(third, full);
  const overLimit = clerk.watch({ key: "k" }, { fromIndex: 1 }).next();
  overLimit.catch(() => {});
  await cluster.clock.advance(1000);
  assert(["tooManyWatches", "compacted"].includes(await codeOf(overLimit)));
  waitActions.set(third, compacted(9));
  cluster.stopServer(second);
  const withServerDown = clerk.watch({ key: "k" }, { fromIndex: 1 }).next();
  withServerDown.catch(() => {});
  await cluster.clock.advance(5000);
  assertEquals(await codeOf(withServerDown), "compacted", "the watch fails although one server cannot be reached");
});

slow.test("Clerk: a snapshot of many pages is consistent despite concurrent writes", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  const large = "x".repeat(maxPageBytes / 5);
  for (let n = 0; n < 20; n++) await clerk.put(`k${String(n).padStart(2, "0")}`, large);
  let pages = 0;
  cluster.script = ({ request }) => {
    if (request.kind !== "read" || pages++ === 0) return { kind: "serve" };
    // Between two pages, write keys that belong to earlier pages and keys that belong to later pages.
    void clerk.transaction({
      then: [
        { kind: "put", key: "k01", value: `early ${pages}` },
        { kind: "put", key: "k18", value: `late ${pages}` },
        { kind: "put", key: `k00${pages}`, value: "new" },
        { kind: "delete", key: "k02" },
      ],
    });
    return { kind: "serveAfter", delayMs: 50 };
  };
  await using watch = clerk.watch({ prefix: "k" }, { snapshot: "first" });
  await cluster.clock.advance(2000);
  const { value: event } = await watch.next();
  assert(event?.kind === "snapshot" && pages === 5, `${pages} pages`);
  cluster.script = () => ({ kind: "serve" });
  const entries = await Array.fromAsync(clerk.scan({ prefix: "k" }));
  const short = (list: readonly { key: string; version: number; value: unknown }[]): string[] =>
    list.map(({ key, version, value }) => `${key}@${version}=${String(value).slice(0, 9)}`);
  assertEquals(short(event.entries), short(entries));
});

Deno.test("Clerk: if a log entry's changes span several answers, a watch yields them only after all have arrived", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  const large = "x".repeat(700_000);
  for (const key of ["a", "b", "c"]) await clerk.put(key, large);
  await using watch = clerk.watch({ prefix: "" });
  await watch.started;
  await clerk.put("d", "before");
  await clerk.transaction({ then: ["a", "b", "c"].map((key) => ({ kind: "append", key, value: "!" } as const)) });
  let answers = 0;
  cluster.script = ({ request }) => request.kind === "wait" && answers++ === 1 ? { kind: "hangUp" } : { kind: "serve" };
  assertEquals(await take(watch, 1), ["d=before."]);
  const first = watch.next();
  await cluster.clock.advance(1000);
  const { value: event } = await first;
  assert(event?.kind === "put" && event.key === "a" && !event.isLast && answers === 4, `${answers} answers`);
  cluster.script = () => ({ kind: "ignore" });
  const rest = [await watch.next(), await watch.next()].map(({ value }) =>
    value?.kind === "put" && [value.key, value.isLast]
  );
  assertEquals(rest, [["b", false], ["c", true]]);
});

slow.test("Clerk: a watch yields every change exactly once while servers fail", async () => {
  for (let seed = 1; seed <= 5; seed++) {
    const random = seededRandom(seed);
    await using cluster = await FakeCluster.start(3);
    await using clerk = cluster.clerk({ random: { next: random } });
    await using watch = clerk.watch({ prefix: "k" });
    await cluster.clock.advance(1000);
    await watch.started;
    const faults: Action[] = [
      { kind: "hangUp" },
      { kind: "ignore" },
      { kind: "refuse", reply: { kind: "notLeader", leader: null, address: null } },
      { kind: "refuse", reply: { kind: "unavailable", message: "" } },
      { kind: "replyRaw", body: [0, 1, 0, true, [7, "k", 1, "forged"]] },
      { kind: "replyRaw", body: "nonsense" },
    ];
    cluster.script = ({ request }) =>
      request.kind !== "wait" || random() < 0.5
        ? { kind: "serve" }
        : faults[Math.floor(random() * 6)] ?? { kind: "serve" };
    const seen: string[] = [];
    const reading = (async () => {
      for await (const event of watch) {
        seen.push(textOf(event));
        if (textOf(event) === "kend=.") return;
      }
    })();
    const expected: string[] = [];
    for (let n = 0; n < 60; n++) {
      expected.push(`k${n % 7}=${n}.`);
      void clerk.put(`k${n % 7}`, String(n));
      void clerk.put("other", String(n));
      if (n % 20 === 7) {
        const address = cluster.addresses[Math.floor(random() * 3)] ?? "";
        cluster.stopServer(address);
        await cluster.clock.advance(500 * random());
        await cluster.startServer(address);
      }
      await cluster.clock.advance(300 * random());
    }
    void clerk.put("kend", "");
    await cluster.clock.advance(120_000);
    await reading;
    assertEquals(seen, [...expected, "kend=."], `seed ${seed}`);
  }
});

Deno.test("Clerk: closing a watch that has not started ends its loop without an error", async () => {
  await using cluster = await FakeCluster.start(1);
  for (const snapshot of ["never", "first"] as const) {
    const watch = cluster.clerk().watch({ prefix: "" }, { snapshot });
    const events = Array.fromAsync(watch);
    await watch.return();
    assertEquals(await events, []);
  }
});
