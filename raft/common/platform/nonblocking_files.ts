/**
 * File operations for a directory that may hang, such as a network mount that stores backups. The operations run in the
 * thread pool, so a hang does not block the event loop.
 *
 * On Deno, this module avoids `node:fs/promises`. In Deno 2.9, its `write` and its recursive `mkdir` look asynchronous,
 * but make system calls on the main thread. A hung mount would then freeze the whole node.
 *
 * @module
 */
import { mkdir, open } from "node:fs/promises";
import { flushDriveCache } from "./drive_cache.ts";

/** A file that is written from start to end. */
export interface OutputFile {
  /** Appends the bytes, or only the first part of them. Returns the number of bytes written. */
  write(bytes: Uint8Array): Promise<number>;
  /** Makes the content durable. */
  sync(): Promise<void>;
  /** Closes the file. */
  close(): void | Promise<void>;
}

/** Creates a file with mode 0600, or truncates an existing one. */
export async function createFile(path: string): Promise<OutputFile> {
  if (typeof Deno !== "undefined") {
    return await Deno.open(path, { write: true, create: true, truncate: true, mode: 0o600 });
  }
  const file = await open(path, "w", 0o600);
  return {
    write: async (bytes) => (await file.write(bytes)).bytesWritten,
    sync: () => file.sync().then(() => flushDriveCache(file.fd)),
    close: () => file.close(),
  };
}

/** Creates a directory and its missing ancestors with mode 0700, unless it exists. */
export async function createDirectory(path: string): Promise<void> {
  await (typeof Deno === "undefined" ? mkdir : Deno.mkdir)(path, { recursive: true, mode: 0o700 });
}
