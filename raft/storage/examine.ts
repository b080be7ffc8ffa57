/**
 * Produces a report for operators: what the files of a data directory contain, what is damaged, and how to fix the
 * damage. The examination modifies no file, and does not stop at the first damage.
 *
 * @module
 */
import type { Configuration, EntryId, HardState, LogIndex, SnapshotMeta } from "../core/types.ts";
import { CborReader } from "../common/encoding/cbor_reader.ts";
import { CborError } from "../common/encoding/cbor_value.ts";
import { readEntry } from "../common/encoding/entry_codec.ts";
import { shellWord } from "../common/errors/advice.ts";
import { type DamagedPlace, type FileSystem, StorageError } from "../common/ports/file_system.ts";
import { messageOf } from "../common/errors/errors.ts";
import { type DamagedLog, describeMissing, missingEntries, readDamagedLog } from "./damaged_log.ts";
import { configurationOf, isSetAside, lastEntryOf, readDirectory } from "./directory.ts";
import {
  metaName,
  parseSnapshotName,
  parseSpareName,
  restoringName,
  segmentName,
  segmentNumbers,
  syncMarkerName,
} from "./file_names.ts";
import type { TermRun } from "./known_log.ts";
import { type Meta, readMeta } from "./meta.ts";
import { recordTypes, type StoredRecord } from "./record.ts";
import { type ScannedBatch, SegmentScan } from "./segment_scan.ts";
import { SnapshotFile } from "./snapshot_file.ts";
import { snapshotNames } from "./snapshot_store.ts";
import { spareNames } from "./spare_snapshot.ts";
import { readSyncMarker } from "./sync_marker.ts";
import { readHardState, readSegment, readSegmentHeader } from "./wal.ts";
import type { TornTail } from "./wal_recovery.ts";

/** A problem in a directory. */
export interface DirectoryProblem extends DamagedPlace {
  /** How to fix it. */
  readonly remedy: string;
}

/** One record of the log. */
export interface RecordReport {
  /** The byte offset of the record in the file. */
  readonly offset: number;
  /** The size of the record in bytes, including header and padding. */
  readonly bytes: number;
  /** The record type. */
  readonly type: string;
  /** Number of the record's batch. A batch is a group of records that are made durable by one fsync. */
  readonly batch: number;
  /** A human-readable description of the record's content. */
  readonly content: string;
}

/** One segment of the log. */
export interface SegmentReport {
  /** The file name. */
  readonly name: string;
  /** The file size in bytes. */
  readonly bytes: number;
  /** The number of complete batches. */
  readonly batches: number;
  /** The records of the complete batches. */
  readonly records: readonly RecordReport[];
}

/** One snapshot. */
export interface SnapshotReport {
  /** The file name. */
  readonly name: string;
  /** The snapshot's last entry and configuration, or null if its header cannot be read. */
  readonly snapshot: SnapshotMeta | null;
  /** The size of the snapshot's data in bytes. */
  readonly bytes: number;
  /** Whether all checksums in the file match. */
  readonly isIntact: boolean;
}

/** How the node can repair a damaged directory on its next start. */
export interface RepairReport extends Pick<DamagedLog, "last" | "hardState" | "isTailUncertain"> {
  /** The entries that other members must supply, as inclusive ranges. Empty if all entries are readable. */
  readonly missing: readonly (readonly [LogIndex, LogIndex])[];
}

/** Report on a directory. */
export interface DirectoryReport {
  /** The directory. */
  readonly directory: string;
  /** The member id and cluster id; null if they cannot be read. */
  readonly meta: Meta | null;
  /** The log's segments, oldest first. */
  readonly segments: readonly SegmentReport[];
  /** The snapshots, newest first, including the spare. */
  readonly snapshots: readonly SnapshotReport[];
  /** The content of the sync marker, a file that records the last durable batch; null if it is missing or damaged. */
  readonly syncMarker: { readonly batch: number; readonly last: EntryId } | null;
  /** The state from which a node would start, or null if a node cannot start from this directory. */
  readonly state: {
    readonly hardState: HardState;
    readonly snapshot: EntryId;
    readonly last: EntryId;
    readonly configuration: Configuration;
    /** The terms of the snapshot's last entry and of all entries after it, in ascending order. */
    readonly terms: readonly TermRun[];
  } | null;
  /** A write that was interrupted by a crash. The node drops it on the next start. It does not count as damage. */
  readonly torn: TornTail | null;
  /** Whether the sync marker proves that the torn write was not acknowledged. */
  readonly isConfirmed: boolean;
  /** How the directory can be repaired; null if it is intact, or if the missing entries cannot be identified. */
  readonly repair: RepairReport | null;
  /** Files that were renamed to `damaged-…`, and files that Balsa does not recognize. */
  readonly otherFiles: readonly string[];
  /** All problems; empty for an intact directory. */
  readonly problems: readonly DirectoryProblem[];
}

/** A report that lists no records, so that its size does not depend on the length of the log. */
export interface DirectorySummary extends DirectoryReport {
  /** The number of records in the complete batches. */
  readonly recordCount: number;
}

/**
 * Examines a directory that is not in use by a node. Throws a {@link StorageError} only if the directory cannot be read
 * at all.
 */
export async function examineDirectory(fileSystem: FileSystem): Promise<DirectoryReport> {
  using _lock = await lockToRead(fileSystem);
  return await new Examination(fileSystem, await listDirectory(fileSystem), { listsRecords: true }).run();
}

/** Like {@link examineDirectory}, with the same checks. */
export async function summarizeDirectory(fileSystem: FileSystem): Promise<DirectorySummary> {
  using _lock = await lockToRead(fileSystem);
  const examination = new Examination(fileSystem, await listDirectory(fileSystem), { listsRecords: false });
  const report = await examination.run();
  return { ...report, recordCount: examination.recordCount };
}

async function listDirectory(fileSystem: FileSystem): Promise<string[]> {
  try {
    return await fileSystem.list();
  } catch (error) {
    throw new StorageError("io", `Cannot read directory ${fileSystem.directory}: ${messageOf(error)}`, error);
  }
}

/** Keeps a node from opening the directory while it is read. Creates no file. Throws if a node has it open. */
export async function lockToRead(fileSystem: FileSystem): Promise<Disposable | null> {
  // A directory without a lock file was never opened, or is a copy. Locking it would create the lock file.
  if (!(await listDirectory(fileSystem)).includes("lock")) return null;
  try {
    return await fileSystem.lock();
  } catch (error) {
    if (error instanceof StorageError) throw error;
    throw new StorageError("locked", `${messageOf(error)}; stop the node first`, error);
  }
}

class Examination {
  recordCount = 0;
  readonly #listsRecords: boolean;
  readonly #fileSystem: FileSystem;
  readonly #names: readonly string[];
  /**
   * The problems found so far. Most get their remedy only when the examination ends, because the remedy depends on the
   * state of all files.
   */
  readonly #problems: (Omit<DirectoryProblem, "remedy"> & Partial<DirectoryProblem>)[] = [];
  #meta: Meta | null = null;

  constructor(fileSystem: FileSystem, names: readonly string[], { listsRecords }: { listsRecords: boolean }) {
    this.#listsRecords = listsRecords;
    this.#fileSystem = fileSystem;
    this.#names = names;
  }

  async run(): Promise<DirectoryReport> {
    const names = this.#names;
    this.#meta = await this.#attempt(metaName, () => this.#readMeta());
    const segments: SegmentReport[] = [];
    for (const number of segmentNumbers(names)) {
      const segment = await this.#attempt(segmentName(number), () => this.#segment(number));
      if (segment !== null) segments.push(segment);
    }
    const snapshots: SnapshotReport[] = [];
    for (const name of [...spareNames(names), ...snapshotNames(names)]) snapshots.push(await this.#snapshot(name));
    const note = await this.#syncMarker();
    const recovered = this.#meta === null ? null : await this.#checkRecovery(this.#meta);
    const damaged = recovered === null && this.#meta !== null ? await readDamagedLog(this.#fileSystem) : null;
    const repair = damaged === null ? null : {
      missing: missingEntries(damaged),
      last: damaged.last,
      hardState: damaged.hardState,
      isTailUncertain: damaged.isTailUncertain,
    };
    if (names.includes(restoringName)) {
      const remedy = "Run balsa snapshot restore again, with the same directory";
      this.#problems.push({ file: restoringName, offset: 0, found: "the restore of a backup was interrupted", remedy });
    }
    const known = new Set([
      restoringName,
      metaName,
      syncMarkerName,
      "lock",
      ...segments.map(({ name }) => name),
      ...snapshots.map(({ name }) => name),
    ]);
    return {
      directory: this.#fileSystem.directory,
      meta: this.#meta,
      segments,
      snapshots,
      syncMarker: note,
      state: recovered?.state ?? null,
      torn: recovered?.torn ?? null,
      isConfirmed: recovered?.isConfirmed ?? false,
      repair,
      otherFiles: names.filter((name) => !known.has(name) && (isSetAside(name) || segmentNumbers([name]).length === 0)),
      problems: this.#problems.map((problem) => ({
        remedy: recovered !== null && parseSpareName(problem.file) !== null
          ? "The other files hold the same state: the next start keeps this one as damaged-…"
          : remedyOf(this.#fileSystem.directory, damaged),
        ...problem,
      })),
    };
  }

  async #readMeta(): Promise<Meta | null> {
    if (this.#names.includes(metaName)) {
      const { meta, isWhole } = await readMeta(this.#fileSystem);
      const remedy = "The next start repairs the file from its intact half";
      if (!isWhole) this.#problems.push({ file: metaName, offset: 0, found: "one of its halves is damaged", remedy });
      return meta;
    }
    const found = this.#names.length === 0 ? "the directory is empty" : "the file is missing";
    this.#add({ file: metaName, offset: 0, found });
    return null;
  }

  async #segment(number: number): Promise<SegmentReport> {
    const name = segmentName(number);
    const bytes = await readSegment(this.#fileSystem, number);
    const records: RecordReport[] = [];
    let batches = 0;
    let recordCount = 0;
    for (const batch of new SegmentScan(bytes, this.#fileSystem.directory, name)) {
      // A description also proves that the record can be decoded.
      const described = describeBatch(batch);
      if (this.#listsRecords) records.push(...described);
      recordCount += described.length;
      batches++;
    }
    this.recordCount += recordCount;
    return { name, bytes: bytes.length, batches, records };
  }

  async #snapshot(name: string): Promise<SnapshotReport> {
    const last = parseSnapshotName(name) ?? parseSpareName(name);
    const opened = last === null || this.#meta === null
      ? null
      : await this.#attempt(name, () => SnapshotFile.open(this.#fileSystem, name, this.#meta?.memberId ?? "", last));
    if (opened === null) return { name, snapshot: null, bytes: 0, isIntact: false };
    try {
      const isIntact = await this.#attempt(name, async () => {
        await opened.verify();
        return true;
      });
      return { name, snapshot: opened.snapshot, bytes: opened.bytes, isIntact: isIntact === true };
    } finally {
      opened.close();
    }
  }

  async #syncMarker(): Promise<DirectoryReport["syncMarker"]> {
    const memberId = this.#meta?.memberId ?? "";
    const note = await this.#attempt(syncMarkerName, () => readSyncMarker(this.#fileSystem, this.#names, memberId));
    if (note !== null) return { batch: note.batch, last: note.last };
    if (this.#meta !== null) {
      const found = this.#names.includes(syncMarkerName) ? "it holds no intact record" : "the file is missing";
      const remedy = "The next start recreates the file, but the information about where the log ended is lost";
      this.#problems.push({ file: syncMarkerName, offset: 0, found, remedy });
    }
    return null;
  }

  /** Checks the directory as a whole, as a node does on startup. */
  #checkRecovery(meta: Meta): Promise<Pick<DirectoryReport, "state" | "torn" | "isConfirmed"> | null> {
    return this.#attempt("the log", async () => {
      const content = await readDirectory(this.#fileSystem, meta);
      const { found, log, state } = content;
      for (const file of found.intact) file.close();
      return {
        state: {
          hardState: log.hardState,
          snapshot: state.snapshot.last,
          last: lastEntryOf({ ...state, entries: state.suffix }),
          configuration: configurationOf(content),
          terms: termsOf(state.snapshot.last, state.evicted?.runs ?? []),
        },
        torn: log.torn,
        isConfirmed: log.unproven === null,
      };
    });
  }

  /** Runs one check. If it throws a storage or decoding error, records the problem and returns null. */
  async #attempt<T>(file: string, check: () => Promise<T>): Promise<T | null> {
    try {
      return await check();
    } catch (error) {
      if (!(error instanceof StorageError) && !(error instanceof CborError)) throw error;
      const place = error instanceof StorageError ? error.place : null;
      this.#add(place ?? { file, offset: 0, found: error.message });
      return null;
    }
  }

  #add(place: DamagedPlace): void {
    const { file, offset, found } = place;
    if (this.#problems.some((known) => known.file === file && known.offset === offset && known.found === found)) return;
    this.#problems.push({ file, offset, found });
  }
}

/** Returns what an operator can do about damage. `damaged` is null if the missing entries cannot be identified. */
function remedyOf(directory: string, damaged: DamagedLog | null): string {
  const missing = damaged === null ? [] : missingEntries(damaged);
  if (damaged !== null && missing.length === 0) {
    const found = damaged.isTailUncertain
      ? `Everything up to entry ${damaged.last.index} can still be read, and later entries may have been acknowledged: ` +
        `the next start asks the other members (if there are any) for those entries, then`
      : "Everything can still be read: the next start";
    return `${found} rewrites the log, and keeps these files as damaged-…`;
  }
  const { voters = [], learners = [] } = damaged?.configuration ?? {};
  const salvage = `\`balsa disk recover ${shellWord(directory)}\` says what can be kept`;
  if (voters.length === 1 && learners.length === 0) return `There is no other member to repair it from: ${salvage}`;
  const startEmpty =
    "keeps these files as damaged-…, starts with an empty directory and catches up. If a majority of the nodes " +
    `is damaged, do not start any of them. If this is the only copy, ${salvage}`;
  if (damaged === null) return `Start the node while a majority of the other members is up. It then ${startEmpty}`;
  return `Start the node. It fetches ${describeMissing(missing)} of ${damaged.last.index} from any member that ` +
    "has an intact copy, and keeps these files as damaged-…. " +
    `If no member has a copy and a majority of the members is up, the node ${startEmpty}`;
}

/** Returns one run for each term, from a snapshot's last entry and the runs that follow it. */
function termsOf(snapshot: EntryId, runs: readonly TermRun[]): TermRun[] {
  const byTerm = new Map([[snapshot.term, { term: snapshot.term, first: snapshot.index, last: snapshot.index }]]);
  for (const { term, first, last } of runs) byTerm.set(term, { term, first: byTerm.get(term)?.first ?? first, last });
  return [...byTerm.values()];
}

function describeBatch(batch: ScannedBatch): RecordReport[] {
  const records: RecordReport[] = [];
  let offset = batch.start;
  for (const record of batch.records) {
    const { type, content } = describeRecord(record);
    records.push({ offset, bytes: record.bytes, type, batch: batch.number, content });
    offset += record.bytes;
  }
  const content = `the log ends with ${describeId(batch.commit.last)}`;
  records.push({ offset, bytes: batch.end - offset, type: "commit", batch: batch.number, content });
  return records;
}

function describeId({ index, term }: EntryId): string {
  return `entry ${index} of term ${term}`;
}

function describeRecord(record: StoredRecord): { type: string; content: string } {
  switch (record.type) {
    case recordTypes.segmentHeader: {
      const { number, base, restart } = readSegmentHeader(record.payload);
      const start = base.index === 0 ? "from the beginning" : `after ${describeId(base)}`;
      return { type: "header", content: `segment ${number}, ${start}${restart ? ", the log starts over" : ""}` };
    }
    case recordTypes.hardState: {
      const { currentTerm, votedFor } = readHardState(record.payload);
      return {
        type: "hardState",
        content: `term ${currentTerm}, ${votedFor === null ? "no vote" : `vote for ${votedFor}`}`,
      };
    }
    case recordTypes.entries:
      return { type: "entries", content: describeEntries(record.payload) };
    default:
      return { type: `type ${record.type}`, content: "unknown" };
  }
}

function describeEntries(payload: Uint8Array): string {
  const reader = new CborReader(payload);
  const counts = new Map<string, number>();
  let first: EntryId | null = null;
  let last: EntryId | null = null;
  while (reader.offset < payload.length) {
    const entry = readEntry(reader);
    first ??= entry;
    last = entry;
    counts.set(entry.kind, (counts.get(entry.kind) ?? 0) + 1);
  }
  if (first === null || last === null) return "none";
  const range = first.index === last.index
    ? describeId(first)
    : `entries ${first.index} to ${last.index}, term ${last.term}`;
  return `${range} (${[...counts].map(([kind, count]) => `${count} ${kind}`).join(", ")})`;
}
