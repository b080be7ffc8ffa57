/**
 * Detects a program's file that has one of the names in `file_names.ts`, before a node replaces it.
 *
 * @module
 */
import { type FileSystem, StorageError } from "../common/ports/file_system.ts";
import {
  damagedPrefix,
  metaName,
  restoringName,
  segmentNumbers,
  syncMarkerName,
  unfinishedMetaName,
  verifyFirstName,
} from "./file_names.ts";
import { magics } from "./record.ts";

/** How the files begin whose names a program might choose too. Markers are empty. */
const beginnings: ReadonlyMap<string, string> = new Map([
  [restoringName, ""],
  [verifyFirstName, ""],
  [metaName, magics.meta],
  [unfinishedMetaName, magics.meta],
  [syncMarkerName, magics.syncMarker],
]);

/** Throws if one of `names` is reserved for a node's file, and no node has written it. Modifies no file. */
export async function checkReservedNames(fileSystem: FileSystem, names: readonly string[]): Promise<void> {
  // A node creates its log first. From then on, unknown bytes in its files are damage or a torn write.
  const wasUsed = segmentNumbers(names).length > 0 ||
    names.some((name) => name === restoringName || name.startsWith(damagedPrefix));
  for (const [name, expected] of beginnings) {
    if (!names.includes(name)) continue;
    if (wasUsed && expected !== "") continue;
    const found = await beginningOf(fileSystem, name);
    if (found === "" || found === expected) continue;
    throw new StorageError(
      "foreign",
      `Cannot open data directory ${fileSystem.directory}: its file "${name}" was not written by Balsa, and a node ` +
        "needs that name. Rename the file, or give the node a directory of its own.",
    );
  }
}

async function beginningOf(fileSystem: FileSystem, name: string): Promise<string> {
  const file = await fileSystem.open(name);
  try {
    return String.fromCharCode(...await file.read(0, magics.meta.length));
  } finally {
    file.close();
  }
}
