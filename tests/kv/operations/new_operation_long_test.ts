/**
 * Makes a copy of the sources, adds a new operation that returns a value, and uses that operation through every layer.
 * The operation, `greet`, sets a key to "hello" and returns the previous value.
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type * as Kv from "../../../kv/mod.ts";
import type * as Machine from "../../../kv/machine/machine.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type * as Replies from "../../../raft/service/replies.ts";
import type * as Service from "../../../raft/service/server/sessions.ts";
import { maxValueBytes } from "../../../kv/limits.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { CborWriter } from "../../../raft/encoding/cbor_writer.ts";
import { NextRelease } from "../../e2e/next_release.ts";

/** The keys of the test. Their values together exceed the maximum size of a frame. */
const keys = Array.from({ length: 20 }, (_, at) => `key ${at}`);
const largeValue = (key: string): string => key.padEnd(maxValueBytes, ".");

const node = { id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" } };

function load<Module>(release: NextRelease, file: string): Promise<Module> {
  return import(`file://${release.directory}/${file}`);
}

function greet(clerk: Kv.KeyCalls, key: string): Promise<Kv.ReadResult> {
  return (clerk as Kv.KeyCalls & { greet(key: string): Promise<Kv.ReadResult> }).greet(key);
}

/** Sends all calls concurrently, interleaved with increments, and checks that each was executed once. */
async function assertReturnsLargeValues(clerk: Kv.KeyCalls): Promise<void> {
  for (const key of keys) await clerk.put(key, largeValue(key));
  await Promise.all(keys.map(async (key) => {
    const [{ value }] = await Promise.all([greet(clerk, key), clerk.increment("count")]);
    assert(value === largeValue(key), `${key} returned ${value.slice(0, 10)}`);
  }));
  assertEquals(await clerk.get("count"), String(keys.length));
}

async function checkCluster(release: NextRelease): Promise<void> {
  const { Clerk, KvServer } = await load<typeof Kv>(release, "kv/mod.ts");
  await using server = await KvServer.start({ ...node, dataDir: `${release.directory}/data/cluster` });
  await using clerk = new Clerk([server.address]);
  await assertReturnsLargeValues(clerk);
  await assertRejects(() => greet(clerk, ""), Error, 'Cannot greet ""');
  // Without a session, a retry would execute `greet` again and return "hello", so the Clerk must refuse the call.
  await using sessionless = new Clerk([server.address], { sessions: false });
  await assertRejects(() => greet(sessionless, "key"), Error, "without sessions");
}

async function checkShards(release: NextRelease): Promise<void> {
  const { KvServer, ShardClerk, ShardController, ShardServer } = await load<typeof Kv>(release, "kv/mod.ts");
  const data = `${release.directory}/data`;
  await using server = await KvServer.start({
    ...node,
    clusterName: "shard-controller",
    dataDir: `${data}/controller`,
  });
  const controllers = [server.address];
  await using one = await ShardServer.start({ ...node, group: 1, controllers, dataDir: `${data}/1` });
  await using two = await ShardServer.start({ ...node, group: 2, controllers, dataDir: `${data}/2` });
  await using controller = new ShardController(controllers, { shardCount: 4 });
  await controller.join({ 1: [one.address] });
  await using clerk = new ShardClerk(controllers);
  await assertReturnsLargeValues(clerk);
  // The shards move together with their sessions, which still hold the large values as their latest results.
  await controller.join({ 2: [two.address] });
  await controller.leave([1]);
  for (const key of keys) assertEquals((await greet(clerk, key)).value, "hello");
}

/**
 * Checks a batch that contains the calls for all keys and is retried on a replica restored from a snapshot. A Clerk
 * never sends such a batch, but another client may.
 */
async function checkRetriedBatch(release: NextRelease): Promise<void> {
  const { KvMachine } = await load<typeof Machine>(release, "kv/machine/machine.ts");
  const { Sessions } = await load<typeof Service>(release, "raft/service/server/sessions.ts");
  const { listReply } = await load<typeof Replies>(release, "raft/service/replies.ts");
  const [original, restored] = [new Sessions(new KvMachine()), new Sessions(new KvMachine())];
  const time = { clusterTimeMs: 1 };
  const opened = original.apply({ kind: "open" }, time);
  assert(opened.kind === "opened");
  original.apply({ kind: "plain", commands: keys.map((key) => ({ kind: "put", key, value: largeValue(key) })) }, time);
  const commands = keys.map((key) => ({ kind: "greet", key }) as unknown as Operation);
  const batch = { kind: "batch", session: opened.session, firstSerial: 1, lowestSerial: 1, commands } as const;
  assertEquals(original.protocol.sinceOf(batch), currentVersion + 1);
  assertEquals(commands.flatMap((command) => original.inner.protocol.scopeOf?.(command)), keys);
  assert(commands.every((command) => original.inner.protocol.isLong?.(command)), "a Clerk sends each call alone");
  const first = original.apply(batch, time);

  const restoring = restored.restoring();
  for (const slice of original.slices()) restoring.push(slice);
  restoring.end();
  const retried = restored.apply(batch, time);
  assertEquals(restored.digestOfResult(retried), original.digestOfResult(first));
  assert(retried.kind === "results");
  for (const [at, key] of keys.entries()) {
    const result = retried.results[at];
    assert(typeof result === "object" && result?.kind === "value" && result.value === largeValue(key), key);
  }
  const reply = new CborWriter();
  listReply(retried.results, restored.inner.protocol.result)(reply);
  assert(reply.length < 2 * maxValueBytes, `the reply has ${reply.length} bytes`);
}

Deno.test("a new operation with a code above 23 can return values of the maximum size", async (test) => {
  await using release = await NextRelease.make();
  await test.step("with concurrent calls", () => checkCluster(release));
  await test.step("in a sharded store, also after the shards have moved", () => checkShards(release));
  await test.step("in a batch that is retried after a snapshot; replies stay small", () => checkRetriedBatch(release));
});
