/**
 * Deals with files that another program deletes, replaces or truncates while the node runs, as a clean-up of `*.log`
 * does. Writes to such a file still succeed, so the node checks its files every second, and before it closes
 * (`node/log/file_watch.ts`). A write costs no extra system call.
 *
 * | what is gone | what the storage does |
 * |---|---|
 * | the open segment, or a snapshot | *writes it back* from its descriptor, which still has every byte |
 * | `meta`, or the lock file | creates it again |
 * | an unfinished snapshot | fails that snapshot alone; the node, or its leader, repeats it |
 * | a segment that is being created | fails, and the node stops |
 * | an older segment, or the content of the open one | reports it as *lost*; the node saves a snapshot from memory |
 * | the directory, or its path leads to another | refuses writes as on a full disk, until the directory is back |
 *
 * Once a loss is noticed, no batch goes to that file. The batches that were acknowledged before are in the file that is
 * written back, or in the snapshot. A crash before either is durable loses them, and the next start reports damage.
 *
 * The node keeps serving reads and backups without its directory, because its memory may hold the only copy. It never
 * creates the directory again: the path belongs to the host.
 *
 * @module
 */
import { realClock } from "../common/ports/clock.ts";
import type { FileSystem, StorageFile } from "../common/ports/file_system.ts";
import { createFile, writeFailure } from "./disk_space.ts";
import { SteppedSync } from "./stepped_sync.ts";

const copyBytes = 512 * 1024;

/** Deletes an obsolete file. One that has vanished must not stop the node. */
export async function removeIfPresent(fileSystem: FileSystem, name: string): Promise<void> {
  await fileSystem.remove(name).catch(async (error) => {
    if ((await fileSystem.list()).includes(name)) throw error;
  });
}

/** The first `bytes` of an open file, and the names under which to write them. */
interface WriteBack {
  readonly source: StorageFile;
  readonly bytes: number;
  readonly temporary: string;
  readonly name: string;
}

/** Gives the content of an open file its name again, atomically and durably. A full disk changes nothing. */
export async function writeBack(fileSystem: FileSystem, { source, bytes, temporary, name }: WriteBack): Promise<void> {
  await createFile(fileSystem, temporary, async (file) => {
    const syncs = new SteppedSync(file, realClock);
    for (let offset = 0; offset < bytes; offset += copyBytes) {
      const chunk = await source.read(offset, Math.min(copyBytes, bytes - offset));
      await file.write(offset, chunk).catch((error) => Promise.reject(writeFailure(fileSystem.directory, error)));
      await syncs.wrote(chunk.length);
    }
    await syncs.finish();
    file.close();
  });
  await fileSystem.rename(temporary, name);
  await fileSystem.syncDirectory();
}
