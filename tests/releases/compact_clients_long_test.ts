/** What the clients and tools of releases before cluster version 12 make of a compact store. */
import { assertEquals, assertRejects } from "@std/assert";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as tools from "../../kv/internal_node.ts";
import * as current from "../../mod.ts";
import * as raft from "../../raft/mod.ts";
import { freeAddress } from "../support/free_ports.ts";
import { needingHistory, sourcesOf } from "./history.ts";

type Release = typeof current & typeof raft & typeof tools;

async function importAll(release: string, parent: string): Promise<Release> {
  const sources = sourcesOf(release, parent);
  const files = ["mod.ts", "raft/mod.ts", "kv/machine/backup_reading.ts", "kv/shards/backup/save.ts"];
  return Object.assign({}, ...await Promise.all(files.map((file) => import(`${sources}/${file}`))));
}

function soleNode(dataDir: string) {
  const listen = freeAddress();
  return { id: "n1", listen, peers: { n1: listen }, dataDir, onEvent() {} };
}

const values = new Map<string, string | Uint8Array>([
  ["a@i/t/id é", "id é"],
  ["bytes", Uint8Array.of(0, 255)],
  ["key", "text"],
  ["keys", "я".repeat(50_000)],
]);

async function valuesOf(entries: AsyncIterable<current.SnapshotEntry>): Promise<typeof values> {
  return new Map(await Array.fromAsync(entries, ({ key, value }) => [key, value] as const));
}

for (const release of ["0.15.0", "0.16.0"]) {
  const { test } = needingHistory(release);

  test(`a client of ${release} exports and saves a compact store, and its tools refuse that backup`, async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "balsa-compact-"));
    const old = await importAll(release, folder.path);
    await using server = await current.KvServer.start(soleNode(join(folder.path, "n1")));
    await using clerk = new old.Clerk([server.address]);
    for (const [key, value] of values) await clerk.put(key, value, { ttlMs: 3_600_000 });
    assertEquals(await valuesOf(clerk.snapshot()), values);
    const ttls = await Array.fromAsync(clerk.snapshot({ prefix: "key", ttls: true }), ({ ttlMs = 0 }) => ttlMs > 0);
    assertEquals(ttls, [true, true]);
    assertEquals((await clerk.status(server.address)).hash, server.status().hash);

    const path = join(folder.path, "backup");
    await old.saveBackup(path, [server.address]);
    const backup = await raft.openBackup(path);
    assertEquals(await valuesOf(tools.entriesOf(backup)), values);
    assertEquals((await tools.contentsOf(backup))?.keys, values.size);
    const restored = soleNode(join(folder.path, "restored"));
    const { listen: _, onEvent: __, ...target } = restored;
    await assertRejects(() => old.entriesOf(backup).next());
    await assertRejects(() => old.contentsOf(backup));

    // Its restore does not read the store, and records too low a cluster version for it.
    await old.restoreBackup(await old.openBackup(path), target);
    await assertRejects(() => old.KvServer.start(restored), Error, "format 6");
    await assertRejects(() => current.KvServer.start(restored), Error, "restore the backup again");
    await Deno.remove(restored.dataDir, { recursive: true });
    await raft.restoreBackup(backup, target);
    await using again = await current.KvServer.start(restored);
    await using reader = new old.Clerk([again.address]);
    assertEquals(await valuesOf(reader.snapshot()), values);
  });

  test(`a client of ${release} saves a compact sharded store`, async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "balsa-compact-"));
    const old = await importAll(release, folder.path);
    const controllerNode = { ...soleNode(join(folder.path, "c1")), clusterName: "shard-controller" };
    await using _controller = await current.KvServer.start(controllerNode);
    const controllers = [controllerNode.listen];
    await using group = await current.ShardServer.start({
      ...soleNode(join(folder.path, "a1")),
      group: 1,
      controllers,
    });
    await using control = new current.ShardController(controllers, { shardCount: 8 });
    await control.join({ 1: [group.address] });
    await using clerk = new old.ShardClerk(controllers);
    for (const [key, value] of values) await clerk.put(key, value);

    const path = join(folder.path, "backup");
    await old.saveShardsBackup(path, controllers);
    assertEquals(await valuesOf(tools.entriesOfShards(await tools.openShardsBackup(path))), values);
  });
}
