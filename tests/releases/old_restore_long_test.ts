/** What the offline tools of releases before cluster version 12 make of a later backup. */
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
  const files = ["mod.ts", "raft/mod.ts", "kv/machine/backup_reading.ts"];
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

  test(`the tools of ${release} refuse a later backup, and a node refuses what they restore from it`, async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "balsa-compact-"));
    const old = await importAll(release, folder.path);
    await using server = await current.KvServer.start(soleNode(join(folder.path, "n1")));
    await using clerk = new current.Clerk([server.address]);
    for (const [key, value] of values) await clerk.put(key, value, { ttlMs: 3_600_000 });

    const path = join(folder.path, "backup");
    await raft.saveBackup(path, [server.address]);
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
    await using reader = new current.Clerk([again.address]);
    assertEquals(await valuesOf(reader.snapshot()), values);
  });
}
