/**
 * Snapshots and entries that are kept for a follower, and reading entries back from the log.
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import type { Entry } from "../../../raft/core/types.ts";
import { readDirectory } from "../../../raft/storage/directory.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { noEviction } from "../../../raft/storage/log_image.ts";
import { readMeta } from "../../../raft/storage/meta.ts";
import { snapshotNames } from "../../../raft/storage/snapshot_store.ts";
import { segmentName, segmentNumbers } from "../../../raft/storage/file_names.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { batch, command, commands, inChunks, owner, pattern, snapshotAt } from "./samples.ts";
import { slow } from "../../support/slow.ts";

const walLimits = { segmentBytes: 1_000, minimumSegmentBytes: 100 };

/** Writes 100 entries with a snapshot after every 20. The first snapshot and the entries after it are pinned. */
async function pinnedStorage(fileSystem: CrashFileSystem): Promise<FileStorage> {
  const storage = await FileStorage.open({ ...owner, fileSystem, walLimits });
  for (let index = 20; index <= 100; index += 20) {
    await storage.write(batch(commands(index - 19, index, 1)));
    await storage.saveSnapshot(snapshotAt(index, 1), inChunks(pattern(100, index), 100));
    await storage.pin([{ index: 20, term: 1 }], 20);
  }
  return storage;
}

Deno.test("pinned files outlast newer snapshots, and are deleted when the pin ends", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await pinnedStorage(fileSystem);
  const read = async (): Promise<unknown[]> => [
    snapshotNames(await fileSystem.list()).length,
    (await storage.readSnapshotChunk({ index: 20, term: 1 }, 0, 100))?.data,
    await storage.readEntries(21, { index: 70, term: 1 }),
  ];
  assertEquals(await read(), [3, pattern(100, 20), commands(21, 70, 1)]);
  await storage.pin([], Infinity);
  assertEquals(await read(), [2, undefined, null]);
});

Deno.test("after a crash, pinned entries are not loaded into memory, and the pinned snapshot is deleted", async () => {
  const original = new CrashFileSystem();
  await using _crashed = await pinnedStorage(original);
  const fileSystem = CrashFileSystem.of(original.snapshot());
  const { log } = await readDirectory(fileSystem, (await readMeta(fileSystem)).meta, { eviction: noEviction });
  const continuation = log.image.continuationOf(snapshotAt(20, 1));
  assertEquals(continuation.kind === "continues" && continuation.suffix, []);
  await using storage = await FileStorage.open({ ...owner, fileSystem, walLimits, acceptsCopy: true });
  assertEquals([storage.initial.snapshot.last.index, snapshotNames(await fileSystem.list()).length], [100, 2]);
});

slow.test("entries are read back as last written, across truncations, segments and large records", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    const random = seededRandom(seed);
    const below = (limit: number): number => Math.floor(random() * limit);
    const limits = seed % 2 === 0 ? walLimits : {};
    await using storage = await FileStorage.open({ ...owner, fileSystem: new CrashFileSystem(), walLimits: limits });
    const log: Entry[] = [];
    for (let round = 0, term = 1; round < 30; round++) {
      if (random() < 0.3) [term, log.length] = [term + 1, Math.max(0, log.length - below(15))];
      const entries = Array.from(
        { length: 1 + below(10) },
        (_, at) => command(log.length + 1 + at, term, pattern(random() < 0.01 ? 300_000 : below(100), round)),
      );
      await storage.write(batch(entries));
      log.push(...entries);
    }
    for (let from = 1; from <= log.length;) {
      const wanted = log.slice(from - 1, from + below(20)).filter(({ term }) => term === log[from - 1]?.term);
      const { index = 0, term = 0 } = wanted.at(-1) ?? {};
      assertEquals(await storage.readEntries(from, { index, term }), wanted, `seed ${seed}, from ${from}`);
      from = index + 1 + below(2);
    }
  }
});

Deno.test("entries that are damaged, or deleted during the read, are unavailable, and the storage keeps working", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await pinnedStorage(fileSystem);
  const [, second = 0] = segmentNumbers(await fileSystem.list());
  await (await fileSystem.open(segmentName(second))).write(400, Uint8Array.of(1, 2, 3));
  assertEquals(await storage.readEntries(21, { index: 70, term: 1 }), null);
  assertEquals(await storage.readEntries(61, { index: 70, term: 1 }), commands(61, 70, 1));

  fileSystem.before = (operation, name) => {
    if (operation !== "open") return;
    fileSystem.before = () => {};
    void storage.pin([], Infinity);
    assert(name.startsWith("wal-"));
  };
  assertEquals(await storage.readEntries(21, { index: 70, term: 1 }), null);
  await storage.write(batch(commands(101, 101, 1)));
});

Deno.test("an I/O error is not mistaken for deleted entries", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await pinnedStorage(fileSystem);
  fileSystem.open = () => Promise.reject(new Error("EIO"));
  await assertRejects(() => storage.readEntries(21, { index: 70, term: 1 }), Error, "EIO");
});
