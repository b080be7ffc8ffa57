/**
 * Calls that nobody awaits give the results that they would give one after the other, on a Clerk and a ShardClerk. Only
 * a range may also see later writes.
 */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { coreOf } from "../../../kv/client/core.ts";
import { collection } from "../../../kv/collections/mod.ts";
import type { Clerk, ShardClerk } from "../../../kv/mod.ts";
import { CallOrder } from "../../../raft/rsm/service/client/order/call_order.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";
import { inWorld } from "../shards/in_world.ts";

type AnyClerk = Clerk | ShardClerk;

interface Store {
  readonly simulation: Simulation;
  newClerk(): AnyClerk;
  /** Kills a leader, and moves all shards if there are any. */
  disrupt(): Promise<unknown>;
}

const stores: Record<string, (size: number, run: (store: Store) => Promise<void>) => Promise<void>> = {
  async Clerk(size, run) {
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const cluster = new KvCluster(simulation, { size });
      await cluster.startAll();
      const newClerk = () => cluster.client("client", { timeoutMs: 60_000 });
      await run({ simulation, newClerk, disrupt: () => Promise.resolve(cluster.kill(cluster.leader() ?? "")) });
    }, { timeoutMs: 300_000 });
  },
  ShardClerk: (servers, run) =>
    inWorld({ groups: [1, 2], servers, shardCount: 4, hashTags: true }, async (world, simulation) => {
      await using controller = world.controller();
      await controller.join(world.groups(1));
      const disrupt = async (): Promise<void> => {
        world.kill(world.leaderOf(1) ?? "");
        await controller.join(world.groups(2));
        await controller.leave([1]);
      };
      await run({ simulation, newClerk: () => world.clerk(60_000), disrupt });
    }),
};

/** The arguments of a call. `key` and `twin` share a shard. The value is a number that no other call has. */
interface Given {
  readonly prefix: string;
  readonly key: string;
  readonly twin: string;
  readonly value: string;
  readonly lease: number;
}
type Call = (clerk: AnyClerk, given: Given) => Promise<unknown>;

const valuesOf = (entries: readonly { readonly value?: unknown }[]) => entries.map(({ value }) => value);

const writes: Record<string, Call> = {
  put: (clerk, { key, value }) => clerk.put(key, value),
  putWithTtl: (clerk, { key, value }) => clerk.put(key, value, { ttlMs: 3_600_000 }),
  putWithLease: (clerk, { key, value, lease }) => clerk.put(key, value, { lease }),
  putOnce: (clerk, { key, value, prefix }) => clerk.put(key, value, { idempotencyKey: prefix + value }),
  putJson: (clerk, { key, value }) => clerk.putJson(key, Number(value)),
  increment: (clerk, { key }) => clerk.increment(key),
  delete: (clerk, { key }) => clerk.delete(key),
  rename: (clerk, { key, twin }) => clerk.rename(twin, key),
  claim: (clerk, { key, twin, value }) =>
    clerk.transaction({ compare: [{ key: twin, absent: true }], then: [{ kind: "put", key, value }] }),
  txn: (clerk, { key, twin }) =>
    clerk.txn({ then: [{ kind: "increment", key, by: 7 }, { kind: "get", key: twin }] })
      .then(({ results }) => results.map((result) => "value" in result && result.value)),
  update: (clerk, { key }) => clerk.update(key, (value) => String(Number(value) % 1000 * 3 + 1)),
  deletePrefix: (clerk, { prefix }) => clerk.deletePrefix(prefix),
};

const reads: Record<string, Call> = {
  get: (clerk, { key }) => clerk.get(key),
  staleGet: (clerk, { key }) => clerk.get(key, { consistency: "stale" }),
  getJson: (clerk, { key }) => clerk.getJson(key),
  ttl: (clerk, { key }) => clerk.ttl(key).then((ms) => ms === null),
  getMany: (clerk, { key, twin }) => clerk.getMany([key, twin]).then(valuesOf),
};

const ranges: Record<string, Call> = {
  range: (clerk, { prefix }) => clerk.range({ prefix }).then(({ entries }) => valuesOf(entries)),
  first: (clerk, { prefix }) => clerk.range({ prefix, limit: 1 }).then(({ entries }) => valuesOf(entries)),
  last: (clerk, { prefix }) =>
    clerk.range({ prefix, limit: 1, reverse: true }).then(({ entries }) => valuesOf(entries)),
  list: (clerk, { prefix }) => clerk.list({ prefix }).then(({ entries }) => valuesOf(entries)),
  count: (clerk, { prefix }) => clerk.count({ prefix }),
  sizes: (clerk, { prefix }) => clerk.sizes({ prefix }).then((sizes) => sizes[0]?.keys),
};

const calls = { ...writes, ...reads, ...ranges };

/** A call's name, and the number of its key. */
type Program = readonly (readonly [name: string, key: number])[];

/** Runs a program on keys of its own. `between` runs after each call has begun. */
async function resultsOf(
  clerk: AnyClerk,
  prefix: string,
  program: Program,
  between: (call: Promise<unknown>, at: number) => Promise<unknown> | void,
): Promise<unknown[]> {
  await using lease = program.some(([name]) => name === "putWithLease") ? await clerk.lease({ ttlMs: 600_000 }) : null;
  const keyAt = (at: number): string => `${prefix}{${at >> 1}}${at}`;
  const results: Promise<unknown>[] = [];
  for (const [at, [name, key]] of program.entries()) {
    const given = { prefix, key: keyAt(key), twin: keyAt(key ^ 1), value: String(at), lease: lease?.id ?? 0 };
    const call = (calls[name] as Call)(clerk, given).then((result) => [at, name, result]);
    results.push(call);
    const pause = between(call, at);
    if (pause) await pause;
  }
  return await Promise.all(results);
}

function randomProgram({ simulation }: Store, length: number, names: readonly string[]): Program {
  const { random } = simulation.process(`program ${names.length}`).start();
  const below = (count: number): number => Math.floor(random.next() * count);
  return Array.from({ length }, () => [names[below(names.length)] as string, below(4)]);
}

for (const [kind, withStore] of Object.entries(stores)) {
  Deno.test(`${kind}: the first calls of a new client keep their order`, () =>
    withStore(1, async ({ newClerk }) => {
      const names = ["put", "get", "count", "deletePrefix", "increment", "getMany", "update", "get", "put", "range"];
      const program = names.map((name) => [name, 0] as const);
      await using first = newClerk();
      await using second = newClerk();
      const expected = await resultsOf(first, "a/", program, (call) => call);
      assertEquals(await resultsOf(second, "b/", program, () => {}), expected);
    }));

  slow.test(`${kind}: each read sees each write before it, and not the one after it`, () =>
    withStore(1, async ({ newClerk }) => {
      await using clerk = newClerk();
      for (const write of Object.keys(writes)) {
        const round = (read: string): Program => [["put", 0], [read, 0], [write, 0], [read, 0], ["delete", 0]];
        const program = Object.keys(reads).flatMap(round);
        const expected = await resultsOf(clerk, `a/${write}/`, program, (call) => call);
        assertEquals(await resultsOf(clerk, `b/${write}/`, program, () => {}), expected, write);
      }
    }));

  slow.test(`${kind}: each range sees each write before it, and no deletePrefix after it`, () =>
    withStore(1, async ({ newClerk }) => {
      await using clerk = newClerk();
      for (const write of Object.keys(writes)) {
        const round = (range: string): Program => [["put", 0], [write, 0], [range, 0], ["deletePrefix", 0]];
        const program = Object.keys(ranges).flatMap(round);
        const expected = await resultsOf(clerk, `a/${write}/`, program, (call) => call);
        assertEquals(await resultsOf(clerk, `b/${write}/`, program, () => {}), expected, write);
      }
    }));

  Deno.test(`${kind}: writes do not wait for the ranges between them`, () =>
    withStore(1, async ({ simulation, newClerk }) => {
      await using clerk = newClerk();
      const posts = collection(clerk, "{posts}", { indexes: { byTime: ["at"] } });
      await posts.sync();
      const given = { prefix: "a/", key: "a/{0}0", twin: "a/{0}1", value: "1", lease: 0 };
      const put = () => clerk.put(given.key, "");
      const insert = () => posts.insert({ at: 0 });
      const pairs = [
        ...Object.entries(ranges).map(([name, range]) => [name, put, () => range(clerk, given)] as const),
        ["a collection's list", insert, () => posts.list({ index: "byTime", limit: 5 })] as const,
      ];
      for (const [name, write, read] of pairs) {
        const startMs = simulation.nowMs;
        for (let pair = 0; pair < 5; pair++) await write().then(read);
        const fivePairsMs = simulation.nowMs - startMs;
        const writing: Promise<unknown>[] = [];
        const reading: Promise<unknown>[] = [];
        for (let pair = 0; pair < 30; pair++) {
          writing.push(write());
          await simulation.sleep(0);
          reading.push(read());
        }
        await Promise.all(writing);
        const writesMs = simulation.nowMs - startMs - fivePairsMs;
        await Promise.all(reading);
        assert(writesMs < fivePairsMs, `${name}: 30 writes took ${writesMs} ms, and five pairs ${fivePairsMs} ms`);
      }
    }));

  slow.test(`${kind}: calls keep their order through a failover and a move of shards`, () =>
    withStore(3, async (store) => {
      await using clerk = store.newClerk();
      // A stale read need not see earlier writes while there is no leader.
      const names = Object.keys({ ...writes, ...reads }).filter((name) => name !== "staleGet");
      const program = randomProgram(store, 150, [...names, ...names.flatMap(() => ["put", "get"])]);
      const expected = await resultsOf(clerk, "a/", program, (call) => call);
      let disrupted: Promise<unknown> | undefined;
      const found = await resultsOf(clerk, "b/", program, (_, at) => {
        if (at === 30) disrupted = store.disrupt();
        return at % 3 === 0 ? store.simulation.sleep(at < 60 ? 1 : 40) : undefined;
      });
      await disrupted;
      assertEquals(found, expected);
    }));

  Deno.test(`${kind}: the calls on a busy key share round trips`, () =>
    withStore(1, async ({ simulation, newClerk }) => {
      await using clerk = newClerk();
      await clerk.put("{0}", "");
      const timeOf = async (names: readonly string[]): Promise<number> => {
        const startMs = simulation.nowMs;
        await resultsOf(clerk, "", names.map((name) => [name, 0]), () => {});
        return simulation.nowMs - startMs;
      };
      let tenTripsMs = 0;
      for (let trip = 0; trip < 10; trip++) tenTripsMs += await timeOf(["put"]);
      for (const names of [["increment"], ["put", "get"], ["txn"], ["get"]]) {
        const tookMs = await timeOf(Array.from({ length: 60 }, () => names).flat());
        assert(tookMs < tenTripsMs, `60 times ${names} took ${tookMs} ms, and ten puts ${tenTripsMs} ms`);
      }
      for (const names of [["increment", "get"], ["delete", "get", "get"], ["increment", "staleGet"]]) {
        const tookMs = await timeOf(Array.from({ length: 40 }, () => names).flat());
        assert(tookMs < tenTripsMs, `40 times ${names} took ${tookMs} ms, and ten puts ${tenTripsMs} ms`);
      }
    }));

  Deno.test(`${kind}: a burst on one key that exceeds a batch needs no further round trip`, () =>
    withStore(1, async ({ simulation, newClerk }) => {
      await using clerk = newClerk();
      await clerk.put("key", Uint8Array.of(7));
      const requestsOf = async <Result>(count: number, call: (at: number) => Promise<Result>) => {
        const endsMs = new Set<number>();
        const calls = Array.from({ length: count }, (_, at) => call(at).finally(() => endsMs.add(simulation.nowMs)));
        return { results: await Promise.all(calls), trips: endsMs.size };
      };
      const gets = await requestsOf(1_000, () => clerk.getBytes("key"));
      assertEquals([gets.trips, new Set(gets.results.map(({ buffer }) => buffer)).size > 700], [1, true]);
      assertEquals(new Set(gets.results.map(String)), new Set(["7"]));
      const parts = Array.from({ length: 1_000 }, (_, at) => `${at}`.padEnd(200));
      await clerk.put("key", "");
      const appends = await requestsOf(parts.length, (at) => clerk.append("key", parts[at] as string));
      assertEquals([appends.trips, await clerk.get("key")], [1, parts.join("")]);
      // That batch has shown that its size costs no time.
      const puts = await requestsOf(15, () => clerk.put("key", "x".repeat(100_000)));
      assertEquals(puts.trips, 1);
    }));

  Deno.test(`${kind}: gets that piggyback on an aborted get are answered, and no later put overtakes them`, () =>
    withStore(1, async ({ newClerk }) => {
      await using clerk = newClerk();
      await clerk.put("key", "old");
      const aborts = Array.from({ length: 300 }, () => new AbortController());
      const gets = aborts.map(({ signal }) => clerk.get("key", { signal }).catch(({ code }) => code));
      const put = clerk.put("key", "new");
      for (const abort of aborts.slice(0, 256)) abort.abort();
      assertEquals(await Promise.all(gets), [...Array(256).fill("aborted"), ...Array(44).fill("old")]);
      await put;
    }));

  Deno.test(`${kind}: aborting a burst of gets on one key takes work in proportion to its size`, () =>
    withStore(1, async ({ newClerk }) => {
      await using clerk = newClerk();
      await clerk.put("key", "old");
      const abort = new AbortController();
      const get = () => clerk.get("key", { signal: abort.signal }).catch(({ code }) => code);
      const gets = Array.from({ length: 8_000 }, get);
      const last = clerk.get("key");
      const { wait } = CallOrder.prototype;
      let waits = 0;
      CallOrder.prototype.wait = function (place, blocker) {
        waits++;
        wait.call(this, place, blocker);
      };
      try {
        abort.abort();
      } finally {
        CallOrder.prototype.wait = wait;
      }
      assertEquals([new Set(await Promise.all(gets)), await last], [new Set(["aborted"]), "old"]);
      assert(waits < 8 * gets.length, `${waits} waits`);
    }));

  Deno.test(`${kind}: failed puts with many gets behind them take work in proportion to their number`, () =>
    withStore(1, async ({ newClerk }) => {
      await using clerk = newClerk();
      await clerk.put("key", "old");
      for (const [puts, getsPerPut] of [[1, 1_000], [500, 1]] as const) {
        // A search along the key's calls reads the access of each.
        let visits = 0;
        const take = coreOf(clerk).order.take.bind(coreOf(clerk).order);
        using _counted = stub(coreOf(clerk).order, "take", (claims, isForOneRequest) => {
          for (const claim of claims) {
            const { access } = claim;
            Object.defineProperty(claim, "access", { get: () => (visits++, access) });
          }
          return take(claims, isForOneRequest);
        });
        const abort = new AbortController();
        const { signal } = abort;
        const calls = Array.from({ length: puts }, () => [
          clerk.put("key", "new", { signal }),
          ...Array.from({ length: getsPerPut }, () => clerk.get("key", { signal })),
        ]).flat().map((call) => call.catch(({ code }) => code));
        const last = clerk.get("key");
        abort.abort();
        assertEquals([new Set(await Promise.all(calls)), await last], [new Set(["aborted"]), "old"]);
        assert(visits < 50 * calls.length, `${visits} visits for ${puts} puts`);
      }
    }));

  Deno.test(`${kind}: an update's function can read its own key, and sees a write between two updates`, () =>
    withStore(1, async ({ newClerk }) => {
      await using clerk = newClerk();
      await clerk.put("k", "a");
      assertEquals(await clerk.update("k", async () => await clerk.get("k") + "b"), "ab");
      const seen: (string | null)[] = [];
      const note = (value: string | null): string => String(seen.push(value));
      await Promise.all([clerk.update("k", note), clerk.put("k", "between"), clerk.update("k", note)]);
      assertEquals(seen, ["ab", "between"]);
    }));
}

Deno.test("Clerk: a snapshot contains the writes that were made before it", () =>
  stores.Clerk!(1, async ({ newClerk }) => {
    await using clerk = newClerk() as Clerk;
    await clerk.put("k", "0");
    const updates = Array.from({ length: 10 }, () => clerk.update("k", (value) => String(Number(value) + 1)));
    assertEquals(valuesOf(await Array.fromAsync(clerk.snapshot())), ["10"]);
    await Promise.all(updates);
  }));
