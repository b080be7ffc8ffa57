/**
 * The backup of a `RaftServer`. Its program decides when to take snapshots, so the backup has the node's newest snapshot
 * and all committed entries after it.
 *
 * ```text
 * header                   `snapshot_header.ts`, in format 3; names the last entry of the backup
 * frame    [index, term]   the last entry of the snapshot; [0, 0] if there is no snapshot
 * frames   [Entry, …]      the entries after it; see `common/encoding/entry_codec.ts`
 * empty frame
 * the snapshot's bytes
 * ```
 *
 * A backup records no members, so a no-op stands for each configuration entry. Up to 0.17.0, the snapshot's bytes
 * followed the header, and the later entries were missing.
 *
 * @module
 */
import { CborReader } from "../common/encoding/cbor_reader.ts";
import { CborWriter } from "../common/encoding/cbor_writer.ts";
import { readEntry, writeEntry } from "../common/encoding/entry_codec.ts";
import { ShapeError } from "../common/encoding/fields.ts";
import { endFrame, frameOf, FrameSplitter } from "../common/encoding/snapshot_frames.ts";
import { encodeSnapshotHeader, openSnapshot } from "../common/encoding/snapshot_header.ts";
import type { ReadableLog } from "../core/log.ts";
import type { Entry, EntryId, LogIndex } from "../core/types.ts";
import type { FileStorage } from "../storage/file_storage.ts";
import type { Backup } from "./file.ts";
import type { InitialState } from "./new_cluster.ts";

/** The maximum size of a frame, unless a single command is larger. */
const frameLimits = { entries: 4_096, bytes: 1024 * 1024 } as const;

const noSnapshot: EntryId = { index: 0, term: 0 };

type LogStorage = Pick<FileStorage, "newestSnapshot" | "readSnapshot" | "readEntries" | "holdLogAfter">;

/** Yields the backup of a node, with all entries that it has begun to apply. Those are committed, and on its disk. */
export async function* logBackup(storage: LogStorage, log: ReadableLog): AsyncGenerator<Uint8Array> {
  const base = storage.newestSnapshot ?? noSnapshot;
  const ends = runEnds(log, base.index + 1);
  using _held = storage.holdLogAfter(base.index);
  const snapshot = storage.readSnapshot();
  try {
    // The first read selects the file, so it must begin before a newer one can appear.
    const first = await snapshot.next();
    const applied = ends.at(-1) ?? base;
    const unknown = { clusterTimeMs: 0, replicaDigest: null, machineDigest: null };
    yield encodeSnapshotHeader({ ...unknown, applied, isOfLog: true, hasEntries: true });
    yield* entryFrames(storage, base, ends);
    if (!first.done) yield first.value;
    yield* snapshot;
  } finally {
    await snapshot.return(null);
  }
}

/** Splits the entries from `from` on into runs of one term that fit into a frame. Returns the last entry of each. */
function runEnds(log: ReadableLog, from: LogIndex): EntryId[] {
  const ends: EntryId[] = [];
  for (let next = from; next <= log.handedOut;) {
    const { index, term } = log.lastToLoad(next) ?? runEndInMemory(log, next);
    ends.push({ index: Math.min(index, log.handedOut), term });
    next = index + 1;
  }
  return ends;
}

function runEndInMemory(log: ReadableLog, from: LogIndex): EntryId {
  const term = log.termAt(from) ?? 0;
  const run = log.slice(from, frameLimits.entries, frameLimits.bytes).filter((entry) => entry.term === term);
  return { index: from + run.length - 1, term };
}

async function* entryFrames(storage: LogStorage, base: EntryId, ends: readonly EntryId[]): AsyncGenerator<Uint8Array> {
  const writer = new CborWriter();
  yield frameOf(writer, () => writer.value([base.index, base.term]));
  let from = base.index + 1;
  for (const end of ends) {
    const entries = await storage.readEntries(from, end);
    if (entries === null) {
      throw new Error(`the log entries ${from} to ${end.index} can no longer be read; try again, or use another node`);
    }
    yield frameOf(writer, () => {
      writer.array(entries.length);
      for (const entry of entries) writeEntry(writer, withoutMembers(entry));
    });
    from = end.index + 1;
  }
  yield endFrame;
}

function withoutMembers(entry: Entry): Entry {
  if (entry.kind !== "configuration") return entry;
  const { index, term, clusterTimeMs } = entry;
  return { kind: "noop", index, term, clusterTimeMs };
}

/** Returns the snapshot and the entries of a backup. Each of the two reads the file. */
export async function logStateOf(backup: Backup): Promise<Pick<InitialState, "last" | "chunks" | "suffix">> {
  const { last } = backup.info;
  const base = await baseOf(backup);
  if (base === null) return { last, chunks: afterHeader(backup) };
  return { last: base, chunks: snapshotOf(backup), suffix: { lastTerm: last.term, entries: entriesOf(backup, base) } };
}

async function* afterHeader(backup: Backup): AsyncGenerator<Uint8Array> {
  yield* (await openSnapshot(backup.chunks())).chunks;
}

/** Yields each frame as a reader, and then the chunks of the snapshot. */
async function* partsOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<CborReader | Uint8Array> {
  const parts: (CborReader | Uint8Array)[] = [];
  const frames = new FrameSplitter((frame) => parts.push(new CborReader(frame.slice())), (rest) => parts.push(rest));
  for await (const chunk of chunks) {
    frames.push(chunk);
    yield* parts.splice(0);
  }
  if (!frames.hasEnded) throw new ShapeError("the backup ends within its log entries");
}

/** Returns the last entry of the snapshot; null for a backup without entries. */
async function baseOf(backup: Backup): Promise<EntryId | null> {
  const { header, chunks } = await openSnapshot(backup.chunks());
  for await (const part of header.hasEntries ? partsOf(chunks) : chunks) {
    if (!(part instanceof CborReader)) break;
    part.expectArray(2);
    return { index: part.unsigned(), term: part.unsigned() };
  }
  if (header.hasEntries) throw new ShapeError("the backup does not say where its snapshot ends");
  return null;
}

async function* snapshotOf(backup: Backup): AsyncGenerator<Uint8Array> {
  for await (const part of partsOf(afterHeader(backup))) {
    if (!(part instanceof CborReader)) yield part;
  }
}

async function* entriesOf(backup: Backup, base: EntryId): AsyncGenerator<readonly Entry[]> {
  let lastIndex = base.index;
  let isFirstFrame = true;
  for await (const part of partsOf(afterHeader(backup))) {
    if (!(part instanceof CborReader)) break;
    const entries = isFirstFrame ? [] : Array.from({ length: part.array() }, () => readEntry(part));
    isFirstFrame = false;
    if (entries.some(({ index }, at) => index !== lastIndex + 1 + at)) break;
    lastIndex += entries.length;
    yield entries;
  }
  if (lastIndex !== backup.info.last.index) throw new ShapeError(`the backup lacks entries after ${lastIndex}`);
}
