/**
 * The limits of the HTTP API.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { HttpConnection } from "../http_connection.ts";
import { addToken, clerkOf, type Target } from "../target.ts";
import { kibibyte, mebibyte, stores, times, type Trial } from "../trial.ts";

/** Begins a request that stays in flight, and returns its first status. */
type Begin = (connection: HttpConnection, at: number) => Promise<number | "closed">;

const ownCluster = { hasTokens: true };
const record = "v".repeat(kibibyte);

/** The node answers 100 when it has admitted the request, and waits for the body. */
const upload = (bytes: number): Begin => (connection, at) =>
  connection.request(`PUT /v1/kv/upload/${at}`, `Content-Length: ${bytes}`, "Expect: 100-continue");

const watch = (selection: string): Begin => (connection) => connection.request(`GET /v1/watch?${selection}`);

/** Returns the target with a new token. It uses the token once, because unproven tokens share their limits. */
async function newCaller(target: Target): Promise<Target> {
  const token = await addToken(target, `user-${crypto.randomUUID()}`);
  using connection = await HttpConnection.open(target.leader.api, token);
  assertEquals(await connection.request("PUT /v1/kv/proof", "Content-Length: 0"), 204);
  return { ...target, token };
}

function hold({ leader, token }: Target, count: number, begin: Begin): Promise<HttpConnection[]> {
  return times(count, 128, async (at) => {
    const connection = await HttpConnection.open(leader.api, token);
    const status = await begin(connection, at);
    assert(status === 100 || status === 200, `request ${at + 1} of ${count} got ${status}`);
    return connection;
  });
}

async function assertOverloaded({ leader, token }: Target, begin: Begin): Promise<void> {
  using connection = await HttpConnection.open(leader.api, token);
  assertEquals(await begin(connection, 0), 429);
}

/** Takes one token after another to its limit, until the node is at its own. */
async function holdAll(target: Target, limits: { each: number; all: number }, begin: Begin): Promise<HttpConnection[]> {
  const held: HttpConnection[] = [];
  while (held.length < limits.all) {
    const caller = await newCaller(target);
    held.push(...await hold(caller, limits.each, begin));
    await assertOverloaded(caller, begin);
  }
  await assertOverloaded(await newCaller(target), begin);
  return held;
}

async function finishUploads(connections: readonly HttpConnection[], body: string): Promise<void> {
  await Promise.all(connections.map(async (connection) => assertEquals(await connection.send(body), 204)));
}

async function deliver(target: Target, watches: readonly HttpConnection[]): Promise<void> {
  await clerkOf(target).put("news/{today}/1", record);
  await Promise.all(watches.map((connection) => connection.skipPast(/event: put/)));
}

export const httpTrials: readonly Trial[] = [{
  name: "http/requests",
  row: "Requests in flight",
  layers: stores,
  ownCluster,
  async run(target) {
    const first = await newCaller(target);
    const second = await newCaller(target);
    const held = await hold(first, 2_048, upload(kibibyte));
    await assertOverloaded(first, upload(kibibyte));
    // A connection runs one request at a time, so the limit on connections refuses the next one.
    held.push(...await hold(second, 2_048, upload(kibibyte)));
    await finishUploads(held, record);
    return "4,096 puts at once, 2,048 for each token";
  },
}, {
  name: "http/watches",
  row: "Watches and waiting requests",
  layers: stores,
  ownCluster,
  async run(target) {
    await deliver(target, await holdAll(target, { each: 256, all: 1_024 }, watch("prefix=news/%7Btoday%7D/")));
    return "1,024 watches of a prefix with a hash tag get a change";
  },
}, {
  name: "http/wide-watches",
  row: "Watches and waiting requests",
  layers: ["sharded"],
  ownCluster,
  async run(target) {
    const caller = await newCaller(target);
    const held = await hold(caller, 256, watch("prefix=news/"));
    await assertOverloaded(caller, watch("prefix=news/"));
    await deliver(target, held);
    for (const connection of held) connection[Symbol.dispose]();
    // A new watch waits its turn behind the closing ones.
    await hold(await newCaller(target), 1, watch("prefix=news/"));
    return "256 watches of all 256 shards open 128 at a time, get a change, and close at once";
  },
}, {
  name: "http/bodies",
  row: "Bodies in flight that are over 16 KiB each",
  layers: stores,
  ownCluster,
  async run(target) {
    await finishUploads(await holdAll(target, { each: 32, all: 64 }, upload(mebibyte)), "v".repeat(mebibyte));
    return "64 puts of 1 MiB at once";
  },
}, {
  name: "http/tokens",
  row: "Tokens with requests in flight",
  layers: stores,
  ownCluster,
  async run(target) {
    const held: HttpConnection[] = [];
    for (const token of await times(65, 4, (at) => addToken(target, `user${at}`))) {
      const connection = await HttpConnection.open(target.leader.api, token);
      const status = await connection.request("GET /v1/watch?prefix=news/%7Btoday%7D/");
      if (status === 200) held.push(connection);
      else assertEquals(status, 429);
    }
    assertEquals(held.length, 64);
    await deliver(target, held);
    return "64 tokens, each with a watch of a prefix with a hash tag";
  },
}, {
  name: "http/connections",
  row: "Connections",
  layers: stores,
  async run(target) {
    await clerkOf(target).put("read", record);
    const statuses = await times(4_097, 16, async () => {
      const connection = await HttpConnection.open(target.leader.api);
      return await connection.request("GET /v1/kv/read");
    });
    assertEquals(statuses.filter((status) => status !== 200), ["closed"]);
    return "4,096 connections read a key and stay open";
  },
}];
