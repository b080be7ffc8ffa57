/**
 * Keeps two saves from writing to one file, as when a slow cron job overlaps with the next.
 *
 * A save locks `FILE.lock.tmp` before it touches `FILE.tmp`, and deletes it while it still holds the lock. The operating
 * system releases the lock of a killed process, so a file that is left behind blocks nobody. The lock has a file of its
 * own, because on Windows and SMB it would block the save's own writes.
 *
 * Where files cannot be locked, a save goes on without the lock: an overlap is rarer than the need for a backup.
 *
 * @module
 */
import { rm, stat } from "node:fs/promises";
import { createFile } from "../common/platform/nonblocking_files.ts";
import { isHeld, isMissing } from "../common/platform/operating_system.ts";
import { lockFile } from "../common/platform/file_lock.ts";
import type { DirectoryLock } from "../common/ports/file_system.ts";

const noLock: DirectoryLock = { [Symbol.dispose](): void {} };

/** Locks the name `target`. Returns null if another save has it. */
export async function lockSave(target: string): Promise<AsyncDisposable | null> {
  const path = `${target}.lock.tmp`;
  try {
    await (await createFile(path)).close();
  } catch (error) {
    // If the directory cannot be written, the save reports that.
    return isHeld(error) ? null : { [Symbol.asyncDispose]: () => Promise.resolve() };
  }
  const inode = await inodeOf(path);
  const lock = await lockFile(path, "").catch(() => noLock);
  if (lock === null) return null;
  // A save that has just ended may have deleted the file that this one has locked.
  if (inode !== null && inode === await inodeOf(path)) return { [Symbol.asyncDispose]: () => release(path, lock) };
  lock[Symbol.dispose]();
  return null;
}

async function release(path: string, lock: DirectoryLock): Promise<void> {
  const isRemoved = await rm(path).then(() => true, () => false);
  lock[Symbol.dispose]();
  // Windows may refuse to delete an open file.
  if (!isRemoved) await rm(path).catch(() => {});
}

/** Returns null if the file is missing, and 0 if its number cannot be read. */
function inodeOf(path: string): Promise<number | null> {
  return stat(path).then(({ ino }) => ino, (error) => isMissing(error) ? null : 0);
}
