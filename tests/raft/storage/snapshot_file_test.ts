import { assertEquals } from "@std/assert";
import { SnapshotFileWriter } from "../../../raft/storage/snapshot_file.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { snapshotAt } from "./samples.ts";

Deno.test("a snapshot is written eight blocks at a time, and the remainder at the end", async () => {
  const block = new Uint8Array(64 * 1024);
  const fileSystem = new CrashFileSystem();
  const writer = await SnapshotFileWriter.create(fileSystem, "snapshot", "directory", snapshotAt(1, 1));
  const file = await fileSystem.open("snapshot");
  const writtenBlocks = async (): Promise<number> => Math.floor(await file.size() / block.length);
  for (let count = 1; count <= 17; count++) {
    await writer.write(block);
    assertEquals(await writtenBlocks(), count - count % 8);
  }
  await writer.finish();
  assertEquals(await writtenBlocks(), 17);
  file.close();
});
