/**
 * Deals with files that another program has deleted while the node runs.
 *
 * @module
 */
import type { FileSystem } from "../common/ports/file_system.ts";

/** Deletes an obsolete file. One that has vanished must not stop the node. */
export async function removeIfPresent(fileSystem: FileSystem, name: string): Promise<void> {
  await fileSystem.remove(name).catch(async (error) => {
    if ((await fileSystem.list()).includes(name)) throw error;
  });
}
