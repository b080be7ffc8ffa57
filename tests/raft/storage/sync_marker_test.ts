/**
 * Tests the sync marker in isolation: its content after a power failure, and when it is flushed. The sync marker is a
 * file that identifies the last durable write to the log. Each record in this file is called a note.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Clock } from "../../../raft/common/ports/clock.ts";
import { makeFileId } from "../../../raft/storage/record.ts";
import { flushDelayMs, readSyncMarker, SyncMarker, type SyncNote } from "../../../raft/storage/sync_marker.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { stillClock } from "./samples.ts";

function note(batch: number): SyncNote {
  const hardState = { currentTerm: 2 ** 34 + batch, votedFor: batch % 2 === 0 ? null : "nö#17" };
  const last = { index: 2 ** 40 + batch, term: 2 ** 33 };
  return { batch, fileId: makeFileId(1, 2), checksum: batch * 7, last, hardState };
}

async function newestIn(files: Map<string, Uint8Array>): Promise<SyncNote | null> {
  const fileSystem = CrashFileSystem.of(files);
  return await readSyncMarker(fileSystem, await fileSystem.list(), "directory");
}

function fail(error: unknown): never {
  throw error;
}

async function open(fileSystem: CrashFileSystem, first: SyncNote, clock = stillClock): Promise<SyncMarker> {
  return await SyncMarker.open(fileSystem, await fileSystem.list(), "directory", first, clock, fail);
}

/** Waits for all pending writes to complete. */
async function settled(): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, 0));
}

Deno.test("opening a new or existing sync marker makes the given note durable", async () => {
  const fileSystem = new CrashFileSystem();
  await (await open(fileSystem, note(1))).close(false);
  assertEquals(await newestIn(fileSystem.afterPowerFailure(() => false)), note(1));
  await (await open(fileSystem, note(4))).close(false);
  assertEquals(await newestIn(fileSystem.afterPowerFailure(() => false)), note(4));
});

Deno.test("a note survives a process crash without a flush", async () => {
  const fileSystem = new CrashFileSystem();
  const syncMarker = await open(fileSystem, note(1));
  for (let batch = 2; batch <= 9; batch++) {
    syncMarker.note(note(batch));
    await settled();
    assertEquals(await newestIn(fileSystem.snapshot()), note(batch));
  }
  await syncMarker.close(false);
});

Deno.test("the most recently flushed note survives any power failure", async () => {
  const fileSystem = new CrashFileSystem();
  const syncMarker = await open(fileSystem, note(1));
  let flushed = 1;
  for (let batch = 2; batch <= 40; batch++) {
    syncMarker.note(note(batch));
    await settled();
    // Corrupt all unflushed notes, which is the worst case of a torn write.
    const durable = fileSystem.afterPowerFailure(() => false).get("sync-marker") ?? new Uint8Array(0);
    const torn = (fileSystem.afterPowerFailure(() => true).get("sync-marker") ?? new Uint8Array(0)).map((byte, at) =>
      byte === durable[at] ? byte : byte ^ 0x5a
    );
    assertEquals((await newestIn(new Map([["sync-marker", torn]])))?.batch, flushed, `after note ${batch}`);
    if (batch % 3 === 0) {
      await syncMarker.flush();
      flushed = batch;
    }
  }
  await syncMarker.close(true);
  assertEquals(await newestIn(fileSystem.afterPowerFailure(() => false)), note(40));
});

Deno.test("the first unflushed note starts the timer, which flushes all notes written by then", async () => {
  const timers: { readonly delayMs: number; readonly callback: () => void }[] = [];
  const clock: Clock = {
    ...stillClock,
    after: (delayMs, callback) => {
      timers.push({ delayMs, callback });
      return { cancel: () => {} };
    },
  };
  const fileSystem = new CrashFileSystem();
  const syncMarker = await open(fileSystem, note(1), clock);
  syncMarker.note(note(2));
  syncMarker.note(note(3));
  assertEquals(timers.map(({ delayMs }) => delayMs), [flushDelayMs]);
  timers[0]?.callback();
  await settled();
  assertEquals(await newestIn(fileSystem.afterPowerFailure(() => false)), note(3));
  syncMarker.note(note(4));
  assert(timers.length === 2);
  await syncMarker.close(true);
});

Deno.test("close waits for the fsync of another flush, even if both were waiting for the same write", async () => {
  const fileSystem = new CrashFileSystem();
  await (await open(fileSystem, note(1))).close(true);
  const steps: string[] = [];
  const openFile = fileSystem.open.bind(fileSystem);
  fileSystem.open = async (name, options) => {
    const file = await openFile(name, options);
    return Object.assign(file, {
      sync: () => settled().then(() => void steps.push("synced")),
      close: () => void steps.push("closed"),
    });
  };
  const marker = await open(fileSystem, note(2));
  steps.length = 0;
  marker.note(note(3));
  await Promise.all([marker.flush(), marker.close(true)]);
  assertEquals(steps, ["synced", "closed"]);
});
