/**
 * The model of a node's stable storage. As in `raft/storage/`, the log and the snapshot are written independently, and a
 * restart combines them. A write is atomic, and what it has written is never lost.
 *
 * @module
 */
import type { PersistBatch } from "../../raft/core/ready.ts";
import {
  type Configuration,
  type Entry,
  type EntryId,
  type HardState,
  isSameEntry,
  type LogIndex,
  type SnapshotMeta,
  type Term,
} from "../../raft/core/types.ts";

/** The stored log. It may overlap the snapshot, end before it, or conflict with it. */
interface StoredLog {
  /** The entry before the first one. */
  readonly base: EntryId;
  readonly entries: readonly Entry[];
}

/** What survives a power failure. */
export interface Disk {
  readonly hardState: HardState;
  readonly snapshot: SnapshotMeta;
  readonly log: StoredLog;
  /** What a restart finds after the snapshot: the rest of the log, if that has the snapshot's last entry (Figure 13). */
  readonly entries: readonly Entry[];
}

/** Returns a disk whose log starts after the snapshot. */
export function diskWith(hardState: HardState, snapshot: SnapshotMeta, entries: readonly Entry[]): Disk {
  return { hardState, snapshot, log: { base: snapshot.last, entries }, entries };
}

/** Returns the disk after a write. */
export function withWrite(disk: Disk, { hardState, logStart, entries }: PersistBatch): Disk {
  const before = logStart === null ? disk.log : { base: logStart.last, entries: [] };
  const firstReplaced = entries[0]?.index ?? Infinity;
  const kept = before.entries.filter(({ index }) => index < firstReplaced);
  return combine(hardState ?? disk.hardState, disk.snapshot, { base: before.base, entries: [...kept, ...entries] });
}

/** Returns the disk with a snapshot, unless it has a later one. */
export function withSnapshot(disk: Disk, snapshot: SnapshotMeta): Disk {
  return snapshot.last.index > disk.snapshot.last.index ? combine(disk.hardState, snapshot, disk.log) : disk;
}

function combine(hardState: HardState, snapshot: SnapshotMeta, log: StoredLog): Disk {
  const { last } = snapshot;
  const continues = [log.base, ...log.entries].some((entry) => isSameEntry(entry, last));
  const entries = continues ? log.entries.filter(({ index }) => index > last.index) : [];
  return { hardState, snapshot, log, entries };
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
