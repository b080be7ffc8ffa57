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
import { cborCodec, type StateMachine } from "../machine/state_machine.ts";
import { Timeline } from "../machine/timeline.ts";
import { type FileSystem, StorageError } from "../../common/ports/file_system.ts";
import { readDirectory } from "../../storage/directory.ts";
import { lockToRead } from "../../storage/examine.ts";
import { mayBeDamage, readSalvage } from "../../storage/salvage.ts";
import type { SnapshotFile } from "../../storage/snapshot_file.ts";
import { storedEntries } from "../../storage/stored_entries.ts";
import { metaOf } from "./disk.ts";
import { type DirectoryLoss, lossOf } from "./loss.ts";

type AnyMachine = StateMachine<unknown, unknown, never, unknown>;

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
}

/** Applies the directory's entries before `limit` to the machine that `create` returns for the directory's cluster. */
export async function replayDataDirectory<Machine extends AnyMachine>(
  fileSystem: FileSystem,
  limit: ReplayLimit,
  create: (clusterName: string) => Machine,
): Promise<Replay<Machine>> {
  try {
    return await replayIntact(fileSystem, limit, create);
  } catch (error) {
    if (!await mayBeDamage(fileSystem, error)) throw error;
    using _lock = await lockToRead(fileSystem);
    using salvage = await readSalvage(fileSystem);
    if (salvage === null) throw error;
    const starts: Start[] = [];
    for (const { file, snapshot, entries } of [salvage.newest, ...salvage.older]) {
      starts.push({ file, last: snapshot.last, clusterTimeMs: await timeOf(file), entries });
    }
    const replayed = await replayFrom(starts, create(salvage.meta.clusterName), limit, fileSystem.directory);
    return { ...replayed, loss: await lossOf(salvage) };
  }
}

async function replayIntact<Machine extends AnyMachine>(
  fileSystem: FileSystem,
  limit: ReplayLimit,
  create: (clusterName: string) => Machine,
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
    return await replayFrom(starts, create(meta.clusterName), limit, fileSystem.directory);
  } finally {
    for (const file of found.intact) file.close();
  }
}

/** Replays from the first of `starts`, which are ordered newest first, that is before the limit. */
async function replayFrom<Machine extends AnyMachine>(
  starts: readonly Start[],
  machine: Machine,
  limit: ReplayLimit,
  directory: string,
): Promise<Replay<Machine>> {
  const latest = starts[0] ?? emptyStart;
  const oldest = starts.at(-1) ?? emptyStart;
  const start = starts.find(({ last, clusterTimeMs }) => isBefore(limit, last.index, clusterTimeMs));
  const reached = start === undefined ? null : await replay(machine, start, limit, directory);
  return { machine, reached, oldest: pointOf(oldest), newest: await endOf(latest) };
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

async function replay(
  machine: AnyMachine,
  start: Start,
  limit: ReplayLimit,
  directory: string,
): Promise<LogPoint> {
  const checkVersion = (version: number): void => {
    if (version <= currentVersion) return;
    throw new StorageError("io", `Cannot read ${directory}: it uses cluster version ${version}; use a newer Balsa`);
  };
  const timeline = new Timeline(machine);
  if (start.file !== null) {
    const { version } = start.file.snapshot.configuration;
    checkVersion(version);
    await machine.restore((await openSnapshot(start.file.chunks())).chunks);
    timeline.restored(start.clusterTimeMs, version);
  }
  const codec = machine.commandCodec ?? cborCodec<unknown>();
  let { last } = start;
  for await (const entry of start.entries()) {
    if (!isBefore(limit, entry.index, entry.clusterTimeMs)) break;
    if (entry.kind === "configuration") checkVersion(entry.configuration.version);
    timeline.enter(entry);
    last = idOf(entry);
    if (entry.kind !== "command") continue;
    machine.apply(codec.decode(entry.data), { ...last, clusterTimeMs: timeline.clusterTimeMs });
  }
  return { last, clusterTimeMs: timeline.clusterTimeMs };
}
