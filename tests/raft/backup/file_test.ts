/** Tests saves that overlap, and the leftovers of a killed one. */
import { assertEquals, assertRejects } from "@std/assert";
import { BackupError, openBackup, saveFile } from "../../../raft/backup/file.ts";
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
