/** Tests the in-memory server, which is a complete server that uses no files, ports or permissions. */
import { assertEquals, assertLess, assertRejects } from "@std/assert";
import { Clerk, ClerkError, KvServer } from "../../../kv/mod.ts";
import { MemoryPlatform } from "../../../raft/mod.ts";
import { slow } from "../../support/slow.ts";

const noPermissions = { permissions: "none" } as const;

Deno.test("an in-memory server needs no permissions, and works like any other server", noPermissions, async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await clerk.put("color", "blue");
  await clerk.append("color", "-green");
  assertEquals(await clerk.getWithVersion("color"), { value: "blue-green", version: 2 });
  assertEquals(await clerk.putIfVersion("color", "red", 1), { kind: "versionMismatch", version: 2 });
  assertEquals((await clerk.status(server.address)).role, "leader");
});

Deno.test("in-memory servers are separate, although they have the same address", async () => {
  await using one = await KvServer.inMemory();
  await using other = await KvServer.inMemory();
  assertEquals(one.address, other.address);
  await using clerk = one.clerk();
  await using otherClerk = other.clerk();
  await clerk.put("who", "one");
  assertEquals(await otherClerk.get("who"), "");
});

Deno.test("an in-memory server loses its data when it is disposed", async () => {
  const server = await KvServer.inMemory();
  await using clerk = server.clerk({ timeoutMs: 200 });
  await clerk.put("k", "v");
  await server[Symbol.asyncDispose]();
  const error = await assertRejects(() => clerk.get("k"), ClerkError);
  assertEquals(error.code, "timeout");
});

slow.test("snapshots compact an in-memory log, and a server restarted on the same platform recovers its data", async () => {
  const platform = new MemoryPlatform();
  const options = { id: "n1", listen: "127.0.0.1:1", peers: { n1: "127.0.0.1:1" }, dataDir: "n1", platform };
  const start = (): Promise<KvServer> => KvServer.start({ ...options, maxRaftState: 2_000 });
  {
    await using server = await start();
    await using clerk = server.clerk();
    for (let count = 0; count < 100; count++) await clerk.append("k", "x".repeat(50));
  }
  await using server = await start();
  await using clerk = server.clerk();
  assertEquals((await clerk.get("k")).length, 5_000);
  assertLess(0, server.status().snapshotIndex);
});

Deno.test("a Clerk from server.clerk() uses the port that the system assigned", async () => {
  const dataDir = await Deno.makeTempDir();
  try {
    await using server = await KvServer.start({
      id: "n1",
      listen: "127.0.0.1:0",
      peers: { n1: "127.0.0.1:0" },
      dataDir,
    });
    await using clerk = server.clerk();
    await using same = new Clerk([server.address]);
    await clerk.put("k", "v");
    assertEquals(await same.get("k"), "v");
  } finally {
    await Deno.remove(dataDir, { recursive: true });
  }
});

Deno.test("a key version is never reused, no matter how the key is deleted; versions start at 1 until a key is deleted", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await clerk.put("first", "");
  assertEquals((await clerk.getWithVersion("first")).version, 1);
  const deletions: Readonly<Record<string, () => Promise<unknown>>> = {
    delete: () => clerk.delete("k"),
    deletePrefix: () => clerk.deletePrefix("k"),
    transaction: () => clerk.transaction({ then: [{ kind: "delete", key: "k" }] }),
    rename: () => clerk.rename("k", "elsewhere"),
    "a revoked lease": async () => {
      const lease = await clerk.grantLease(600_000);
      await clerk.put("k", "", { lease });
      await clerk.revokeLease(lease);
    },
    "an expired lease": async () => {
      await clerk.put("k", "", { lease: await clerk.grantLease(500) });
      for await (const { version } of clerk.follow("k")) if (version === 0) break;
    },
  };
  for (const [name, deleteKey] of Object.entries(deletions)) {
    await clerk.put("k", "read by a client");
    const { version } = await clerk.getWithVersion("k");
    await deleteKey();
    assertEquals((await clerk.getWithVersion("k")).version, 0, name);
    await clerk.put("k", "another one");
    assertEquals((await clerk.putIfVersion("k", "overwritten", version)).kind, "versionMismatch", name);
    assertEquals(await clerk.get("k"), "another one");
  }
});
