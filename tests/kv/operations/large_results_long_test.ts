/** Transactions that return values of the maximum size, through every layer. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { maxValueBytes } from "../../../kv/limits.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { Clerk, type KeyCalls, KvServer, ShardClerk, ShardController, ShardServer } from "../../../kv/mod.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { TransactionResult } from "../../../kv/state/results.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { listReply } from "../../../raft/rsm/service/replies.ts";
import { Sessions } from "../../../raft/rsm/service/server/sessions.ts";

/** The keys of the test. Their values together exceed the maximum size of a frame. */
const keys = Array.from({ length: 20 }, (_, at) => `key ${at}`);
const largeValue = (key: string): string => key.padEnd(maxValueBytes, ".");

const node = { id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" } };

/** The steps that read a key and then set it to "hello". If they ran twice, they would return "hello". */
function swapSteps(key: string) {
  return [{ kind: "get", key }, { kind: "put", key, value: "hello" }] as const;
}

function previousValue({ results: [read] }: TransactionResult): string | Uint8Array {
  assert(read?.kind === "get");
  return read.value;
}

async function swap(clerk: KeyCalls, key: string): Promise<string | Uint8Array> {
  return previousValue(await clerk.txn({ then: swapSteps(key) }));
}

/** Sends all calls concurrently, interleaved with increments, and checks that each was executed once. */
async function assertReturnsLargeValues(clerk: KeyCalls): Promise<void> {
  for (const key of keys) await clerk.put(key, largeValue(key));
  await Promise.all(keys.map(async (key) => {
    const [value] = await Promise.all([swap(clerk, key), clerk.increment("count")]);
    assert(value === largeValue(key), `${key} returned ${value.slice(0, 10)}`);
  }));
  assertEquals(await clerk.get("count"), String(keys.length));
}

async function temporaryDirectory(): Promise<AsyncDisposable & { readonly path: string }> {
  const path = await Deno.makeTempDir({ prefix: "balsa-large-results-" });
  return { path, [Symbol.asyncDispose]: () => Deno.remove(path, { recursive: true }) };
}

Deno.test("txn: concurrent calls return values of the maximum size", async () => {
  await using data = await temporaryDirectory();
  await using server = await KvServer.start({ ...node, dataDir: data.path });
  await using clerk = new Clerk([server.address]);
  await assertReturnsLargeValues(clerk);
  // Without a session, a retry would execute the steps again, so the Clerk must refuse the call.
  await using sessionless = new Clerk([server.address], { sessions: false });
  await assertRejects(() => swap(sessionless, "key"), Error, "without sessions");
});

Deno.test("txn: a sharded store returns values of the maximum size, and moves the sessions that hold them", async () => {
  await using data = await temporaryDirectory();
  await using server = await KvServer.start({
    ...node,
    clusterName: "shard-controller",
    dataDir: `${data.path}/controller`,
  });
  const controllers = [server.address];
  await using one = await ShardServer.start({ ...node, group: 1, controllers, dataDir: `${data.path}/1` });
  await using two = await ShardServer.start({ ...node, group: 2, controllers, dataDir: `${data.path}/2` });
  await using controller = new ShardController(controllers, { shardCount: 4 });
  await controller.join({ 1: [one.address] });
  await using clerk = new ShardClerk(controllers);
  await assertReturnsLargeValues(clerk);
  // The shards move together with their sessions, which still hold the large values as their latest results.
  await controller.join({ 2: [two.address] });
  await controller.leave([1]);
  for (const key of keys) assertEquals(await swap(clerk, key), "hello");
});

// A Clerk never sends such a batch, but another client may.
Deno.test("txn: a batch of large results can be retried after a snapshot, and its reply stays small", () => {
  const original = new Sessions(new KvMachine());
  const time = { clusterTimeMs: 1 };
  const opened = original.apply({ kind: "open" }, time);
  assert(opened.kind === "opened");
  original.apply({ kind: "plain", commands: keys.map((key) => ({ kind: "put", key, value: largeValue(key) })) }, time);
  const commands = keys.map((key): Operation => {
    return { kind: "txn", comparisons: [], then: swapSteps(key), else: [], hasFallback: false };
  });
  assert(commands.every((command) => original.inner.protocol.isLong?.(command)), "a Clerk sends each call alone");
  const batch = { kind: "batch", session: opened.session, firstSerial: 1, lowestSerial: 1, commands } as const;
  const first = original.apply(batch, time);

  const restored = new Sessions(new KvMachine());
  const restoring = restored.restoring();
  for (const slice of original.slices()) restoring.push(slice);
  restoring.end();
  const retried = restored.apply(batch, time);
  assertEquals(restored.digestOfResult(retried), original.digestOfResult(first));
  assert(retried.kind === "results");
  for (const [at, key] of keys.entries()) {
    const result = retried.results[at];
    assert(typeof result === "object" && result?.kind === "results" && previousValue(result) === largeValue(key), key);
  }
  const reply = new CborWriter();
  listReply(retried.results, restored.inner.protocol.result)(reply);
  assert(reply.length < 2 * maxValueBytes, `the reply has ${reply.length} bytes`);
});
