/** Opening a directory without loading its log, and without reading its snapshots. */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { RaftLog } from "../../../raft/core/log.ts";
import type { Entry } from "../../../raft/core/types.ts";
import { latestConfiguration, type OpenOptions } from "../../../raft/storage/directory.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { segmentName, segmentNumbers, snapshotName } from "../../../raft/storage/file_names.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { batch, commands, configuration, inChunks, owner, pattern, snapshotAt } from "./samples.ts";

const walLimits = { segmentBytes: 1_000, minimumSegmentBytes: 100 };

function open(fileSystem: CrashFileSystem, options: Partial<OpenOptions> = {}): Promise<FileStorage> {
  return FileStorage.open({ ...owner, fileSystem, walLimits, defersVerification: true, ...options });
}

function save(storage: FileStorage, index: number): Promise<void> {
  return storage.saveSnapshot(snapshotAt(index, 1), inChunks(pattern(1_000), 1_000));
}

/** Returns a directory with entries 21 to 60, and snapshots at 20 and 40. */
async function directory(): Promise<CrashFileSystem> {
  const fileSystem = new CrashFileSystem();
  await using storage = await open(fileSystem);
  for (const index of [20, 40, 60]) {
    await storage.write(batch(commands(index - 19, index, 1)));
    if (index < 60) await save(storage, index);
  }
  return fileSystem;
}

async function damage(fileSystem: CrashFileSystem, name: string, offset = 500): Promise<void> {
  const file = await fileSystem.open(name);
  await file.write(offset, Uint8Array.of(1, 2, 3));
  file.close();
}

const segmentsOf = async (fileSystem: CrashFileSystem) => segmentNumbers(await fileSystem.list()).map(segmentName);

Deno.test("a deferred check accepts intact files, and those that were deleted meanwhile", async () => {
  for (const newSnapshots of [[], [50, 60]]) {
    await using storage = await open(await directory());
    assertEquals(storage.initial.entries, commands(41, 60, 1));
    assertEquals(await storage.readEntries(21, { index: 30, term: 1 }), commands(21, 30, 1));
    for (const index of newSnapshots) await save(storage, index);
    await storage.finishVerification();
  }
});

Deno.test("a damaged snapshot is found in the background or by a transfer, and the next open repairs it", async () => {
  for (const [index, isSent] of [[20, false], [40, false], [40, true]] as const) {
    const fileSystem = await directory();
    const name = snapshotName({ index, term: 1 });
    await damage(fileSystem, name);
    {
      const clock = new ManualClock();
      const event = Promise.withResolvers<string>();
      await using storage = await open(fileSystem, { clock, emit: (_, message) => event.resolve(message) });
      assertEquals(storage.recovery.damagedSnapshots, []);
      if (isSent) await assertRejects(() => storage.readSnapshotChunk({ index, term: 1 }, 0, 10), StorageError, name);
      else {
        await clock.advance(5_000);
        assertMatch(await event.promise, /\.snap.*Restart it/);
      }
    }
    await using storage = await open(fileSystem);
    assertEquals(storage.recovery.damagedSnapshots, [name]);
    assert(!(await fileSystem.list()).includes("verify-first"));
  }
});

Deno.test("only damage to the records that the snapshot covers is found later", async () => {
  for (const [position, offset, isLater] of [[0, 500, true], [0, 2, false], [0, 50, false], [1, 500, false]] as const) {
    const fileSystem = await directory();
    const name = (await segmentsOf(fileSystem))[position] ?? "";
    await damage(fileSystem, name, offset);
    if (isLater) {
      await using storage = await open(fileSystem);
      await assertRejects(() => storage.finishVerification(), StorageError, name);
    }
    await assertRejects(() => open(fileSystem), StorageError, name);
  }
});

Deno.test("a segment that has vanished fails its reads, but no later snapshot", async () => {
  const fileSystem = await directory();
  await using storage = await open(fileSystem);
  await fileSystem.remove((await segmentsOf(fileSystem))[0] ?? "");
  await assertRejects(() => storage.readEntries(21, { index: 30, term: 1 }));
  await save(storage, 50);
  assertEquals(await storage.readEntries(51, { index: 60, term: 1 }), commands(51, 60, 1));
});

Deno.test("a snapshot is verified before it replaces the log", async () => {
  const fileSystem = await directory();
  {
    await using storage = await open(fileSystem);
    await save(storage, 90);
  }
  await damage(fileSystem, snapshotName({ index: 90, term: 1 }));
  await using storage = await open(fileSystem);
  assertEquals(storage.initial.entries, commands(41, 60, 1));
});

Deno.test("a log that stays on disk has the same terms, configurations and size as a loaded one", async () => {
  const fileSystem = await directory();
  const change = (index: number): Entry => {
    const changed = { ...configuration, formerAddresses: [`old:${index}`] };
    return { kind: "configuration", index, term: 1, clusterTimeMs: 0, configuration: changed };
  };
  {
    await using storage = await open(fileSystem);
    await storage.write(batch([change(61), change(62), ...commands(63, 70, 1)]));
    await storage.write(batch(commands(62, 65, 2)));
    await save(storage, 43);
  }
  const viewWith = async (maxCachedBytes: number, loaded: number): Promise<unknown> => {
    const eviction = { maxCachedBytes, maxAppendBytes: 1_000, maxAppendEntries: 7 };
    await using storage = await open(fileSystem, { eviction });
    const { snapshot, entries, evicted } = storage.initial;
    assertEquals([entries.length, latestConfiguration(storage.initial).formerAddresses], [loaded, ["old:61"]]);
    const log = new RaftLog(snapshot, entries, evicted);
    return Array.from(
      { length: 72 },
      (_, at) => [log.termAt(at), log.configurationAt(at), storage.logBytesThrough(at)],
    );
  };
  assertEquals(await viewWith(2_000, 0), await viewWith(20_000, 22));
});

Deno.test("no write goes to a segment in which a read has found damage, however small it is", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await open(fileSystem, { walLimits: {} });
  await storage.write(batch(commands(1, 40, 1)));
  await damage(fileSystem, segmentName(1));
  assertEquals(await storage.readEntries(1, { index: 40, term: 1 }), null);
  await storage.write(batch(commands(41, 41, 1)));
  assertEquals(await segmentsOf(fileSystem), [segmentName(1), segmentName(2)]);
});
