/**
 * A real file system whose n-th operation fails, regardless of the kind of operation.
 *
 * @module
 */
import type { DirectoryLock, FileOptions, FileSystem, StorageFile } from "../../raft/common/ports/file_system.ts";
import { RealFileSystem } from "../../raft/common/platform/real_file_system.ts";

/** The error that the operating system reports. */
export type Errno = "EIO" | "ENOSPC";

/** Deno's messages for these errors. */
const messages: Readonly<Record<Errno, string>> = {
  EIO: "Input/output error (os error 5)",
  ENOSPC: "No space left on device (os error 28)",
};

export class FaultyFileSystem implements FileSystem {
  /** See {@link FileSystem.directory}. */
  readonly directory: string;
  /** The operation that failed, such as `write wal-….log`. Empty until the failure happens. */
  hit = "";
  readonly #real: RealFileSystem;
  readonly #errno: Errno;
  #toPass: number;

  /** `failing` is the number of the operation that fails, counting from 1. */
  constructor(directory: string, failing: number, errno: Errno) {
    this.directory = directory;
    this.#real = new RealFileSystem(directory);
    this.#toPass = failing;
    this.#errno = errno;
  }

  /** See {@link FileSystem.prepare}. */
  prepare(): Promise<void> {
    return this.#pass("prepare", "", () => this.#real.prepare());
  }

  /** See {@link FileSystem.lock}. */
  lock(): Promise<DirectoryLock> {
    return this.#real.lock();
  }

  /** See {@link FileSystem.list}. */
  list(): Promise<string[]> {
    return this.#pass("list", "", () => this.#real.list());
  }

  /** See {@link FileSystem.open}. */
  open(name: string, options: FileOptions = {}): Promise<StorageFile> {
    return this.#pass("open", name, async () => this.#wrap(name, await this.#real.open(name, options)));
  }

  /** See {@link FileSystem.rename}. */
  rename(from: string, to: string): Promise<void> {
    return this.#pass("rename", from, () => this.#real.rename(from, to));
  }

  /** See {@link FileSystem.remove}. */
  remove(name: string): Promise<void> {
    return this.#pass("remove", name, () => this.#real.remove(name));
  }

  /** See {@link FileSystem.syncDirectory}. */
  syncDirectory(): Promise<void> {
    return this.#pass("syncDirectory", "", () => this.#real.syncDirectory());
  }

  #wrap(name: string, file: StorageFile): StorageFile {
    return {
      size: () => this.#pass("size", name, () => file.size()),
      read: (offset, length) => this.#pass("read", name, () => file.read(offset, length)),
      write: (offset, bytes) =>
        // Half of the bytes are written before the error.
        this.#pass(
          "write",
          name,
          () => file.write(offset, bytes),
          () => file.write(offset, bytes.subarray(0, bytes.length >> 1)),
        ),
      truncate: (size) => this.#pass("truncate", name, () => file.truncate(size)),
      sync: () => this.#pass("sync", name, () => file.sync()),
      identity: () => this.#pass("identity", name, () => file.identity()),
      close: () => file.close(),
    };
  }

  async #pass<T>(
    operation: string,
    name: string,
    run: () => Promise<T>,
    before: () => Promise<void> = () => Promise.resolve(),
  ): Promise<T> {
    if (--this.#toPass !== 0) return await run();
    this.hit = `${operation} ${name}`;
    await before();
    throw new Error(messages[this.#errno]);
  }
}
