/**
 * Keeps the file of the last retired snapshot, so that the next snapshot can overwrite it. Deleting a large file stalls
 * every sync on some disks, for about a millisecond per megabyte.
 *
 * - The file waits under the name of an unfinished snapshot, so every release deletes it on open. That name is durable
 *   before the first byte changes, so no crash leaves a changed file under a snapshot's name.
 * - Old bytes never pass as new ones. The checksum of each record covers the index of its snapshot, and the new file is
 *   cut to its size, synced and verified before it gets its name.
 * - A file is overwritten only if the node has no read of it in flight, and if it is a plain file without a second name,
 *   such as an operator's link. Files that were set aside as damaged are never retired. Another program that still has
 *   the file open reads bytes that fail their checksums.
 * - The file takes the place of the next snapshot, so the peak size of the directory stays the same. It is deleted when
 *   the disk is short of space, a leader's snapshot arrives, files are written back, or the storage closes. It is not
 *   kept if the state has shrunk.
 *
 * @module
 */
import { defineThresholds } from "../common/hooks/thresholds.ts";
import type { FileSystem, StorageFile } from "../common/ports/file_system.ts";
import { savingName } from "./file_names.ts";
import { removeIfPresent } from "./missing_files.ts";

const thresholds = defineThresholds("retiredFile", {
  /** A smaller snapshot is deleted, because that stalls nothing. */
  minBytes: { normal: 8 * 1024 * 1024, tiny: 1 },
});

/** A snapshot that exceeds the newest by more than this factor is deleted, to return its space. */
const maxExcessFactor = 1.25;

/** The retired file of one directory. Calls of {@link keep} and {@link take} must not overlap with a save. */
export class RetiredFile {
  readonly #fileSystem: FileSystem;
  #bytes = 0;
  /** The last deletion. It never rejects. */
  #discarding: Promise<void> = Promise.resolve();

  constructor(fileSystem: FileSystem) {
    this.#fileSystem = fileSystem;
  }

  /** The size of the snapshot in the file; 0 if no file is kept. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Keeps the closed file of a snapshot of `bytes` if that is worthwhile, and deletes it otherwise. */
  async keep(name: string, bytes: number, newestBytes: number): Promise<void> {
    const isWorthwhile = bytes >= thresholds.minBytes && bytes <= maxExcessFactor * newestBytes;
    if (!isWorthwhile) return await removeIfPresent(this.#fileSystem, name);
    try {
      await this.#fileSystem.rename(name, savingName);
    } catch {
      // The file may have vanished, or the disk may be full.
      return await removeIfPresent(this.#fileSystem, name);
    }
    await this.#fileSystem.syncDirectory();
    this.#bytes = bytes;
  }

  /** Opens the file for overwriting. Returns null if the caller must create a new one. */
  async take(): Promise<StorageFile | null> {
    const isKept = this.#bytes > 0;
    this.#bytes = 0;
    await this.#discarding;
    if (!isKept) return null;
    const file = await this.#openPlainFile().catch(() => null);
    if (file?.hasOneName?.() === true) return file;
    file?.close();
    await this.#remove();
    return null;
  }

  /** Deletes the file, if one is kept. Never rejects: the next save or open deletes what is left. */
  discard(): Promise<void> {
    if (this.#bytes > 0) this.#discarding = this.#remove();
    this.#bytes = 0;
    return this.#discarding;
  }

  /** Returns null for a symbolic link, because the next start would not find a snapshot that is one. */
  async #openPlainFile(): Promise<StorageFile | null> {
    if (!(await this.#fileSystem.list()).includes(savingName)) return null;
    return await this.#fileSystem.open(savingName, { isOverwritten: true });
  }

  #remove(): Promise<void> {
    return this.#fileSystem.remove(savingName).catch(() => {});
  }
}
