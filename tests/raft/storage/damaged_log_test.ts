/** The salvaging of a damaged log, and its atomic replacement. `damaged_log_long_test.ts` tries all kinds of damage. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import {
  type DamagedLog,
  describeMissing,
  missingEntries,
  readDamagedLog,
  writePatchedLog,
} from "../../../raft/storage/damaged_log.ts";
import { setAside } from "../../../raft/storage/directory.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { openTiny } from "./full_run.ts";
import {
  assertMatchesTruth,
  type Files,
  flipped,
  recordsOf,
  replacedLog,
  snapshottedLog,
  type Truth,
  without,
} from "./sample_logs.ts";
import { batch, command, commands, configuration, pattern } from "./samples.ts";

Deno.test("a directory whose files were all set aside has no log to repair", async () => {
  const { files } = await replacedLog();
  const fileSystem = CrashFileSystem.of(files);
  await setAside(fileSystem, "1");
  assertEquals(await readDamagedLog(fileSystem), null);
});

/** Reads the damaged directory, and fills in the missing entries from the undamaged log. */
async function filled(fileSystem: CrashFileSystem, truth: Truth): Promise<DamagedLog> {
  const found = await readDamagedLog(fileSystem);
  assert(found !== null);
  for (const entry of truth.entries) {
    found.log.addTerm(entry);
    found.entries.add(entry);
  }
  return found;
}

Deno.test("a crash at any point while a log is being patched leaves either the damaged log or the patched log", async () => {
  const { files, truth } = await replacedLog();
  const [log = ""] = [...files.keys()].filter((name) => name.startsWith("wal-"));
  const bytes = (files.get(log) ?? new Uint8Array(0)).slice();
  bytes[300] = (bytes[300] ?? 0) ^ 1;
  const damaged = new Map([...files, [log, bytes]]);
  const outcomes = { damaged: 0, patched: 0 };
  const check = async (left: Map<string, Uint8Array>, what: string): Promise<void> => {
    try {
      await using storage = await openTiny(CrashFileSystem.of(left));
      assertEquals([storage.initial.entries, storage.initial.hardState], [truth.entries, truth.hardState], what);
      outcomes.patched++;
    } catch (error) {
      assert(error instanceof StorageError && error.code === "corrupt", `${what}: ${error}`);
      await filled(CrashFileSystem.of(left), truth);
      outcomes.damaged++;
    }
  };
  for (const keepsOld of [true, false]) {
    const fileSystem = CrashFileSystem.of(damaged);
    const found = await filled(fileSystem, truth);
    const states: [string, Map<string, Uint8Array>][] = [];
    fileSystem.before = (operation, file) => {
      for (const share of [0, 0.5, 1]) {
        let at = 0;
        const survives = () => share === 1 || (share === 0.5 && at++ % 2 === 0);
        states.push([`before ${operation} of ${file}, ${share} survives`, fileSystem.afterPowerFailure(survives)]);
      }
    };
    await writePatchedLog(fileSystem, found, keepsOld);
    states.push(["afterwards", fileSystem.snapshot()]);
    for (const [what, left] of states) await check(left, what);
    const kept = [...fileSystem.snapshot().keys()].filter((name) => name.startsWith("damaged-"));
    assertEquals(kept.length > 0, keepsOld);
  }
  assert(outcomes.damaged > 6 && outcomes.patched > 6, JSON.stringify(outcomes));
});

const salvage = (files: Files) => readDamagedLog(CrashFileSystem.of(files));

Deno.test("a complete last batch is salvaged although the sync marker lags, and an incomplete one is not", async () => {
  const fileSystem = new CrashFileSystem();
  const write = async (index: number): Promise<Files> => {
    const storage = await openTiny(fileSystem, { walLimits: { segmentBytes: 4096, minimumSegmentBytes: 100 } });
    await storage.write(batch([command(index, index)], { hardState: { currentTerm: index, votedFor: "n2" } }));
    await storage[Symbol.asyncDispose]();
    return fileSystem.snapshot();
  };
  const marker = (await write(1)).get("sync-marker")!;
  const lagging = new Map([...await write(2), ["sync-marker", marker]]);
  const [first, second] = (await recordsOf(lagging)).filter(({ type }) => type === "entries");
  const endOf = async (files: Files) => {
    const found = await salvage(files);
    return found && [found.last.index, found.hardState.currentTerm, missingEntries(found), found.isTailUncertain];
  };
  assertEquals(await endOf(flipped(lagging, first!)), [2, 2, [[1, 1]], false]);
  assertEquals(await endOf(flipped(lagging, second!)), [1, 1, [], false]);
  const unmarked = without(lagging, "sync-marker");
  assertEquals(await endOf(flipped(unmarked, first!)), [2, 2, [[1, 1]], false]);
  assertEquals(await endOf(flipped(unmarked, second!)), [1, 1, [], true]);
});

Deno.test("whichever record is damaged, its place is reported, and what is salvaged is correct", async () => {
  const { files, truth } = await replacedLog();
  const intact = await salvage(files);
  assertEquals([intact?.places, missingEntries(intact!)], [[], []]);
  const lost: string[] = [];
  for (const { file, offset, type, content } of await recordsOf(files)) {
    const found = await salvage(flipped(files, { file, offset }));
    assert(found !== null, content);
    assertMatchesTruth(found, truth, content);
    assertEquals(found.places.map((place) => [place.file, place.offset]), [[file, offset]], content);
    const missing = missingEntries(found);
    if (type === "entries") lost.push(describeMissing(missing));
  }
  // A hole may hide a truncation. So the entries before it are only certain if their term continues after it.
  const upTo = (last: number): string => `entries 1 to ${last}`;
  assertEquals(lost, [upTo(3), upTo(4), upTo(4), upTo(6), "entry 7", upTo(9), "entry 10"]);
});

Deno.test("a segment that is cut short, missing or without a preamble leaves the rest readable", async () => {
  const { files, truth } = await replacedLog();
  for (const [file, bytes] of [...files].filter(([name]) => name.startsWith("wal-"))) {
    const cases = [
      [new Map([...files, [file, bytes.slice(0, (await recordsOf(files))[0]!.offset + 4)]]), 1],
      [without(files, file), 0],
      [flipped(files, { file, offset: 0 }), 1],
    ] as const;
    for (const [damaged, places] of cases) {
      const found = await salvage(damaged);
      assertMatchesTruth(found!, truth, file);
      assertEquals(found?.places.filter((place) => place.file === file).length, places, file);
    }
  }
});

Deno.test("entries that a snapshot covers are not missing, and a log with missing entries is not patched", async () => {
  const files = await snapshottedLog();
  const record = (await recordsOf(files)).findLast(({ type }) => type === "entries");
  const found = await salvage(flipped(files, record!));
  assertEquals([found?.snapshot.last.index, found?.configuration], [4, configuration]);
  assertEquals(missingEntries(found!), [[4, 7]], "the log may not have had the snapshot's last entry");
  assertEquals(missingEntries((await salvage(files))!), []);
  await assertRejects(() => writePatchedLog(CrashFileSystem.of(files), found!, true), Error, "nothing is missing");
  assertEquals(missingEntries({ ...found!, last: { index: 4, term: 2 } }), []);
  assertEquals(describeMissing([[3, 3], [5, 7]]), "entries 3, 5 to 7");
  assertEquals(await salvage(new Map([...files, ["meta", pattern(100)]])), null);
});

Deno.test("if the last batch is lost, the entries that it may have replaced count as missing", async () => {
  const cases = [
    { lost: commands(2, 4, 2), missing: "entries 1 to 4" },
    // A leader never replaces entries of its own term.
    { lost: commands(4, 4, 1), missing: "entry 4" },
  ];
  for (const { lost, missing } of cases) {
    const fileSystem = new CrashFileSystem();
    const hardState = { currentTerm: 2, votedFor: "n2" };
    const storage = await openTiny(fileSystem, { walLimits: { segmentBytes: 4096, minimumSegmentBytes: 100 } });
    await storage.write(batch(commands(1, 3, 1), { hardState: { currentTerm: 1, votedFor: null } }));
    await storage.write(batch(lost, { hardState }));
    await storage[Symbol.asyncDispose]();
    const files = fileSystem.snapshot();
    const { file, offset } = (await recordsOf(files)).findLast(({ type }) => type === "entries")!;
    const bytes = files.get(file)!;
    for (const damaged of [bytes.slice(0, offset), bytes.slice().fill(0, offset)]) {
      const found = await salvage(new Map([...files, [file, damaged]]));
      assertMatchesTruth(found!, { entries: [...commands(1, 4 - lost.length, 1), ...lost], hardState }, missing);
      assertEquals(describeMissing(missingEntries(found!)), missing);
    }
  }
});
