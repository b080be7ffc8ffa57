/**
 * Creates a golden data directory in the current format: `deno run -A tests/kv/golden/make.ts DIR`. Run this script
 * once for each new format, and describe the directory's contents in `tests/kv/golden_test.ts`.
 *
 * @module
 */
import { Clerk, KvServer } from "../../../kv/mod.ts";

const [dataDir = ""] = Deno.args;
const address = "127.0.0.1:7001";
const options = { id: "n1", listen: address, peers: { n1: address }, dataDir };

{
  await using server = await KvServer.start({ ...options, maxRaftState: 2_000 });
  await using clerk = new Clerk([address]);
  for (let round = 0; server.status().snapshotIndex === 0; round++) {
    for (let key = 0; key < 10; key++) await clerk.put(`key${key}`, `value ${round}${key}`);
  }
}

// Take no more snapshots from here on, so that the log has a command of every kind after the last snapshot.
await using _server = await KvServer.start({ ...options, maxRaftState: -1 });
await using clerk = new Clerk([address]);
await clerk.put("color", "blue");
await clerk.append("color", "-green");
await clerk.put("bytes", new Uint8Array([0, 1, 254, 255]));
await clerk.increment("count", -7);
await Promise.all(Array.from({ length: 25 }, (_, at) => clerk.append("log", at === 0 ? "one " : "more ")));
await clerk.putIfVersion("key4", "four", (await clerk.getWithVersion("key4")).version);
await clerk.delete("key3");
await clerk.rename("key2", "key3");
await clerk.transaction({
  compare: [{ key: "color", value: "blue-green" }, { key: "missing", version: 0 }],
  then: [{ kind: "put", key: "key5", value: "five" }, { kind: "delete", key: "key6" }],
});
await clerk.put("temporary/1", "");
await clerk.deletePrefix("temporary/");

await using sessionless = new Clerk([address], { sessions: false });
await sessionless.putIfVersion("key0", "zero", (await sessionless.getWithVersion("key0")).version);

const revoked = await clerk.grantLease(60_000);
await clerk.put("key1", "leased", { lease: revoked });
await clerk.keepLeaseAlive(revoked);
await clerk.revokeLease(revoked);
await clerk.put("ends with its lease", "", { lease: await clerk.grantLease(100) });
while (await clerk.count({ prefix: "ends" }) > 0);

const released = await clerk.acquireLock("released", 1_000);
if (released.kind === "acquired") await clerk.releaseLock("released", released.token);
const held = await clerk.acquireLock("backup", 3_600_000);
if (held.kind === "acquired") await clerk.renewLock("backup", held.token);
