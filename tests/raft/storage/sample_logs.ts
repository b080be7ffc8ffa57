/**
 * Small data directories for the tests of salvage and examination.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { Entry, HardState } from "../../../raft/core/types.ts";
import type { DamagedLog } from "../../../raft/storage/damaged_log.ts";
import { examineDirectory, type RecordReport } from "../../../raft/storage/examine.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { openTiny } from "./full_run.ts";
import { batch, command, commands, inChunks, pattern, snapshotAt } from "./samples.ts";

export type Files = ReadonlyMap<string, Uint8Array>;

/** The undamaged log: its entries and its hard state. */
export interface Truth {
  readonly entries: readonly Entry[];
  readonly hardState: HardState;
}

/** Builds a multi-segment log in which a leader of term 3 has overwritten entries of term 1. */
export async function replacedLog(): Promise<{ files: Files; truth: Truth }> {
  const fileSystem = new CrashFileSystem();
  await using storage = await openTiny(fileSystem);
  const write = (entries: readonly Entry[], currentTerm: number, votedFor: string | null) =>
    storage.write(batch(entries, { hardState: { currentTerm, votedFor } }));
  await write(commands(1, 3, 1), 1, "n1");
  await write(commands(4, 5, 1), 1, "n1");
  await storage.write(batch([command(6, 1, pattern(300))]));
  await write([command(5, 3, "replaced"), command(6, 3)], 3, "n2");
  await storage.write(batch(commands(7, 7, 3)));
  await write([], 4, "n3");
  await write(commands(8, 9, 4), 4, "n3");
  await storage.write(batch([command(10, 4, pattern(200))]));
  await storage[Symbol.asyncDispose]();
  const reopened = await openTiny(CrashFileSystem.of(fileSystem.snapshot()));
  const { entries, hardState } = reopened.initial;
  return { files: fileSystem.snapshot(), truth: { entries, hardState } };
}

/** Asserts that everything salvaged matches the undamaged log. */
export function assertMatchesTruth({ log, entries, last, hardState }: DamagedLog, truth: Truth, what: string): void {
  for (const [index, term] of log.terms) {
    assertEquals(truth.entries[index - 1]?.term, term, `${what}: entry ${index}`);
    const found = entries.find({ index, term });
    if (found !== undefined) assertEquals(found, truth.entries[index - 1], what);
  }
  const { index, term } = truth.entries.at(-1) ?? { index: 0, term: 0 };
  assertEquals([last, hardState], [{ index, term }, truth.hardState], what);
}

/** Builds a directory with two snapshots, and entries 1 to 7. */
export async function snapshottedLog(): Promise<Files> {
  const fileSystem = new CrashFileSystem();
  {
    await using storage = await openTiny(fileSystem);
    await storage.write(batch(commands(1, 2, 1), { hardState: { currentTerm: 1, votedFor: "n1" } }));
    await storage.saveSnapshot(snapshotAt(2, 1), inChunks(pattern(40), 16));
    await storage.write(batch(commands(3, 6, 1)));
    await storage.saveSnapshot(snapshotAt(4, 1), inChunks(pattern(40, 2), 16));
    await storage.write(batch([command(7, 2)], { hardState: { currentTerm: 2, votedFor: null } }));
    await storage.meta.update(() => ({ clusterId: "k3" }));
  }
  return fileSystem.snapshot();
}

/** Returns the records of an intact log, oldest first. */
export async function recordsOf(files: Files): Promise<(RecordReport & { readonly file: string })[]> {
  const { segments } = await examineDirectory(CrashFileSystem.of(files));
  return segments.flatMap(({ name, records }) => records.map((record) => ({ ...record, file: name })));
}

/** Returns the files with one bit flipped at each of the places. */
export function flipped(files: Files, ...places: { readonly file: string; readonly offset: number }[]): Files {
  const damaged = new Map(files);
  for (const { file, offset } of places) {
    const bytes = damaged.get(file)!;
    damaged.set(file, bytes.with(offset, bytes.at(offset)! ^ 1));
  }
  return damaged;
}

export function without(files: Files, name: string): Files {
  return new Map([...files].filter(([other]) => other !== name));
}
