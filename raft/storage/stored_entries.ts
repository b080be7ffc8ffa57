/**
 * Streams the entries of a directory that `readDirectory` has checked, so that a tool's memory does not grow with the log.
 *
 * @module
 */
import type { Entry } from "../core/types.ts";
import { corruptError, type FileSystem } from "../common/ports/file_system.ts";
import type { ReadDirectory } from "./directory.ts";
import { WalReader } from "./wal_reader.ts";

/** The entries after a snapshot, in memory or on disk. */
type Suffix = Pick<ReadDirectory["state"], "suffix" | "evicted">;

/** Yields entries in order; by default, those after the newest snapshot. */
export async function* storedEntries(
  fileSystem: FileSystem,
  content: ReadDirectory,
  { suffix, evicted }: Suffix = content.state,
): AsyncGenerator<Entry> {
  const reader = new WalReader(fileSystem, content.log, null);
  for (const { first, last, term } of evicted?.runs ?? []) {
    const entries = await reader.read(first, { index: last, term });
    if (entries === null) {
      throw corruptError(fileSystem.directory, "the log", 0, `entries ${first} to ${last} can no longer be read`);
    }
    yield* entries;
  }
  yield* suffix;
}
