/**
 * Reads around the sectors for which a disk returns an error instead of wrong bytes.
 *
 * @module
 */
import { type FileSystem, StorageError, type StorageFile } from "../common/ports/file_system.ts";
import { messageOf } from "../common/errors/errors.ts";

const sectorBytes = 4096;

/** Whether an error is EIO, or was caused by it. A missing permission or a lack of descriptors is no damage. */
export function isMediumError(error: unknown): boolean {
  if (error instanceof StorageError) return error.cause !== undefined && isMediumError(error.cause);
  return Object(error).code === "EIO" || messageOf(error).includes("Input/output error");
}

/**
 * Returns a view in which unreadable sectors hold zeros, which the checksums expose as damage. The error may be
 * transient, so a node must not drop a write because of what this view shows.
 */
export function skippingBadSectors(fileSystem: FileSystem, onSkipped?: (name: string) => void): FileSystem {
  return {
    directory: fileSystem.directory,
    prepare: () => fileSystem.prepare(),
    lock: () => fileSystem.lock(),
    list: () => fileSystem.list(),
    open: async (name, options) => viewOf(await fileSystem.open(name, options), () => onSkipped?.(name)),
    rename: (from, to) => fileSystem.rename(from, to),
    remove: (name) => fileSystem.remove(name),
    syncDirectory: () => fileSystem.syncDirectory(),
  };
}

function viewOf(file: StorageFile, onSkipped: () => void): StorageFile {
  return {
    size: () => file.size(),
    read: async (offset, length, reusable) =>
      await tryRead(file, offset, length, reusable) ?? await readSectors(file, offset, length, onSkipped),
    write: (offset, bytes) => file.write(offset, bytes),
    truncate: (size) => file.truncate(size),
    sync: () => file.sync(),
    identity: () => file.identity(),
    formerIdentity: () => file.formerIdentity?.() ?? file.identity(),
    strictIdentity: () => file.strictIdentity?.() ?? Promise.resolve(null),
    close: () => file.close(),
  };
}

async function readSectors(
  file: StorageFile,
  start: number,
  length: number,
  onSkipped: () => void,
): Promise<Uint8Array> {
  const end = Math.min(start + length, await file.size());
  const bytes = new Uint8Array(Math.max(0, end - start));
  for (let offset = start; offset < end;) {
    const count = Math.min(sectorBytes - offset % sectorBytes, end - offset);
    const sector = await tryRead(file, offset, count);
    if (sector === null) onSkipped();
    else bytes.set(sector, offset - start);
    offset += count;
  }
  return bytes;
}

async function tryRead(file: StorageFile, ...range: Parameters<StorageFile["read"]>): Promise<Uint8Array | null> {
  try {
    return await file.read(...range);
  } catch (error) {
    if (isMediumError(error)) return null;
    throw error;
  }
}
