/**
 * Opening a directory with torn tails, damaged snapshots or misplaced files.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { nameOf } from "../../../raft/core/types.ts";
import { crc32 } from "../../../raft/common/encoding/checksums.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { formatVersion } from "../../../raft/storage/record.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { install, openTiny } from "./full_run.ts";
import { batch, command, commands, describe, inChunks, pattern, snapshotAt } from "./samples.ts";
import { slow } from "../../support/slow.ts";

Deno.test("a torn tail is dropped and reported, and never reappears", async () => {
  const fileSystem = new CrashFileSystem();
  {
    await using storage = await openTiny(fileSystem);
    await storage.write(batch(commands(1, 2, 1)));
  }
  const before = fileSystem.snapshot();
  {
    await using storage = await openTiny(fileSystem);
    await storage.write(batch([command(3, 1, pattern(2_000)), command(4, 1)]));
  }
  const torn = fileSystem.snapshot();
  const log = "wal-000000000001.log";
  const bytes = torn.get(log) ?? new Uint8Array(0);
  const start = before.get(log)?.length ?? 0;
  // The first sector is lost; the rest survives, including an intact commit record.
  torn.set(log, bytes.fill(0, start, start + 512));
  torn.set("sync-marker", before.get("sync-marker") ?? new Uint8Array(0));

  const copy = CrashFileSystem.of(torn);
  {
    await using storage = await openTiny(copy);
    assertEquals(storage.initial.entries, commands(1, 2, 1));
    assertEquals(storage.recovery.torn?.offset, start);
    assertEquals(storage.recovery.torn?.bytes, bytes.length - start);
    assertEquals(storage.recovery.isConfirmed, true);
    await storage.write(batch([command(3, 2, "short")]));
  }
  await using storage = await openTiny(copy);
  assertEquals(storage.recovery.torn, null);
  assertEquals(storage.initial.entries, [...commands(1, 2, 1), command(3, 2, "short")]);
});

Deno.test("if the sync marker does not confirm the last batch, that batch is rewritten before it is trusted", async () => {
  const fileSystem = new CrashFileSystem();
  {
    await using storage = await openTiny(fileSystem);
    await storage.write(batch(commands(1, 2, 1)));
  }
  await fileSystem.remove("sync-marker");
  const operations: string[] = [];
  fileSystem.before = (operation, file) => void operations.push(`${operation} ${file}`);
  await using storage = await openTiny(fileSystem);
  const written = operations.indexOf("write wal-000000000001.log");
  assert(written >= 0 && operations.indexOf("sync wal-000000000001.log") > written, operations.join(", "));
  assertEquals(storage.recovery.isConfirmed, false);
  assertEquals(storage.initial.entries, commands(1, 2, 1));
});

Deno.test("a batch costs one write and one fsync, plus an unsynced write to the sync marker", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await openTiny(fileSystem, { walLimits: {} });
  await storage.write(batch(commands(1, 1, 1)));
  const operations: string[] = [];
  fileSystem.before = (operation, file) => void operations.push(`${operation} ${file}`);
  await storage.write(batch(commands(2, 3, 1), { hardState: { currentTerm: 1, votedFor: "n1" } }));
  assertEquals(operations.slice(0, 2), ["write wal-000000000001.log", "sync wal-000000000001.log"]);
  assert(operations.slice(2).every((operation) => operation === "write sync-marker"), operations.join(", "));
});

slow.test("with preallocation the log file rarely grows, and the filler is truncated on close and on rollover", async () => {
  const fileSystem = new CrashFileSystem();
  const log = (number: number): Uint8Array =>
    fileSystem.snapshot().get(`wal-00000000000${number}.log`) ?? new Uint8Array(0);
  const hasFiller = (number: number): boolean => log(number).at(-1) === 0xfe;
  const written = commands(1, 1000, 1);
  const lengths = new Set<number>();
  {
    await using storage = await openTiny(fileSystem, { walLimits: {} });
    for (const entry of written) {
      await storage.write(batch([entry]));
      if (log(1).length > 20_000) lengths.add(log(1).length);
    }
    assert(lengths.size <= 5, `${lengths.size} lengths in ${written.length} batches`);

    const killed = CrashFileSystem.of(fileSystem.snapshot());
    for (const index of [1001, 1002]) {
      await using again = await openTiny(killed, { walLimits: {} });
      assertEquals(again.recovery.torn, null);
      assertEquals(again.initial.entries.length, index - 1);
      await again.write(batch(commands(index, index, 1)));
    }

    await storage.saveSnapshot(snapshotAt(1, 1), inChunks(pattern(10), 10));
    for (const entry of commands(1001, 1200, 1)) await storage.write(batch([entry]));
    assertEquals([hasFiller(1), hasFiller(2)], [false, true]);
  }
  assertEquals(hasFiller(2), false);
  await using storage = await openTiny(fileSystem, { walLimits: {} });
  assertEquals(storage.initial.entries.length, 1199);
});

Deno.test("segments are deleted once the older of the two snapshots covers them", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await openTiny(fileSystem);
  const segments = async (): Promise<number> =>
    (await fileSystem.list()).filter((file) => file.startsWith("wal-")).length;
  for (let index = 1; index <= 40; index++) await storage.write(batch(commands(index, index, 1)));
  const all = await segments();
  assert(all > 8, `${all} segments`);
  await storage.saveSnapshot(snapshotAt(39, 1), inChunks(pattern(10), 10));
  assertEquals(await segments(), all, "damage to the only snapshot must not lose the state");
  await storage.write(batch(commands(41, 41, 1)));
  await storage.saveSnapshot(snapshotAt(41, 1), inChunks(pattern(10), 10));
  assert(await segments() <= 3, `${await segments()} segments are left`);
});

Deno.test("a damaged newest snapshot is set aside if the log still reaches back to the older snapshot", async () => {
  const fileSystem = new CrashFileSystem();
  {
    await using storage = await openTiny(fileSystem);
    await storage.write(batch(commands(1, 9, 1)));
    await storage.saveSnapshot(snapshotAt(3, 1), inChunks(pattern(60, 3), 60));
    await storage.saveSnapshot(snapshotAt(7, 1), inChunks(pattern(60, 7), 60));
  }
  const newest = "snapshot-0000000000000007-0000000000000001.snap";
  const file = await fileSystem.open(newest);
  await file.write(250, new Uint8Array([1, 2, 3]));
  file.close();
  await using storage = await openTiny(fileSystem);
  assertEquals(storage.recovery.damagedSnapshots, [newest]);
  assertEquals(storage.initial.snapshot, snapshotAt(3, 1));
  assertEquals(storage.initial.entries, commands(4, 9, 1));
  assert((await fileSystem.list()).includes(`damaged-${newest}`));
});

Deno.test("opening fails and changes nothing if a damaged snapshot cannot be rebuilt from the log", async () => {
  const fileSystem = new CrashFileSystem();
  {
    await using storage = await openTiny(fileSystem);
    await storage.write(batch(commands(1, 9, 1)));
    for (const step of install(40, 5)) await step.run(storage);
  }
  const file = await fileSystem.open("snapshot-0000000000000040-0000000000000005.snap");
  await file.write(250, new Uint8Array([1, 2, 3]));
  file.close();
  const before = fileSystem.snapshot();
  const error = await assertRejects(() => openTiny(fileSystem), StorageError, "snapshot-0000000000000040");
  assert(error instanceof StorageError && error.code === "corrupt" && /offset \d+/.test(error.message), String(error));
  assertEquals(fileSystem.snapshot(), before);
});

Deno.test("a directory of another cluster or node is refused, and the error names the expected and actual owners", async () => {
  const fileSystem = new CrashFileSystem();
  await (await openTiny(fileSystem))[Symbol.asyncDispose]();
  for (const other of [{ clusterName: "d" }, { newMemberId: "n2#one" }]) {
    const error = await assertRejects(
      () => openTiny(fileSystem, other),
      StorageError,
      "belongs to node n1 of cluster c",
    );
    assert(error instanceof StorageError && error.code === "foreign");
    assert(
      error.message.includes(`for node ${nameOf(other.newMemberId ?? "n1")} of cluster ${other.clusterName ?? "c"}`),
    );
  }
});

/** Builds a directory with files of every kind. */
async function everyKind(newMemberId: string): Promise<Map<string, Uint8Array>> {
  const fileSystem = new CrashFileSystem();
  await using storage = await openTiny(fileSystem, { newMemberId });
  await storage.write(batch(commands(1, 9, 1)));
  await storage.saveSnapshot(snapshotAt(3, 1), inChunks(pattern(60, 3), 60));
  await storage.write(batch(commands(10, 10, 1)));
  await storage[Symbol.asyncDispose]();
  return fileSystem.snapshot();
}

for (
  const [version, remedy] of [
    [formatVersion - 1, /with the version of Balsa that wrote it, .*`balsa export`.*`balsa import`/],
    [formatVersion + 1, /Run the version of Balsa that wrote it, or a later one\.$/],
  ] as const
) {
  Deno.test(`a file of format version ${version} is refused, and the error says what to do`, async () => {
    const files = await everyKind("n1#one");
    for (const [file, bytes] of files) {
      const other = bytes.slice();
      const view = new DataView(other.buffer);
      // The `meta` file has a second preamble at the start of its second half.
      for (const at of file === "meta" ? [0, other.length / 2] : [0]) {
        view.setUint32(at + 8, version);
        view.setUint32(at + 12, crc32(other.subarray(at, at + 12)));
      }
      const fileSystem = CrashFileSystem.of(new Map([...files, [file, other]]));
      const error = await assertRejects(
        () => openTiny(fileSystem),
        StorageError,
        `${file} has format version ${version}`,
      );
      assertEquals(error.code, "version");
      assertMatch(error.message, remedy);
      assertEquals(fileSystem.snapshot().get(file), other);
    }
  });
}

Deno.test("a file copied from another directory with the same node name is refused", async () => {
  const files = await everyKind("n1#one");
  const foreign = await everyKind("n1#other");
  const expected = describe((await openTiny(CrashFileSystem.of(files))).initial);
  for (const [file, bytes] of foreign) {
    const mixed = CrashFileSystem.of(new Map([...files, [file, bytes]]));
    try {
      const { initial, recovery } = await openTiny(mixed);
      // Recovery may ignore a foreign sync marker or a foreign snapshot instead of failing, because the log holds the
      // same information.
      assert(file === "sync-marker" || recovery.damagedSnapshots.includes(file), `${file} was accepted`);
      if (file === "sync-marker") assertEquals(describe(initial), expected);
      else assertEquals(initial.entries, commands(1, 10, 1));
    } catch (error) {
      assert(error instanceof StorageError && error.code === "corrupt", String(error));
    }
  }
});

Deno.test("an older copy of the log is refused", async () => {
  const fileSystem = new CrashFileSystem();
  {
    await using storage = await openTiny(fileSystem);
    await storage.write(batch(commands(1, 1, 1)));
  }
  const older = fileSystem.snapshot();
  {
    await using storage = await openTiny(fileSystem);
    await storage.write(batch(commands(2, 2, 1)));
  }
  const files = fileSystem.snapshot();
  const log = "wal-000000000001.log";
  files.set(log, older.get(log) ?? new Uint8Array(0));
  await assertRejects(() => openTiny(CrashFileSystem.of(files)), StorageError, "may have been acknowledged");
});
