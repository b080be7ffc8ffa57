/** A node that saves its own snapshot while it receives one from the leader. */
import { assertEquals } from "@std/assert";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { snapshotNames } from "../../../raft/storage/snapshot_store.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { batch, collect, commands, owner, pattern, sendChunk, snapshotAt } from "./samples.ts";

Deno.test("a snapshot that is being saved is discarded if one that covers it arrives meanwhile", async () => {
  const [own, received] = [pattern(40, 1), pattern(40, 2)];
  for (const [index, newest, count] of [[4, own, 2], [5, received, 1], [6, received, 1]] as const) {
    const fileSystem = new CrashFileSystem();
    await using storage = await FileStorage.open({ ...owner, fileSystem });
    await storage.write(batch(commands(1, 6, 1)));
    const chunks = async function* (): AsyncGenerator<Uint8Array> {
      yield own;
      assertEquals(await sendChunk(storage, snapshotAt(index, 1), 0, received, true), { kind: "complete" });
    };
    await storage.saveSnapshot(snapshotAt(5, 1), chunks());
    assertEquals(await collect(storage.readSnapshot()), newest, `received index ${index}`);
    const names = await fileSystem.list();
    assertEquals([snapshotNames(names).length, names.filter((name) => name.endsWith(".tmp"))], [count, []]);
  }
});
