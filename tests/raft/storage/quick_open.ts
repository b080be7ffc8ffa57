/**
 * Opens sample directories as a node does that resumes from its spare, so that the searches for damage and crashes
 * reach that path.
 *
 * @module
 */
import { assert } from "@std/assert";
import type { Entry } from "../../../raft/core/types.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import type { OpenOptions } from "../../../raft/storage/directory.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { configuration, inChunks, pattern } from "./samples.ts";

/** Opens a directory, however short its log. Spans end early, because one that reaches beyond the spare is not skimmed. */
export async function openQuickly(options: OpenOptions): Promise<FileStorage> {
  using _thresholds = setThresholds({ "spare.replayBytes": 1, "log.spanBytes": 400 });
  return await FileStorage.open({ ...options, quickStart: { resumesFromSpare: true, version: currentVersion } });
}

/** Saves a spare from which a node can resume. */
export async function saveSpare(storage: FileStorage, index: number, term: number): Promise<void> {
  const spare = { last: { index, term }, configuration: { ...configuration, version: currentVersion } };
  await storage.spares?.save(spare, inChunks(pattern(8), 8));
}

/** Returns all entries after the snapshot, including those that the open has left on disk. */
export async function allEntries(storage: FileStorage): Promise<Entry[]> {
  const { evicted, entries } = storage.initial;
  const loaded: Entry[] = [];
  for (const { first, last, term } of evicted?.runs ?? []) {
    const run = await storage.readEntries(first, { index: last, term });
    assert(run !== null, `the open has accepted entries ${first} to ${last}, which are unreadable`);
    loaded.push(...run);
  }
  return [...loaded, ...entries];
}
