/** An open that resumes from a spare finds the same log, and the same damage, as one that reads everything. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { crc32 } from "../../../raft/common/encoding/checksums.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { defersOldFiles } from "../../../raft/storage/quick_start.ts";
import { recordHeaderBytes } from "../../../raft/storage/record.ts";
import { SegmentScan } from "../../../raft/storage/segment_scan.ts";
import { segmentName } from "../../../raft/storage/file_names.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { allEntries, openQuickly, saveSpare } from "./quick_open.ts";
import { batch, command, commands, inChunks, owner, pattern, snapshotAt } from "./samples.ts";
import { slow } from "../../support/slow.ts";

const inTerm = (currentTerm: number) => ({ hardState: { currentTerm, votedFor: null } });

/** Writes a log with new terms, truncations for even seeds, two snapshots, and a spare. Returns the spare's index. */
async function age(fileSystem: CrashFileSystem, seed: number): Promise<number> {
  const random = seededRandom(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  await using storage = await FileStorage.open({ ...owner, fileSystem, walLimits: { segmentBytes: 2_000 } });
  let term = 0;
  let last = 0;
  let saved = 0;
  for (let step = 0; step < 70; step++) {
    if (step === 0 || below(10) === 0) {
      await storage.write(batch([], inTerm(++term)));
      if (seed % 2 === 0) last = Math.max(saved, last - below(8));
    }
    const entries = commands(last + 1, last + 1 + below(3), term);
    await storage.write(batch(entries));
    last += entries.length;
    if (![5, 25, 60].includes(step)) continue;
    saved = last - below(entries.length);
    if (step === 60) await saveSpare(storage, saved, term);
    else await storage.saveSnapshot(snapshotAt(saved, term), inChunks(pattern(1_000), 1_000));
  }
  return saved;
}

slow.test("quick start: the entries and their sizes are those of a full read", async () => {
  for (let seed = 1; seed <= 15; seed++) {
    const fileSystem = new CrashFileSystem();
    const index = await age(fileSystem, seed);
    await using full = await FileStorage.open({ ...owner, fileSystem: CrashFileSystem.of(fileSystem.snapshot()) });
    await using quick = await openQuickly({ ...owner, fileSystem });
    assertEquals(quick.spareStarts?.skipped?.spare.last.index, index);
    assertEquals(quick.initial.entries[0]?.index, index + 1);
    assertEquals(await allEntries(quick), full.initial.entries);
    // A truncation within a span loses the size of its first entries, which only postpones a snapshot.
    const missing = full.sizes().logBytes - quick.sizes().logBytes;
    assert(seed % 2 === 0 ? missing >= 0 && missing < 400 : missing === 0, `${missing} bytes`);
    assertEquals(full.logBytesThrough(index) - quick.logBytesThrough(index), missing);
    for (const entry of full.initial.entries.toReversed()) {
      assertEquals(await quick.readEntries(entry.index, entry), [entry]);
    }
  }
});

Deno.test("quick start: a span has all intact batches, and never a flipped bit", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await FileStorage.open({ ...owner, fileSystem });
  for (const [at, size] of [1, 30, 600, 9, 200].entries()) {
    await storage.write(batch([command(at + 1, 1, pattern(size))]));
  }
  const bytes = fileSystem.snapshot().get(segmentName(1)) ?? new Uint8Array();
  const spanOf = (segment: Uint8Array) => {
    const scan = new SegmentScan(segment, "", "");
    const [opening] = scan;
    return { start: opening?.end ?? 0, end: scan.peekSpan(Infinity)?.last.end ?? 0 };
  };
  const { start, end } = spanOf(bytes);
  assertEquals(end, bytes.length);
  for (let at = start; at < end; at++) {
    assert(spanOf(bytes.with(at, (bytes[at] ?? 0) ^ 1 << at % 8)).end <= at, `${at}`);
  }
});

Deno.test("quick start: an undecodable commit record ends a span and a scan, despite its right checksum", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await FileStorage.open({ ...owner, fileSystem });
  await storage.write(batch([command(1, 1)]));
  const bytes = fileSystem.snapshot().get(segmentName(1))?.slice() ?? new Uint8Array();
  const [opening, last] = new SegmentScan(bytes, "", "");
  assert(opening !== undefined && last?.records[0] !== undefined);
  const commitAt = last.start + last.records[0].bytes;
  bytes[commitAt + recordHeaderBytes] = 0xff;
  new DataView(bytes.buffer).setUint32(commitAt, crc32(bytes.subarray(commitAt + 4, last.end)));
  const scan = new SegmentScan(bytes, "", "");
  scan.moveAfter(opening);
  assertEquals([scan.peekSpan(Infinity), [...scan]], [null, []]);
  assert(scan.torn !== null);
});

Deno.test("quick start: a damaged newest snapshot or spare is found at once, and an older one later", async () => {
  const intact = new CrashFileSystem();
  await age(intact, 1);
  const names = (await intact.list()).filter((name) => name.startsWith("snapshot")).sort();
  assertEquals(names.length, 3);
  for (const name of names) {
    const files = intact.snapshot();
    const bytes = files.get(name) ?? new Uint8Array();
    const fileSystem = CrashFileSystem.of(files.set(name, bytes.with(-60, ~(bytes.at(-60) ?? 0))));
    if (name === names[0]) {
      await using first = await openQuickly({ ...owner, fileSystem });
      await assertRejects(() => first.finishVerification(), StorageError, name);
    }
    await using storage = await openQuickly({ ...owner, fileSystem });
    assertEquals([storage.recovery.damagedSnapshots, storage.spareStarts?.skipped], [[name], null]);
  }
});

Deno.test("quick start: one of any 13 consecutive terms verifies all files", () => {
  const newest = { bytes: 2 ** 30, snapshot: snapshotAt(1, 1) };
  const deferred = Array.from({ length: 13 }, (_, at) => defersOldFiles(newest, false, 100 + at));
  assertEquals(deferred.filter((isDeferred) => !isDeferred).length, 1);
});
