/** Tests saves that overlap each other or a read, and the leftovers of a killed one. */
import { assertEquals, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { type Backup, BackupError, holdBackup, openBackup, saveFile } from "../../../raft/backup/file.ts";
import { nodeCrypto } from "../../../raft/common/platform/builtins.ts";
import { emptyState, TemporaryFolder } from "./files.ts";

Deno.test("backup file: of two overlapping saves, the first succeeds, and the second says why it does not", async () => {
  using folder = new TemporaryFolder();
  const path = `${folder.path}/backup`;
  const begun = Promise.withResolvers<void>();
  const mayEnd = Promise.withResolvers<void>();
  const first = saveFile(path, async () => {
    begun.resolve();
    await mayEnd.promise;
    return emptyState("first");
  }, {});
  await begun.promise;
  const saveAgain = () => saveFile(path, () => Promise.resolve(emptyState("second")), {});
  await assertRejects(saveAgain, BackupError, "another save to this file is running").finally(mayEnd.resolve);
  await first;
  assertEquals((await openBackup(path)).info.clusterId, "first");
  assertEquals((await saveAgain()).clusterId, "second");
  assertEquals(folder.names(), ["backup"]);
});

Deno.test("backup file: the files of a killed save block nobody, and a failed save leaves none", async () => {
  using folder = new TemporaryFolder();
  const path = `${folder.path}/backup`;
  for (const suffix of [".tmp", ".lock.tmp"]) await Deno.writeTextFile(path + suffix, "");
  await assertRejects(() => saveFile(path, () => Promise.reject(new Error("no node")), {}), BackupError, "no node");
  assertEquals(folder.names(), []);
});

/** Saves two backups of different sizes. `replace` renames the second over the first, as another node does. */
async function twoBackups(folder: TemporaryFolder): Promise<{ path: string; replace: () => void }> {
  const path = `${folder.path}/backup`;
  await saveFile(path, () => Promise.resolve(emptyState("first")), {});
  await saveFile(`${path}.next`, () => Promise.resolve(emptyState("the second")), {});
  return { path, replace: () => Deno.renameSync(`${path}.next`, path) };
}

const contentOf = async ({ chunks }: Pick<Backup, "chunks">) =>
  (await Array.fromAsync(chunks())).flatMap((chunk) => [...chunk]);
const emptyContent = () => contentOf({ chunks: () => emptyState("").chunks });

Deno.test("backup file: one that is replaced during its check is not called damaged", async () => {
  using folder = new TemporaryFolder();
  const { path, replace } = await twoBackups(folder);
  const { createHash } = nodeCrypto();
  // The hash is created between the reads of the head and of the rest.
  using _replacing = stub(nodeCrypto(), "createHash", (algorithm: string) => {
    replace();
    return createHash(algorithm);
  });
  assertEquals((await openBackup(path)).info.clusterId, "first");
  assertEquals(folder.names(), ["backup"]);
});

Deno.test("backup file: one that is replaced after its check yields no unchecked bytes", async () => {
  using folder = new TemporaryFolder();
  const { path, replace } = await twoBackups(folder);
  const opened = await openBackup(path);
  await using held = await holdBackup(path);
  replace();
  assertEquals(await contentOf(held), await emptyContent());
  await assertRejects(() => contentOf(opened), BackupError, "it has been replaced since it was checked; open it again");
  assertEquals(await contentOf(await openBackup(path)), await emptyContent());
});
