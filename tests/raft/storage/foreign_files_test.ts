/** Tests that a node leaves the other files in its directory alone. */
import { assertEquals, assertRejects } from "@std/assert";
import { KvServer } from "../../../mod.ts";
import { RealFileSystem } from "../../../raft/common/platform/real_file_system.ts";
import { openBackup, restoreBackup, saveBackup } from "../../../raft/rsm/admin/backup.ts";
import { setAside } from "../../../raft/storage/directory.ts";
import { LocalShards } from "../../../shell/process/local_cluster.ts";
import { slow } from "../../support/slow.ts";

const lookalikes = [".DS_Store", ".gitkeep", "a.tmp", "lock", "snapshot-1-1.snap", "wal-1.log", "wal-1.tmp"];
const start = (dataDir: string) => KvServer.start({ dataDir, listen: "127.0.0.1:0", onEvent() {} });

/** Returns a directory whose files contain their names. */
function directoryWith(names: string[]) {
  const path = Deno.makeTempDirSync();
  for (const name of names) Deno.writeTextFileSync(`${path}/${name}`, name);
  return {
    path,
    files: new RealFileSystem(path),
    assertKept: () => assertEquals(names.map((name) => Deno.readTextFileSync(`${path}/${name}`)), names),
    [Symbol.dispose]: () => Deno.removeSync(path, { recursive: true }),
  };
}

async function increment(dataDir: string, backupPath?: string): Promise<number> {
  await using server = await start(dataDir);
  await using clerk = server.clerk();
  const count = await clerk.increment("count");
  await assertRejects(() => start(dataDir), Error, "held by process");
  if (backupPath) await saveBackup(backupPath, [server.address]);
  return count;
}

slow.test("foreign files: starting, restarting and setting aside keep them", async () => {
  using directory = directoryWith(lookalikes);
  assertEquals([await increment(directory.path), await increment(directory.path)], [1, 2]);
  await setAside(directory.files, "1");
  assertEquals(await increment(directory.path), 1);
  directory.assertKept();
});

Deno.test("foreign files: one with a reserved name is reported and kept", async () => {
  for (const name of ["meta", "meta.tmp", "sync-marker", "restoring", "verify-first"]) {
    using directory = directoryWith([name]);
    await assertRejects(() => increment(directory.path), Error, `"${name}" was not written by Balsa`);
    directory.assertKept();
  }
  using directory = directoryWith(["ports.json"]);
  const shards = { dataDir: directory.path, firstPort: 0, groups: 1, nodes: 1, shardCount: 2, onLost() {} };
  await assertRejects(() => LocalShards.start(shards).then((started) => started.stop()), Error, "not written by Balsa");
  directory.assertKept();
});

slow.test("foreign files: they block no restore, and a failed restore keeps them", async () => {
  using source = directoryWith([]);
  await increment(source.path, `${source.path}/backup`);
  const backup = await openBackup(`${source.path}/backup`);
  using target = directoryWith(lookalikes);
  const options = { id: "n1", peers: { n1: "127.0.0.1:1" }, dataDir: target.path };
  const chunks = () => {
    throw new Error("unreadable");
  };
  await assertRejects(() => restoreBackup({ ...backup, chunks }, options), Error, "unreadable");
  assertEquals(await target.files.list(), lookalikes);
  await restoreBackup(backup, options);
  assertEquals(await increment(target.path), 2);

  // Neither a program's file nor a restore in progress counts as an interrupted restore.
  const marker = `${target.path}/restoring`;
  Deno.writeTextFileSync(marker, "notes");
  await assertRejects(() => restoreBackup(backup, options), Error, "not written by Balsa");
  Deno.writeTextFileSync(marker, "");
  {
    using _lock = await target.files.lock();
    await assertRejects(() => restoreBackup(backup, options), Error, "held by process");
  }
  Deno.removeSync(marker);
  assertEquals(await increment(target.path), 3);
  target.assertKept();
});
