/**
 * A workload that covers all storage operations, with a model of the state that must be recovered after each step.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type { Entry } from "../../../raft/core/types.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import type { OpenOptions } from "../../../raft/storage/directory.ts";
import { DiskFullError } from "../../../raft/storage/storage.ts";
import type { CrashFileSystem, FileOperation } from "./crash_file_system.ts";
import { allEntries, saveSpare } from "./quick_open.ts";
import { batch, collect, command, commands, inChunks, owner, pattern, sendChunk, snapshotAt } from "./samples.ts";

/** The expected state. */
interface Model {
  term: number;
  entries: Entry[];
  /** Index of the last entry that the snapshot covers. */
  snapshot: number;
}

/** One step, and its effect on the model. */
interface Step {
  readonly change: (model: Model) => void;
  readonly run: (storage: FileStorage) => Promise<unknown>;
  /** The number of earlier steps that must also be retried if this step fails on a full disk. The default is 0. */
  readonly stepsBack?: number;
  /** Whether it saves a spare, whose failure does not stop the storage. */
  readonly isSpare?: boolean;
}

/** Opens storage with tiny segments, so that even a short run creates and deletes several segments. */
export function openTiny(fileSystem: CrashFileSystem, options: Partial<OpenOptions> = {}): Promise<FileStorage> {
  return FileStorage.open({
    ...owner,
    fileSystem,
    walLimits: { segmentBytes: 400, minimumSegmentBytes: 100 },
    ...options,
  });
}

/**
 * Returns a step that appends entries of one term. `bytes` is the size of each entry's data; a large value makes the
 * batch span several sectors.
 */
function append(from: number, to: number, term: number, bytes = 20): Step {
  const entries = commands(from, to, term).map(({ index }) => command(index, term, pattern(bytes, index * term)));
  return {
    change: (model) => {
      model.term = term;
      model.entries = [...model.entries.filter(({ index }) => index < from), ...entries];
    },
    run: (storage) => storage.write(batch(entries, { hardState: { currentTerm: term, votedFor: null } })),
  };
}

function save(index: number, term: number): Step {
  return {
    change: (model) => (model.snapshot = index),
    run: (storage) => storage.saveSnapshot(snapshotAt(index, term), inChunks(snapshotBytes(index), 25)),
  };
}

function spare(index: number, term: number): Step {
  return { change: () => {}, run: (storage) => saveSpare(storage, index, term), isSpare: true };
}

/**
 * Returns steps that receive a snapshot and then reset the log, so that it starts after the snapshot. The snapshot must
 * be newer than the log.
 */
export function install(index: number, term: number): Step[] {
  const bytes = snapshotBytes(index);
  const snapshot = snapshotAt(index, term);
  return [
    { change: () => {}, run: (storage) => sendChunk(storage, snapshot, 0, bytes.slice(0, 30), false) },
    {
      change: (model) => {
        model.snapshot = index;
        model.entries = [];
      },
      run: (storage) => sendChunk(storage, snapshot, 30, bytes.slice(30), true),
      stepsBack: 1,
    },
    { change: () => {}, run: (storage) => storage.write(batch([], { logStart: snapshot })) },
  ];
}

const workload: readonly Step[] = [
  append(1, 3, 1),
  append(4, 6, 1, 700),
  append(5, 5, 2),
  save(3, 1),
  append(6, 9, 2),
  save(7, 2),
  spare(8, 2),
  append(10, 12, 3),
  spare(10, 3),
  append(12, 14, 4, 300),
  save(11, 3),
  append(15, 15, 4),
  ...install(40, 5),
  append(41, 43, 5),
  save(42, 5),
  append(44, 44, 6),
];

function snapshotBytes(index: number): Uint8Array {
  return pattern(60, index);
}

function name(entry: Entry): string {
  return `${entry.index}@${entry.term}${entry.kind === "command" ? `#${entry.data.length}` : ""}`;
}

/** Formats a model in the same way as {@link found}. */
function expected({ term, entries, snapshot }: Model): string {
  return `term ${term}, snapshot ${snapshot}, ${entries.filter(({ index }) => index > snapshot).map(name).join(" ")}`;
}

/** Verifies the bytes of the snapshot and entries in a freshly opened storage, then formats its state. */
export async function found(storage: FileStorage): Promise<string> {
  const { hardState, snapshot } = storage.initial;
  const entries = await allEntries(storage);
  const { index } = snapshot.last;
  assertEquals(await collect(storage.readSnapshot()), index === 0 ? new Uint8Array(0) : snapshotBytes(index));
  for (const entry of entries) {
    assert(entry.kind === "command");
    assertEquals(entry.data, pattern(entry.data.length, entry.index * entry.term));
  }
  return `term ${hardState.currentTerm}, snapshot ${index}, ${entries.map(name).join(" ")}`;
}

/**
 * Runs the workload. Before each file operation, calls `before` with the states that are allowed after a crash at that
 * point. These states contain all acknowledged steps, with or without the step in progress. A step that fails on a full
 * disk is retried. After any other failure, the run checks that the storage rejects all further calls, and ends.
 */
export async function runWorkload(
  fileSystem: CrashFileSystem,
  before: (allowed: readonly string[], operation: FileOperation, file: string) => void,
  { savesSpares = false } = {},
): Promise<readonly string[]> {
  const model: Model = { term: 0, entries: [], snapshot: 0 };
  let allowed = [expected(model)];
  fileSystem.before = (operation, file) => before(allowed, operation, file);
  await using storage = await openTiny(fileSystem);
  for (let next = 0; next < workload.length; next++) {
    const step = workload[next];
    assert(step !== undefined);
    if (step.isSpare && !savesSpares) continue;
    const acknowledged = expected(model);
    step.change(model);
    allowed = [acknowledged, expected(model)];
    try {
      await step.run(storage);
    } catch (error) {
      if (error instanceof DiskFullError) {
        next -= 1 + (step.stepsBack ?? 0);
        continue;
      }
      assert(error instanceof StorageError && error.code === "io", String(error));
      await assertRejects(() => storage.write(batch([command(1, 99)])), StorageError, "cannot be retried");
      await assertRejects(() => storage.saveSnapshot(snapshotAt(99, 99), inChunks(pattern(1), 1)), StorageError);
      await assertRejects(() => collect(storage.readSnapshot()), StorageError);
      return allowed;
    }
    allowed = [expected(model)];
  }
  return allowed;
}
