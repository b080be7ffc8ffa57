/**
 * The empty file `verify-first` is a request for a *full start*, which verifies all files, and replays the log instead
 * of resuming from the spare.
 *
 * A node makes the request when it finds damage (`deferred_check.ts`), or when its state may be wrong
 * (`spare_starts.ts`). The file does not record the reason, so the spare is suspect in both cases. A full start clears
 * the request, unless it has the `quickStart` option and finds a spare. The request then lasts until that is replaced.
 *
 * @module
 */
import type { FileSystem } from "../common/ports/file_system.ts";
import { verifyFirstName } from "./file_names.ts";

/** Whether a directory with these files needs a full start. */
export function isFullStartRequested(names: readonly string[]): boolean {
  return names.includes(verifyFirstName);
}

/** Resolves when the request is durable. */
export async function requestFullStart(fileSystem: FileSystem): Promise<void> {
  if (isFullStartRequested(await fileSystem.list())) return;
  (await fileSystem.open(verifyFirstName, { create: true })).close();
  await fileSystem.syncDirectory();
}

/** Does not sync the directory: a request that returns after a crash only costs time. */
export function clearFullStartRequest(fileSystem: FileSystem): Promise<void> {
  return fileSystem.remove(verifyFirstName);
}
