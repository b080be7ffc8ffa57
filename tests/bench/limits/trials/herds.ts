/**
 * Each kind of read at its largest, from 200 clients at once, as when the instances of an app start together.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Clerk, ShardClerk } from "../../../../mod.ts";
import { ConnectClient } from "../../../../kv/connect/http.ts";
import { encodings, type Mutation, mutationTypes } from "../../../../kv/state/open_kv/messages.ts";
import { until } from "../../../support/until.ts";
import { clerkOf, scaled, type Target } from "../target.ts";
import { fill, mebibyte, stores, times, type Trial } from "../trial.ts";

const clientCount = 200;
/** One process decodes the answers of all clients, up to 800 MiB, so they wait longer than by default. */
const timeouts = { timeoutMs: 120_000, attemptTimeoutMs: 120_000 };
const consistencies = ["linearizable", "lease", "stale"] as const;
const pageRow = "Page of a range";

type Store = Clerk | ShardClerk;

/** Returns connected clients. Their write takes them to the leader. */
function connectHerd(target: Target): Promise<Store[]> {
  const servers = target.layer === "plain" ? [target.leader.listen] : target.servers;
  return times(scaled(target, clientCount), 8, async () => {
    const clerk = clerkOf({ ...target, servers }, timeouts);
    await clerk.put("{herd}", "");
    return clerk;
  });
}

/** Asserts that each client of a new herd reads this many entries. */
async function assertAllRead(
  target: Target,
  entries: number,
  read: (clerk: Store, at: number) => Promise<number>,
): Promise<void> {
  const counts = await Promise.all((await connectHerd(target)).map(read));
  assertEquals(new Set(counts), new Set([entries]));
}

/** Stores the largest page, in one shard. */
async function fillPage(target: Target): Promise<{ prefix: string; limit: number }> {
  const page = { prefix: "{herd}p", limit: scaled(target, 10_000) };
  await fill(target, page.prefix, page.limit, 392);
  return page;
}

const consistencyOf = (at: number) => consistencies[at % consistencies.length] ?? "linearizable";

/** Lets keys of one shard expire at the same moment, while each client asks for the first ten of them. */
async function readWhileExpiring(target: Target, count: number): Promise<string> {
  const clerk = clerkOf(target, timeouts);
  const herd = await connectHerd(target);
  const prefix = "{herd}/session/";
  const putAll = (ttlMs: () => number): Promise<unknown> =>
    times(scaled(target, count), 2_048, (at) => clerk.put(prefix + at, "v", { ttlMs: ttlMs() }));
  // The first pass measures how far ahead the common expiry time must be.
  const startMs = Date.now();
  await putAll(() => 3_600_000);
  const expiryMs = Date.now() + 2 * (Date.now() - startMs);
  await putAll(() => Math.max(1, expiryMs - Date.now()));
  await until("the expiry time", () => Date.now() >= expiryMs, timeouts);
  await Promise.all(herd.map((reader, at) => {
    const options = { prefix, limit: 10, consistency: consistencyOf(at) };
    return until("an empty range", async () => (await reader.range(options)).entries.length === 0, timeouts);
  }));
  return `200 clients read ranges of each consistency while ${count.toLocaleString("en")} keys expire together`;
}

function setMutation(key: string, bytes: number): Mutation {
  const value = { data: new Uint8Array(bytes), encoding: encodings.bytes };
  const none = new Uint8Array();
  return { key, value, type: mutationTypes.set, expireAtMs: 0, sumMin: none, sumMax: none, sumClamp: false };
}

export const herdTrials: readonly Trial[] = [{
  name: "herd/default-pages",
  row: pageRow,
  layers: stores,
  async run(target) {
    const prefix = "settings/";
    await fill(target, prefix, 1_000, 1_000);
    await assertAllRead(target, 1_000, async (clerk) => (await clerk.range({ prefix })).entries.length);
    return "200 clients each read 1,000 values of 1 kB; with shards, from all of them";
  },
}, {
  name: "herd/pages",
  row: pageRow,
  layers: stores,
  async run(target) {
    const page = await fillPage(target);
    await assertAllRead(target, page.limit, async (clerk, at) => {
      return (await clerk.range({ ...page, consistency: consistencyOf(at) })).entries.length;
    });
    return "200 clients each read 10,000 entries with 4 MiB, a third with each consistency";
  },
}, {
  name: "herd/http-pages",
  row: pageRow,
  layers: stores,
  async run(target) {
    const { prefix, limit } = await fillPage(target);
    const url = `http://${target.leader.api}/v1/keys?prefix=${encodeURIComponent(prefix)}&limit=${limit}`;
    let served = 0;
    await times(scaled(target, clientCount), clientCount, async () => {
      const response = await fetch(url);
      const body = await response.json();
      // The gateway refuses a request that has waited for its whole timeout.
      if (response.status === 503) return;
      assertEquals(body.entries?.length, limit, `status ${response.status}`);
      served++;
    });
    assert(served > 0, "all requests were refused");
    return `200 requests for 10,000 entries with 4 MiB: ${served} are served, and any others get 503`;
  },
}, {
  name: "herd/get-many",
  row: "`getMany`",
  layers: stores,
  async run(target) {
    const keys = await fill(target, "{herd}/many/", scaled(target, 1_000), Math.floor(4 * mebibyte / 1_000));
    await assertAllRead(target, keys.length, async (clerk) => {
      return (await clerk.getMany(keys)).filter(({ version }) => version > 0).length;
    });
    return "200 clients each get 1,000 keys with 4 MiB";
  },
}, {
  name: "herd/txn-reads",
  row: "Reads of a transaction",
  layers: stores,
  async run(target) {
    const prefix = "{herd}t";
    const { length: limit } = await fill(target, prefix, scaled(target, 1_000), 2_070);
    await assertAllRead(target, limit, async (clerk) => {
      const { results: [page] } = await clerk.txn({ then: [{ kind: "range", prefix, limit }] });
      return page?.kind === "range" ? page.entries.length : 0;
    });
    return "200 clients each read 1,000 entries with 2 MiB in a transaction";
  },
}, {
  name: "herd/watch-snapshots",
  row: pageRow,
  layers: stores,
  async run(target) {
    const { prefix, limit } = await fillPage(target);
    await assertAllRead(target, limit, async (clerk) => {
      for await (const event of clerk.watch({ prefix }, { snapshot: "first" })) {
        if (event.kind === "snapshot") return event.entries.length;
      }
      return 0;
    });
    return "200 watches each start with a snapshot of 10,000 entries with 4 MiB";
  },
}, {
  name: "herd/deno-kv-lists",
  row: pageRow,
  layers: ["plain"],
  async run(target) {
    const limit = scaled(target, 1_000);
    const connect = (): ConnectClient => new ConnectClient([target.leader.listen], timeouts);
    const writer = connect();
    await times(
      limit,
      64,
      (at) => writer.write({ checks: [], mutations: [setMutation(`k${at}`, 4_096)], enqueues: [] }),
    );
    const gateways = Array.from({ length: scaled(target, clientCount) }, connect);
    for (const gateway of gateways) await gateway.read({ ranges: [], unless: [] });
    await Promise.all(gateways.map(async (gateway) => {
      const { ranges } = await gateway.read({ ranges: [{ start: "k", end: "l", limit, reverse: false }], unless: [] });
      assertEquals(ranges[0]?.values.length, limit);
    }));
    return "the clients of 200 gateways each list 1,000 entries of 4 KiB";
  },
}, {
  name: "herd/wide-watches",
  row: "Waiting watches",
  layers: ["sharded"],
  ownCluster: {},
  async run(target) {
    await assertAllRead(target, 1, async (clerk, at) => {
      const watch = clerk.watch({ prefix: `tenant${at}/` });
      await watch.started;
      await clerk.put(`tenant${at}/news`, "v");
      return (await watch.next()).value?.kind === "put" ? 1 : 0;
    });
    return "200 clients each open a watch of another prefix in all 256 shards, and get a change";
  },
}, {
  // A range skips up to 50,000 expired keys. Beyond that it waits for their deletion, unless it is stale.
  name: "herd/expired-ranges",
  row: "TTL of a key",
  layers: stores,
  run: (target) => readWhileExpiring(target, 45_000),
}, {
  name: "herd/expired-backlog",
  row: "TTL of a key",
  layers: ["plain"],
  ownCluster: {},
  run: (target) => readWhileExpiring(target, 200_000),
}];
