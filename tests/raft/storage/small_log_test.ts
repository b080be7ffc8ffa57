/**
 * The disk usage of a frequently compacted log.
 *
 * @module
 */
import { assert } from "@std/assert";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { batch, commands, inChunks, owner, pattern, snapshotAt } from "./samples.ts";
import { slow } from "../../support/slow.ts";

slow.test("a log that is compacted whenever it exceeds 1,000 bytes takes at most 12 KiB on disk", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await FileStorage.open({ ...owner, fileSystem });
  await storage.write(batch([], { hardState: { currentTerm: 1, votedFor: null } }));
  for (let index = 1; index <= 5_000; index++) {
    await storage.write(batch(commands(index, index, 1)));
    if (storage.status().logBytes > 1_000) {
      await storage.saveSnapshot(snapshotAt(index, 1), inChunks(pattern(500), 100));
    }
    const logs = [...fileSystem.snapshot()].filter(([name]) => name.endsWith(".log"));
    const bytes = logs.reduce((sum, [, { length }]) => sum + length, 0);
    assert(bytes <= 12 * 1024, `${bytes} bytes in ${logs.length} files at entry ${index}`);
  }
});
