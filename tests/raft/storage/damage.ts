/**
 * Damages data directories, one location at a time, and classifies the result of opening them.
 *
 * Three results are allowed: the original state is recovered, an error names the damaged file, or an unfinished write
 * that was never acknowledged is dropped. Any other state or error is a violation.
 *
 * @module
 */
import { crc32 } from "../../../raft/common/encoding/checksums.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import type { StoredState } from "../../../raft/storage/storage.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { allEntries, openQuickly, saveSpare } from "./quick_open.ts";
import { batch, collect, command, configuration, inChunks, owner, pattern, snapshotAt } from "./samples.ts";

/** Names and bytes of all files of a directory. */
export type Files = ReadonlyMap<string, Uint8Array>;

/** The sector size: the unit in which a disk writes or loses data. */
export const sectorBytes = 512;

/** A sample directory, and the states that opening it may recover. */
export interface Shape {
  readonly files: Files;
  /** The states that recovery may produce, formatted by {@link stateOf}. Each contains all acknowledged data. */
  readonly allowed: ReadonlySet<string>;
  /** The segment sizes of the directory's log. */
  readonly walLimits: { readonly segmentBytes: number; readonly minimumSegmentBytes: number };
}

/** A sample directory whose last write was never acknowledged. */
export interface TornShape extends Shape {
  /** The name of the file that contains the unacknowledged write. */
  readonly log: string;
  /** The byte offset at which the write starts. */
  readonly start: number;
}

/** One damaged copy of one or more files. */
export interface Damage {
  /** A description of the damage, for messages. */
  readonly what: string;
  /** The damaged files; all others are unchanged. */
  readonly changed: Files;
}

/** The result of opening a damaged directory. */
export type Verdict =
  /** The whole state was recovered. */
  | { readonly kind: "whole" }
  /** Opening failed with an error that locates the damage. */
  | { readonly kind: "refused" }
  /** An unacknowledged write was dropped, and this was reported. */
  | { readonly kind: "dropped" }
  /** Opening succeeded with a wrong state: the worst possible outcome. */
  | { readonly kind: "silent"; readonly found: string }
  /** Opening failed with an error that does not help an operator. */
  | { readonly kind: "crash"; readonly error: string };

/** The size of a sample directory. */
export interface ShapeSize {
  /** Number of commands written before the last two batches. It must be at least 8. */
  readonly commands: number;
  /** Size of each command, in bytes. */
  readonly commandBytes: number;
  /** Size of each snapshot, in bytes. */
  readonly snapshotBytes: number;
  /** See {@link Shape.walLimits}. */
  readonly segmentBytes: number;
}

/** A directory of a few kilobytes, for tests. */
export const smallSize: ShapeSize = { commands: 8, commandBytes: 12, snapshotBytes: 40, segmentBytes: 600 };
/** A scaled-down directory of a long-running node: about 16 kB. */
export const realisticSize: ShapeSize = { commands: 64, commandBytes: 90, snapshotBytes: 2800, segmentBytes: 3500 };

function open(fileSystem: CrashFileSystem, walLimits: Shape["walLimits"]): Promise<FileStorage> {
  return FileStorage.open({ ...owner, fileSystem, walLimits });
}

/** Opens a directory as a node does, and again if its deferred check finds damage. */
export async function openVerified(fileSystem: CrashFileSystem, walLimits: Shape["walLimits"]): Promise<FileStorage> {
  const options = { ...owner, fileSystem, walLimits };
  const storage = await openQuickly(options);
  if (await storage.finishVerification().then(() => true, () => false)) return storage;
  await storage[Symbol.asyncDispose]();
  return await openQuickly(options);
}

/** Formats a state: meta, hard state, the snapshot and its checksum, and every entry with the checksum of its data. */
export async function stateOf(storage: FileStorage): Promise<string> {
  const { hardState, snapshot }: StoredState = storage.initial;
  const entries = await allEntries(storage);
  const bytes = await collect(storage.readSnapshot());
  const log = entries.map((entry) => {
    const data = entry.kind === "command" ? crc32(entry.data) : JSON.stringify(entry);
    return `${entry.index}@${entry.term}:${entry.clusterTimeMs}:${data}`;
  });
  const parts = [storage.meta.meta, hardState, snapshot].map((part) =>
    JSON.stringify(part, (_key, value) => value instanceof Map ? [...value] : value)
  );
  return `${parts.join(" ")} ${crc32(bytes)} ${log.join(" ")}`;
}

/**
 * Builds a directory with two snapshots and a multi-segment log that reaches back to the older snapshot. All its writes
 * are acknowledged.
 */
export async function buildShape(size: ShapeSize, { hasSpare = false } = {}): Promise<Shape> {
  const fileSystem = new CrashFileSystem();
  const walLimits = { segmentBytes: size.segmentBytes, minimumSegmentBytes: Math.ceil(size.segmentBytes / 4) };
  const { commands, commandBytes, snapshotBytes } = size;
  const older = Math.ceil(commands / 2);
  const newer = Math.ceil(commands * 3 / 4);
  {
    await using storage = await open(fileSystem, walLimits);
    const firstEntry = { kind: "configuration", index: 1, term: 1, clusterTimeMs: 0, configuration } as const;
    await storage.meta.update(() => ({ clusterId: "k3", firstEntry }));
    for (let index = 1; index <= commands; index++) {
      const hardState = index === 1 ? { currentTerm: 1, votedFor: "n1" } : null;
      await storage.write(batch([command(index, 1, pattern(commandBytes, index))], { hardState }));
      for (const [at, seed] of [[older, 2], [newer, 3]] as const) {
        if (index !== at + 1) continue;
        await storage.saveSnapshot(snapshotAt(at, 1), inChunks(pattern(snapshotBytes, seed), 500));
      }
    }
    const hardState = { currentTerm: 2, votedFor: null };
    await storage.write(batch([command(commands, 2, "replaced")], { hardState }));
    await storage.write(batch([command(commands + 1, 2, "last"), command(commands + 2, 2, pattern(commandBytes))]));
    if (hasSpare) await saveSpare(storage, commands, 2);
  }
  const files = fileSystem.snapshot();
  const newest = [...files.keys()].filter((name) => name.endsWith(".snap")).sort().at(-1) ?? "";
  const allowed = new Set<string>();
  for (const damaged of [null, newest]) {
    const copy = CrashFileSystem.of(files);
    if (damaged !== null) await copy.remove(damaged);
    await using storage = await open(copy, walLimits);
    allowed.add(await stateOf(storage));
  }
  return { files, allowed, walLimits };
}

/**
 * Adds an unacknowledged batch to the log. The sync marker (the file that records the last durable batch) does not
 * record this batch, so recovery may either keep or drop it.
 */
export async function withUnacknowledged(shape: Shape): Promise<TornShape> {
  const fileSystem = CrashFileSystem.of(shape.files);
  const last = 1_000_000;
  {
    await using storage = await open(fileSystem, shape.walLimits);
    const next = (storage.initial.entries.at(-1)?.index ?? last) + 1;
    await storage.write(batch([command(next, 2, "never acknowledged"), command(next + 1, 2)], {
      hardState: { currentTerm: 9, votedFor: "n3" },
    }));
  }
  const files = fileSystem.snapshot();
  const log =
    [...files.keys()].find((name) =>
      name.startsWith("wal-") && files.get(name)?.length !== shape.files.get(name)?.length
    ) ?? "";
  files.set("sync-marker", shape.files.get("sync-marker") ?? new Uint8Array(0));
  await using reopened = await open(CrashFileSystem.of(files), shape.walLimits);
  const allowed = new Set([...shape.allowed, await stateOf(reopened)]);
  return { files, allowed, walLimits: shape.walLimits, log, start: shape.files.get(log)?.length ?? 0 };
}

/** Opens a damaged copy and returns the result. */
export async function classify(shape: Shape, damage: Damage): Promise<Verdict> {
  const copy = CrashFileSystem.of(new Map([...shape.files, ...damage.changed]));
  let storage: FileStorage;
  try {
    storage = await openVerified(copy, shape.walLimits);
  } catch (error) {
    if (!(error instanceof StorageError)) return crash(error);
    // The error may name a related file. For example, if a segment is truncated, the error names the next segment.
    const names = [...damage.changed.keys()].map((name) => name.startsWith("wal-") ? "wal-" : name);
    const isNamed = names.some((name) => error.message.includes(name));
    return error.code === "corrupt" && isNamed ? { kind: "refused" } : crash(error);
  }
  try {
    await using opened = storage;
    const state = await stateOf(opened);
    if (!shape.allowed.has(state)) return { kind: "silent", found: state };
    const { torn } = opened.recovery;
    // The recovered storage must accept a further write.
    const next = (opened.initial.entries.at(-1)?.index ?? 0) + 1;
    await opened.write(batch([command(next, 10, "afterwards")]));
    return { kind: torn === null ? "whole" : "dropped" };
  } catch (error) {
    return crash(error);
  }
}

/** Returns the verdict on an error that does not help an operator. */
export function crash(error: unknown): Verdict {
  return { kind: "crash", error: error instanceof Error ? `${error.name}: ${error.message}` : String(error) };
}
