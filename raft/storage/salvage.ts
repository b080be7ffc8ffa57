/**
 * Finds the states that the intact files of a damaged directory still give, when no other member can repair it. Such a
 * state is a snapshot, or the empty state, with the entries up to the first missing one. Later entries are never used:
 * they would give a state that never existed. Reading modifies no file.
 *
 * @module
 */
import { emptyConfiguration } from "../core/configuration.ts";
import {
  type Configuration,
  type Entry,
  type EntryId,
  type LogIndex,
  type NodeId,
  type SnapshotMeta,
  type Term,
  zeroEntryId,
} from "../core/types.ts";
import { importAdvice } from "../common/errors/advice.ts";
import { type FileSystem, isCorruptError, StorageError } from "../common/ports/file_system.ts";
import { isMediumError, skippingBadSectors } from "./bad_sectors.ts";
import { type LogRemains, readRemains } from "./damaged_log.ts";
import { latestConfiguration, readDirectory } from "./directory.ts";
import { metaName, parseSnapshotName, restoringName, segmentNumbers } from "./file_names.ts";
import { blankMeta, type Meta, readMeta } from "./meta.ts";
import { preambleBytes, readRecord, recordTypes } from "./record.ts";
import type { SnapshotFile } from "./snapshot_file.ts";
import { openSnapshots } from "./snapshot_store.ts";
import { openSpare } from "./spare_snapshot.ts";
import { readSegment, readSegmentHeader } from "./wal.ts";

/** Decodes entries one at a time, because there may be too many for the heap. */
type LazyEntries = () => IteratorObject<Entry>;

/** A snapshot with the consecutive intact entries after it. */
export interface LogPrefix {
  /** The snapshot's file; null for the empty state. */
  readonly file: SnapshotFile | null;
  readonly snapshot: SnapshotMeta;
  readonly entries: LazyEntries;
  /** The last entry, which may be that of the snapshot. */
  readonly last: EntryId;
  /** The first of the entries that another leader may have replaced in an unreadable write, or null. */
  readonly unconfirmedFrom: LogIndex | null;
}

/** What is left of a damaged directory. Disposing of it closes the snapshots. */
export interface Salvage extends Disposable {
  /** If the meta file is lost, this has only the member id. */
  readonly meta: Meta;
  readonly isMetaLost: boolean;
  /** The prefix from the newest intact snapshot. That may be a spare, which must be promoted before a recovery. */
  readonly newest: LogPrefix;
  /** The prefixes from earlier states that join up with it, newest first. */
  readonly older: readonly LogPrefix[];
  /** The last index that the node is known to have stored. */
  readonly lastIndex: LogIndex;
  /** The latest readable configuration, which may be among the lost entries. */
  readonly configuration: Configuration;
  /** The intact entries after the newest prefix. */
  readonly lost: LazyEntries;
  /** The highest term that any file mentions. */
  readonly term: Term;
  readonly remains: LogRemains;
}

const emptySnapshot: SnapshotMeta = { last: zeroEntryId, configuration: emptyConfiguration };

/** Reads a locked directory. Returns null if it is not a damaged data directory, and throws if no state is left. */
export async function readSalvage(disk: FileSystem): Promise<Salvage | null> {
  const names = await disk.list();
  if (!await isDamaged(disk, names)) return null;
  const fileSystem = skippingBadSectors(disk);
  const stored = names.includes(metaName) ? await readMeta(fileSystem).catch(nullIfDamage) : null;
  const meta = stored?.meta ?? blankMeta(await ownerOfLog(fileSystem, names));
  const intact = [...(await openSnapshots(fileSystem, names, meta.memberId)).intact];
  const close = (): void => intact.forEach((file) => file.close());
  try {
    const spare = await openSpare(fileSystem, names, meta, intact[0]?.snapshot.last.index ?? 0);
    if (spare !== null) intact.unshift(spare);
    const remains = await readRemains(fileSystem, meta.memberId, intact[0]?.snapshot.last ?? zeroEntryId);
    const [first = null, ...rest] = [...intact, null];
    const newest = prefixFrom(first, remains, meta.memberId);
    if (first === null && !newest.entries().some(({ kind }) => kind === "command")) {
      throw noStateError(disk.directory, "it has no intact snapshot, and its log breaks off before the first command");
    }
    const older = rest.map((file) => prefixFrom(file, remains, meta.memberId))
      .filter((prefix) => prefix.last.index >= newest.snapshot.last.index);
    const snapshots = names.flatMap((name) => parseSnapshotName(name) ?? []);
    if (spare !== null) snapshots.push(spare.snapshot.last);
    const runs = [...remains.former, remains.log].flatMap(({ runs }) => runs);
    const logEnd = remains.end?.last.index ?? Math.max(0, ...runs.map(({ last }) => last));
    const lost = intactAfter(newest.last.index, remains);
    const changes = [newest.entries(), lost()].flatMap((
      entries,
    ) => [...entries.filter(({ kind }) => kind === "configuration")]);
    return {
      meta,
      isMetaLost: stored === null,
      newest,
      older,
      lost,
      configuration: latestConfiguration({ snapshot: newest.snapshot, entries: changes }),
      lastIndex: Math.max(logEnd, ...snapshots.map(({ index }) => index)),
      term: Math.max(remains.end?.hardState.currentTerm ?? 0, ...[...runs, ...snapshots].map(({ term }) => term)),
      remains,
      [Symbol.dispose]: close,
    };
  } catch (error) {
    close();
    throw error;
  }
}

/** Whether it is worth calling {@link readSalvage} after this error in reading a directory. */
export async function mayBeDamage(fileSystem: FileSystem, error: unknown): Promise<boolean> {
  if (isCorruptError(error) || isMediumError(error)) return true;
  return lacksMeta(await fileSystem.list().catch(() => []));
}

function lacksMeta(names: readonly string[]): boolean {
  return !names.includes(metaName) && segmentNumbers(names).length > 0;
}

async function isDamaged(fileSystem: FileSystem, names: readonly string[]): Promise<boolean> {
  if (names.includes(restoringName)) return false;
  if (!names.includes(metaName)) return lacksMeta(names);
  const content = await readMeta(fileSystem).then(({ meta }) => readDirectory(fileSystem, meta)).catch(nullIfDamage);
  for (const file of content?.found.intact ?? []) file.close();
  return content === null;
}

function nullIfDamage(error: unknown): null {
  if (isCorruptError(error) || isMediumError(error)) return null;
  throw error;
}

function prefixFrom(file: SnapshotFile | null, remains: LogRemains, memberId: NodeId): LogPrefix {
  const snapshot = file?.snapshot ?? emptySnapshot;
  const logs = [...remains.former, remains.log];
  const indexes: LogIndex[] = [];
  let unconfirmedFrom: LogIndex | null = null;
  let { last, configuration } = snapshot;
  while (last.index < (remains.end?.last.index ?? Infinity)) {
    const index = last.index + 1;
    // A later write of an index replaces an earlier one.
    const log = logs.findLast(({ terms }) => terms.has(index));
    const entry = remains.entries.find({ index, term: log?.terms.get(index) ?? 0 });
    if (log === undefined || entry === undefined) break;
    // Nobody replaces a cluster's first entry, or the entries of its only voter.
    const isFinal = index === 1 || isOnlyVoter(configuration, memberId);
    const previousTerm = log.terms.get(last.index);
    const follows = previousTerm === undefined ? isFinal || entry.term === last.term : previousTerm === last.term;
    if (!follows) break;
    if (log !== remains.log && !isFinal) unconfirmedFrom ??= index;
    if (entry.kind === "configuration") configuration = entry.configuration;
    indexes.push(index);
    last = entry;
  }
  return { file, snapshot, entries: entriesAt(indexes, remains), last, unconfirmedFrom };
}

function intactAfter(keptIndex: LogIndex, remains: LogRemains): LazyEntries {
  const known = [...remains.former, remains.log].values().flatMap(({ terms }) => terms.keys());
  const later = new Set(known.filter((index) => index > keptIndex));
  return entriesAt([...later].sort((one, other) => one - other), remains);
}

/** Returns the last entry that was written at each index, unless it is damaged. */
function entriesAt(indexes: readonly LogIndex[], { former, log, entries }: LogRemains): LazyEntries {
  const logs = [...former, log];
  const termAt = (index: LogIndex): Term => logs.findLast(({ terms }) => terms.has(index))?.terms.get(index) ?? 0;
  return () =>
    indexes.values().map((index) => entries.find({ index, term: termAt(index) })).filter((entry) =>
      entry !== undefined
    );
}

function isOnlyVoter({ voters, outgoing }: Configuration, memberId: NodeId): boolean {
  return [...voters, ...outgoing].every((id) => id === memberId);
}

/** Returns the member id that the intact segment headers name. */
async function ownerOfLog(fileSystem: FileSystem, names: readonly string[]): Promise<NodeId> {
  const owners = new Set<NodeId>();
  for (const number of segmentNumbers(names)) {
    const first = readRecord(await readSegment(fileSystem, number), preambleBytes, preambleBytes, null);
    if (first.kind === "bad" || first.record.type !== recordTypes.segmentHeader) continue;
    owners.add(readSegmentHeader(first.record.payload).directoryId);
  }
  const [owner] = owners;
  if (owner !== undefined && owners.size === 1) return owner;
  throw noStateError(fileSystem.directory, "its meta file is lost, and its log does not name exactly one owner");
}

function noStateError(directory: string, reason: string): StorageError {
  return new StorageError(
    "corrupt",
    `Cannot salvage data directory ${directory}: no state is left, as ${reason}. Nothing was changed. ` +
      `${importAdvice}. Otherwise keep the directory, and use another member's or a backup`,
  );
}
