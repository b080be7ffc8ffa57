/** Bytes that a call returns are the caller's own, including their buffer. */
import { assert, assertEquals } from "@std/assert";
import { Clerk, KvServer, type ShardClerk } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { inWorld } from "../shards/in_world.ts";

const prefix = "v/";
const keys = Array.from({ length: 20 }, (_, at) => prefix + at);
/** Large enough that a reply spans several reads of a socket. */
const stored = new Uint8Array(20_000).fill(7);

function bytesIn(result: unknown): Uint8Array[] {
  if (result instanceof Uint8Array) return [result];
  if (result instanceof Map) return bytesIn([...result]);
  return typeof result === "object" && result !== null ? Object.values(result).flatMap(bytesIn) : [];
}

/** Takes each buffer over, as a byte stream does, which empties every array that shares it. */
function assertOwn(name: string, result: unknown): void {
  const found = bytesIn(result);
  assert(found.length >= keys.length, name);
  for (const bytes of found) {
    assertEquals([bytes.length, bytes.buffer.byteLength, bytes[0]], [stored.length, stored.length, 7], name);
    (bytes.buffer as ArrayBuffer).transfer();
  }
}

async function checkReads(clerk: Clerk | ShardClerk): Promise<void> {
  const forEachKey = (call: (key: string) => Promise<unknown>): Promise<unknown> => Promise.all(keys.map(call));
  await forEachKey((key) => clerk.put(key, stored));
  assertOwn("getBytes", await forEachKey((key) => clerk.getBytes(key)));
  assertOwn("getBytes of one key", await forEachKey(() => clerk.getBytes("v/0")));
  assertOwn("getMany of one key", await forEachKey(() => clerk.getMany(["v/0", "v/0"])));
  assertOwn("txn", await forEachKey((key) => clerk.txn({ then: [{ kind: "get", key }] })));
  assertOwn("scan", await Array.fromAsync(clerk.scan({ prefix })));
  if (clerk instanceof Clerk) assertOwn("snapshot", await Array.fromAsync(clerk.snapshot()));

  await using mirror = await clerk.mirror({ prefix });
  assertOwn("a mirror's entries", [...mirror, ...mirror]);
  assertOwn("a mirror's get", keys.map(() => mirror.get("v/0")));

  await using stack = new AsyncDisposableStack();
  const watches = keys.map(() => stack.use(clerk.watch({ key: "v/0" }, { snapshot: "first" })));
  const nextEvents = (): Promise<unknown> => Promise.all(watches.map((watch) => watch.next()));
  assertOwn("the snapshots of watches", await nextEvents());
  for (let round = 0; round < 2; round++) {
    assertOwn("the changes of watches", await Promise.all([nextEvents(), clerk.put("v/0", stored)]));
  }
}

slow.test("own bytes: a Clerk over TCP, and a server's own", async () => {
  using stack = new DisposableStack();
  const dataDir = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  await using server = await KvServer.start({ dataDir, listen: "127.0.0.1:0" });
  await using remote = new Clerk([server.address]);
  await checkReads(remote);
  await using own = server.clerk();
  await checkReads(own);
});

slow.test("own bytes: a ShardClerk", () =>
  inWorld({ groups: [1], servers: 1 }, async (world) => {
    await world.controller().join(world.groups(1));
    await checkReads(world.clerk());
  }));
