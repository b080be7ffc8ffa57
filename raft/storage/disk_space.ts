/**
 * Tells a full disk from all other failures of a write, after which the write can be repeated.
 *
 * A *write* that found no room has done no harm: its bytes were not synced, no message depended on them, and all durable bytes
 * are elsewhere in the file or in other files. So storage removes what there is of it, by truncating the log (`wal.ts`) or
 * deleting the new file, and repeats the write later.
 *
 * A failed *fsync* is final, even with ENOSPC, which delayed allocation makes possible: the kernel may have dropped the pages
 * and may report the next fsync as a success.
 *
 * @module
 */
import { type FileSystem, messageOf, type StorageFile } from "../ports/file_system.ts";
import { DiskFullError } from "./storage.ts";

/** ENOSPC and EDQUOT, as Deno, Node and Bun word them. */
const noRoom = /\bENOSPC\b|\bEDQUOT\b|\berror -?(?:28|122)\b/;

/** Returns the error to throw for a failed write: a {@link DiskFullError} if there was no room, else `error` itself. */
export function writeFailure(directory: string, error: unknown): unknown {
  if (!(error instanceof Error) || !noRoom.test(error.message)) return error;
  return new DiskFullError(
    `Cannot write to data directory ${directory}: ${
      messageOf(error)
    }. Free some space; the node goes on by itself then.`,
    error,
  );
}

/** Creates a file and calls `begin` with it. Removes the file again if there is no room for what `begin` writes. */
export async function createFile<T>(
  fileSystem: FileSystem,
  name: string,
  begin: (file: StorageFile) => Promise<T>,
): Promise<T> {
  let file: StorageFile;
  try {
    file = await fileSystem.open(name, { create: true });
  } catch (error) {
    throw writeFailure(fileSystem.directory, error);
  }
  try {
    return await begin(file);
  } catch (error) {
    file.close();
    if (error instanceof DiskFullError) await fileSystem.remove(name);
    throw error;
  }
}
