/**
 * The model of a node's stable storage. A write is atomic, and what it has written is never lost.
 *
 * @module
 */
import type { PersistBatch } from "../../raft/core/ready.ts";
import type { Configuration, Entry, EntryId, HardState, LogIndex, SnapshotMeta, Term } from "../../raft/core/types.ts";

/** What survives a power failure. */
export interface Disk {
  readonly hardState: HardState;
  readonly snapshot: SnapshotMeta;
  /** The entries after the snapshot. */
  readonly entries: readonly Entry[];
}

/** Returns the disk after a write. */
export function withWrite(disk: Disk, { hardState, logStart, entries }: PersistBatch): Disk {
  const firstReplaced = logStart === null ? entries[0]?.index ?? Infinity : 0;
  const kept = disk.entries.filter(({ index }) => index < firstReplaced);
  return { hardState: hardState ?? disk.hardState, snapshot: disk.snapshot, entries: [...kept, ...entries] };
}

/** Returns the disk with a snapshot. Later entries stay only if the log has its last entry (Figure 13). */
export function withSnapshot(disk: Disk, snapshot: SnapshotMeta): Disk {
  const { last } = snapshot;
  if (last.index <= disk.snapshot.last.index) return disk;
  const isPrefix = termOnDisk(disk, last.index) === last.term;
  const entries = isPrefix ? disk.entries.filter(({ index }) => index > last.index) : [];
  return { hardState: disk.hardState, snapshot, entries };
}

/** Returns the term of an entry after the snapshot; undefined if there is no such entry. */
export function termOnDisk({ snapshot, entries }: Disk, index: LogIndex): Term | undefined {
  return entries[index - snapshot.last.index - 1]?.term;
}

/** Returns the last entry. */
export function lastOf({ snapshot, entries }: Disk): EntryId {
  return entries.at(-1) ?? snapshot.last;
}

/** Returns the last configuration. */
export function configurationOf({ snapshot, entries }: Disk): Configuration {
  return entries.findLast((entry) => entry.kind === "configuration")?.configuration ?? snapshot.configuration;
}
