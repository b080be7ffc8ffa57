/**
 * Rebuilds a past state from the data directory of a stopped node, without changing any file. A directory keeps two
 * snapshots and the log since the older one, so the past reaches back to that snapshot. Before the second snapshot is
 * taken, it reaches back to the first entry.
 *
 * @module
 */
import { emptyConfiguration } from "../../core/configuration.ts";
import { type Entry, type EntryId, zeroEntryId } from "../../core/types.ts";
import { currentVersion } from "../../core/version.ts";
import { openSnapshot } from "../../common/encoding/snapshot_header.ts";
import { cborCodec } from "../machine/state_machine.ts";
import { Timeline } from "../machine/timeline.ts";
import { type FileSystem, StorageError } from "../../common/ports/file_system.ts";
import { readDirectory } from "../../storage/directory.ts";
import { lockToRead } from "../../storage/examine.ts";
import { mayBeDamage, readSalvage } from "../../storage/salvage.ts";
import type { SnapshotFile } from "../../storage/snapshot_file.ts";
import { storedEntries } from "../../storage/stored_entries.ts";
import { metaOf } from "./disk.ts";
import { type DirectoryLoss, lossOf } from "./loss.ts";
import { type AnyMachine, tryRestore, type WrongSnapshot } from "./wrong_snapshots.ts";

/** Restores a wrong snapshot as well as it can. */
type RestoreAnyway = (machine: AnyMachine, chunks: AsyncIterable<Uint8Array>) => Promise<void>;

/** The first entry to leave out: the one with this index, or the first one at or after this cluster time. */
export type ReplayLimit = { readonly index: number } | { readonly clusterTimeMs: number };

/** The state after a log entry. */
export interface LogPoint {
  /** The entry. */
  readonly last: EntryId;
  /** Its cluster time, in milliseconds since the Unix epoch; 0 before the first command. */
  readonly clusterTimeMs: number;
}

/** The result of {@link replayDataDirectory}. */
export interface Replay<Machine> {
  /** The machine, in the state at {@link reached}. */
  readonly machine: Machine;
  /** The last entry before the limit; null if the limit is older than {@link oldest}, so nothing was rebuilt. */
  readonly reached: LogPoint | null;
  /** The oldest state that the directory can rebuild. */
  readonly oldest: LogPoint;
  /** The end of the log. Its last entries may be uncommitted, because a node does not store its commit index. */
  readonly newest: LogPoint;
  /** Set if the directory is damaged. {@link newest} is then the last entry before the loss. */
  readonly loss?: DirectoryLoss;
  /** The snapshots that were tried and proved wrong, newest first. */
  readonly wrongSnapshots: readonly WrongSnapshot[];
}

/** Applies the directory's entries before `limit` to the machine that `create` returns for the directory's cluster. */
export async function replayDataDirectory<Machine extends AnyMachine>(
  fileSystem: FileSystem,
  limit: ReplayLimit,
  create: (clusterName: string) => Machine,
  restoreAnyway: RestoreAnyway = (machine, chunks) => machine.restore(chunks),
): Promise<Replay<Machine>> {
  const replayWith = (starts: readonly Start[], clusterName: string): Promise<Replay<Machine>> =>
    replayFrom(starts, create(clusterName), limit, fileSystem.directory, restoreAnyway);
  try {
    return await replayIntact(fileSystem, replayWith);
  } catch (error) {
    if (!await mayBeDamage(fileSystem, error)) throw error;
    using _lock = await lockToRead(fileSystem);
    using salvage = await readSalvage(fileSystem);
    if (salvage === null) throw error;
    const starts: Start[] = [];
    for (const { file, snapshot, entries } of [salvage.newest, ...salvage.older]) {
      starts.push({ file, last: snapshot.last, clusterTimeMs: await timeOf(file), entries });
    }
    const replayed = await replayWith(starts, salvage.meta.clusterName);
    return { ...replayed, loss: await lossOf(salvage) };
  }
}

async function replayIntact<Machine extends AnyMachine>(
  fileSystem: FileSystem,
  replayWith: (starts: readonly Start[], clusterName: string) => Promise<Replay<Machine>>,
): Promise<Replay<Machine>> {
  const meta = await metaOf(fileSystem, "read");
  using _lock = await lockToRead(fileSystem);
  const content = await readDirectory(fileSystem, meta, { keepsPast: true });
  const { found, log } = content;
  try {
    const starts: Start[] = [];
    for (const file of [...found.intact, null]) {
      const snapshot = file?.snapshot ?? { last: zeroEntryId, configuration: emptyConfiguration };
      const continuation = log.image.continuationOf(snapshot);
      // The newest snapshot is a valid state even if it came from the leader and has replaced the log.
      if (continuation.kind !== "continues" && starts.length > 0) break;
      const entries: Start["entries"] = () =>
        continuation.kind === "continues" ? storedEntries(fileSystem, content, continuation) : [];
      starts.push({ file, last: snapshot.last, clusterTimeMs: await timeOf(file), entries });
    }
    return await replayWith(starts, meta.clusterName);
  } finally {
    for (const file of found.intact) file.close();
  }
}

/** Replays from the first of `starts`, which are ordered newest first, that is before the limit and not wrong. */
async function replayFrom<Machine extends AnyMachine>(
  starts: readonly Start[],
  machine: Machine,
  limit: ReplayLimit,
  directory: string,
  restoreAnyway: RestoreAnyway,
): Promise<Replay<Machine>> {
  const latest = starts[0] ?? emptyStart;
  const oldest = starts.at(-1) ?? emptyStart;
  const usable = starts.filter(({ last, clusterTimeMs }) => isBefore(limit, last.index, clusterTimeMs));
  const wrongSnapshots: WrongSnapshot[] = [];
  for (const { file } of usable) {
    if (file === null) break;
    checkVersion(file.snapshot.configuration.version, directory);
    const wrong = await tryRestore(machine, file);
    if (wrong === null) break;
    wrongSnapshots.push(wrong);
    // After the oldest one, the log supplies the most values.
    const isOldest = wrongSnapshots.length === usable.length;
    if (isOldest) await restoreAnyway(machine, (await openSnapshot(file.chunks())).chunks);
  }
  const start = usable[wrongSnapshots.length] ?? usable.at(-1);
  const reached = start === undefined ? null : await replay(machine, start, limit, directory);
  return { machine, reached, wrongSnapshots, oldest: pointOf(oldest), newest: await endOf(latest) };
}

function checkVersion(version: number, directory: string): void {
  if (version <= currentVersion) return;
  throw new StorageError("io", `Cannot read ${directory}: it uses cluster version ${version}; use a newer Balsa`);
}

async function endOf({ last, clusterTimeMs, entries }: Start): Promise<LogPoint> {
  for await (const entry of entries()) {
    last = entry;
    clusterTimeMs = Math.max(clusterTimeMs, entry.clusterTimeMs);
  }
  return { last: idOf(last), clusterTimeMs };
}

/** A snapshot, or the empty state, with the entries after it. */
interface Start extends LogPoint {
  readonly file: SnapshotFile | null;
  readonly entries: () => Iterable<Entry> | AsyncIterable<Entry>;
}

const emptyStart: Start = { file: null, last: zeroEntryId, clusterTimeMs: 0, entries: () => [] };

function idOf({ index, term }: EntryId): EntryId {
  return { index, term };
}

function pointOf({ last, clusterTimeMs }: LogPoint): LogPoint {
  return { last, clusterTimeMs };
}

function isBefore(limit: ReplayLimit, index: number, clusterTimeMs: number): boolean {
  return "index" in limit ? index < limit.index : clusterTimeMs < limit.clusterTimeMs;
}

async function timeOf(file: SnapshotFile | null): Promise<number> {
  return file === null ? 0 : (await openSnapshot(file.chunks())).header.clusterTimeMs;
}

/** Applies the entries of `start` to a machine that has restored its snapshot. */
async function replay(
  machine: AnyMachine,
  start: Start,
  limit: ReplayLimit,
  directory: string,
): Promise<LogPoint> {
  const timeline = new Timeline(machine);
  if (start.file !== null) timeline.restored(start.clusterTimeMs, start.file.snapshot.configuration.version);
  const codec = machine.commandCodec ?? cborCodec<unknown>();
  let { last } = start;
  for await (const entry of start.entries()) {
    if (!isBefore(limit, entry.index, entry.clusterTimeMs)) break;
    if (entry.kind === "configuration") checkVersion(entry.configuration.version, directory);
    timeline.enter(entry);
    last = idOf(entry);
    if (entry.kind !== "command") continue;
    machine.apply(codec.decode(entry.data), { ...last, clusterTimeMs: timeline.clusterTimeMs });
  }
  return { last, clusterTimeMs: timeline.clusterTimeMs };
}
