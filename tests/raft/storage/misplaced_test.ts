/**
 * Tests directories that mix files or records from two different histories of the same directory. Each file or record
 * is intact by itself, but recovery must detect the mismatch.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { encodePreamble, magics, preambleBytes, recordTypes, RecordWriter } from "../../../raft/storage/record.ts";
import { segmentFileId, writeCommit, writeHardState } from "../../../raft/storage/wal.ts";
import { SegmentScan } from "../../../raft/storage/segment_scan.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { openTiny } from "./full_run.ts";
import { batch, command, commands, inChunks, pattern, snapshotAt } from "./samples.ts";

type Files = Map<string, Uint8Array>;

const firstLog = "wal-000000000001.log";
const secondLog = "wal-000000000002.log";
const noBytes = new Uint8Array(0);

/** Builds a directory whose first command is `what`, and whose log continues in a second segment. */
async function history(what: string): Promise<Files> {
  const fileSystem = new CrashFileSystem();
  await using storage = await openTiny(fileSystem);
  await storage.write(batch([command(1, 1, what)]));
  await storage.write(batch([command(2, 1, pattern(400))]));
  await storage.write(batch([command(3, 1)]));
  await storage[Symbol.asyncDispose]();
  return fileSystem.snapshot();
}

async function refusal(files: Files): Promise<StorageError> {
  const error = await assertRejects(() => openTiny(CrashFileSystem.of(files)), StorageError);
  assert(error instanceof StorageError && error.code === "corrupt", String(error));
  return error;
}

Deno.test("a segment from another history is refused, whichever sync marker is present", async () => {
  const one = await history("one");
  const other = await history("two");
  for (const syncMarker of [one.get("sync-marker"), other.get("sync-marker"), null]) {
    const mixed = new Map([...one, [secondLog, other.get(secondLog) ?? noBytes]]);
    mixed.delete("sync-marker");
    if (syncMarker) mixed.set("sync-marker", syncMarker);
    assert((await refusal(mixed)).message.includes("does not continue the log"));
  }
});

Deno.test("the sync marker detects a log from another history, even if both histories have the same number of batches", async () => {
  const histories: Files[] = [];
  for (const what of ["one", "two"]) {
    const fileSystem = new CrashFileSystem();
    await using storage = await openTiny(fileSystem);
    await storage.write(batch([command(1, 1, what)]));
    await storage[Symbol.asyncDispose]();
    histories.push(fileSystem.snapshot());
  }
  const [one, other] = histories;
  const mixed = new Map([...one ?? [], ["sync-marker", other?.get("sync-marker") ?? noBytes]]);
  assert((await refusal(mixed)).message.includes("is not the one that was acknowledged"));
});

Deno.test("a log from another directory is refused, even without a sync marker", async () => {
  const own = await history("one");
  const fileSystem = new CrashFileSystem();
  await (await openTiny(fileSystem, { newMemberId: "n1#other" }))[Symbol.asyncDispose]();
  const files = new Map([
    ["meta", own.get("meta") ?? noBytes],
    [firstLog, fileSystem.snapshot().get(firstLog) ?? noBytes],
  ]);
  assert((await refusal(files)).message.includes("written for another directory"));
});

Deno.test("a directory without a meta file is reinitialized only if it was never used", async () => {
  const fileSystem = new CrashFileSystem();
  await (await openTiny(fileSystem))[Symbol.asyncDispose]();
  await fileSystem.remove("meta");
  {
    await using storage = await openTiny(fileSystem);
    await storage.write(batch(commands(1, 1, 1)));
  }
  await fileSystem.remove("meta");
  assert((await refusal(fileSystem.snapshot())).message.includes("meta"));
});

Deno.test("a log that begins after all snapshots is refused", async () => {
  const fileSystem = new CrashFileSystem();
  {
    await using storage = await openTiny(fileSystem);
    for (let index = 1; index <= 20; index++) await storage.write(batch(commands(index, index, 1)));
    await storage.saveSnapshot(snapshotAt(15, 1), inChunks(pattern(10), 10));
    await storage.saveSnapshot(snapshotAt(18, 1), inChunks(pattern(10), 10));
  }
  const names = (await fileSystem.list()).filter((name) => name.endsWith(".snap"));
  assertEquals(names.length, 2);
  for (const name of names) await fileSystem.remove(name);
  const error = await refusal(fileSystem.snapshot());
  assert(/the log begins after entry \d+, and there is no snapshot/.test(error.message), error.message);
});

Deno.test("the loss of the newest segment is detected, even if power failed right after the segment was created", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await openTiny(fileSystem);
  await storage.write(batch([command(1, 1, pattern(400))]));
  await storage.write(batch([command(2, 1)]));
  const files = fileSystem.afterPowerFailure(() => false);
  assert(files.delete(secondLog));
  assert((await refusal(files)).message.includes("may have been acknowledged"));
});

Deno.test("a snapshot counts as damaged if its last block comes from another snapshot with the same name", async () => {
  const name = "snapshot-0000000000000001-0000000000000001.snap";
  const versions: Files[] = [];
  for (const seed of [1, 2]) {
    const fileSystem = new CrashFileSystem();
    await using storage = await openTiny(fileSystem);
    await storage.write(batch(commands(1, 2, 1)));
    await storage.saveSnapshot(snapshotAt(1, 1), inChunks(pattern(64, seed), 64));
    await storage[Symbol.asyncDispose]();
    versions.push(fileSystem.snapshot());
  }
  const [one, other] = versions.map((files) => files.get(name) ?? noBytes);
  assert(one !== undefined && other !== undefined && one.length === other.length);
  const mixed = one.slice();
  mixed.set(other.subarray(0, other.length - 48));
  await using storage = await openTiny(CrashFileSystem.of(new Map([...versions[0] ?? [], [name, mixed]])));
  assertEquals(storage.recovery.damagedSnapshots, [name]);
  assertEquals(storage.initial.entries, commands(1, 2, 1));
});

/** Builds a segment of two batches, and returns the offset of the second batch's commit record. */
function segment(term: number, sequence: number, commitStart = 0): { bytes: Uint8Array; commitAt: number } {
  const records = new RecordWriter(segmentFileId("d", 1, 0));
  const cbor = new CborWriter();
  const last = { index: 0, term: 0 };
  const append = (type: 2 | 4, batchNumber: number): void => {
    records.append(type, batchNumber, cbor.view());
    cbor.reset();
  };
  records.start(preambleBytes, 0);
  writeHardState(cbor, { currentTerm: 0, votedFor: null });
  append(recordTypes.hardState, 1);
  writeCommit(cbor, { start: preambleBytes, records: 1, last, hardState: { currentTerm: 0, votedFor: null } });
  append(recordTypes.commit, 1);
  const start = preambleBytes + records.length;
  const hardState = { currentTerm: term, votedFor: null };
  writeHardState(cbor, hardState);
  append(recordTypes.hardState, sequence);
  const commitAt = preambleBytes + records.length;
  writeCommit(cbor, { start: start + commitStart, records: 1, last, hardState });
  append(recordTypes.commit, sequence);
  return { bytes: new Uint8Array([...encodePreamble(magics.log), ...records.view()]), commitAt };
}

Deno.test("a commit record from another write of the same batch does not complete the batch", () => {
  const one = segment(5, 2);
  const other = segment(6, 2);
  assertEquals([...new SegmentScan(one.bytes, "d", "f")].length, 2);
  const mixed = one.bytes.slice();
  mixed.set(other.bytes.subarray(other.commitAt), other.commitAt);
  const scanned = new SegmentScan(mixed, "d", "f");
  assertEquals([...scanned].length, 1);
  assertEquals(scanned.torn?.at, one.commitAt);
  assertEquals(scanned.torn?.reason, "a record does not continue the one before it");
});

Deno.test("a batch that is out of sequence, or whose commit record does not match, is not accepted", () => {
  assertEquals([...new SegmentScan(segment(5, 1).bytes, "d", "f")].length, 1);
  assertEquals([...new SegmentScan(segment(5, 2, 8).bytes, "d", "f")].length, 1);
});
