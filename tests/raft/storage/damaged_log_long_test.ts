/**
 * Tests the salvaging of a damaged log. Everything that is read must be correct, and all missing entries must be
 * identified. Once the missing entries are filled in, the patched log must replace the damaged log atomically.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import type { Entry, HardState } from "../../../raft/core/types.ts";
import { StorageError } from "../../../raft/ports/file_system.ts";
import { agreement, KnownLog, propagateTerms } from "../../../raft/storage/known_log.ts";
import { type DamagedLog, missingEntries, readDamagedLog, writePatchedLog } from "../../../raft/storage/damaged_log.ts";
import { setAside } from "../../../raft/storage/directory.ts";
import { examineDirectory } from "../../../raft/storage/examine.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { buildShape, type Damage, smallSize, withUnacknowledged } from "./damage.ts";
import { damageKinds, tornTails } from "./damage_kinds.ts";
import { openTiny } from "./full_run.ts";
import { batch, command, commands, pattern } from "./samples.ts";

type Files = ReadonlyMap<string, Uint8Array>;

const noBytes = new Uint8Array(0);

/** The undamaged log: its entries and its hard state. */
interface Truth {
  readonly entries: readonly Entry[];
  readonly hardState: HardState;
}

/** Builds a multi-segment log in which a leader of term 3 has overwritten entries of term 1. */
async function replacedLog(): Promise<{ files: Files; truth: Truth }> {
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
function assertMatchesTruth({ log, entries, last, hardState }: DamagedLog, truth: Truth, what: string): void {
  for (const [index, term] of log.terms) {
    assertEquals(truth.entries[index - 1]?.term, term, `${what}: entry ${index}`);
    const found = entries.find({ index, term });
    if (found !== undefined) assertEquals(found, truth.entries[index - 1], what);
  }
  const { index, term } = truth.entries.at(-1) ?? { index: 0, term: 0 };
  assertEquals([last, hardState], [{ index, term }, truth.hardState], what);
}

Deno.test("everything salvaged from a damaged log is correct, and all missing entries are identified", async () => {
  const { files, truth } = await replacedLog();
  const logs = new Map([...files].filter(([name]) => name.startsWith("wal-")));
  let readable = 0;
  let unrepairable = 0;
  let complete = 0;
  for (const { name, damages } of damageKinds) {
    for (const { what, changed } of damages(logs) as Iterable<Damage>) {
      const found = await readDamagedLog(CrashFileSystem.of(new Map([...files, ...changed])));
      if (found === null) unrepairable++;
      else {
        assertMatchesTruth(found, truth, `${name}: ${what}`);
        readable++;
        if (missingEntries(found).length === 0) complete++;
      }
    }
  }
  console.log(`${readable} readable, ${complete} of them complete, ${unrepairable} with an unknown last entry`);
  assert(readable > 15_000 && complete > 2_000, `${readable} ${complete}`);
  assert(unrepairable < readable / 20, `${unrepairable} of ${readable} are unrepairable`);
});

Deno.test("a directory whose files were all set aside has no log to repair", async () => {
  const { files } = await replacedLog();
  const fileSystem = CrashFileSystem.of(files);
  await setAside(fileSystem, "1");
  assertEquals(await readDamagedLog(fileSystem), null);
});

Deno.test("a torn last batch causes no missing entries, but makes the tail uncertain if there is no sync marker", async () => {
  const shape = await withUnacknowledged(await buildShape(smallSize));
  const bytes = shape.files.get(shape.log) ?? new Uint8Array(0);
  const [first = ""] = [...shape.files.keys()].filter((name) => name.startsWith("wal-"));
  let torn = 0;
  for (const { what, changed } of tornTails(shape)) {
    const log = changed.get(shape.log) ?? bytes;
    // Skip the cases that have no torn batch: either the batch is intact, or only filler follows the previous batch.
    const isUnchanged = log.length === bytes.length && log.every((byte, at) => byte === bytes[at]);
    if (isUnchanged || log.subarray(shape.start).every((byte) => byte === 0xfe)) continue;
    torn++;
    const files = new Map([...shape.files, ...changed]);
    const confirmed = await readDamagedLog(CrashFileSystem.of(files));
    assert(confirmed !== null, what);
    assertEquals([missingEntries(confirmed), confirmed.isTailUncertain], [[], false], what);

    files.delete("sync-marker");
    const found = await readDamagedLog(CrashFileSystem.of(files));
    assert(found !== null, what);
    assertEquals([missingEntries(found), found.isTailUncertain], [[], true], what);
    const options = { walLimits: shape.walLimits, refusesUncertainTail: true };
    const error = await assertRejects(() => openTiny(CrashFileSystem.of(files), options), StorageError);
    assertEquals(error.code, "uncertain", what);
    if (torn % 20 !== 0) continue;
    assertEquals((await examineDirectory(CrashFileSystem.of(files))).isConfirmed, false, what);
    // An uncertain tail means that the torn batch may have been acknowledged. This must still be reported if the first
    // segment also has harmless damage in its preamble.
    files.set(first, (files.get(first) ?? noBytes).with(3, 0));
    const { repair, problems } = await examineDirectory(CrashFileSystem.of(files));
    assertEquals([repair?.missing, repair?.isTailUncertain], [[], true], what);
    const remedy = problems.find(({ file }) => file === first)?.remedy ?? "";
    assertMatch(remedy, /later entries may have been acknowledged/, what);
  }
  assert(torn > 2_000, `${torn} torn`);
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

Deno.test("two logs agree up to the last index at which both have an entry of the same term, and no further", () => {
  const one = [{ term: 1, first: 1, last: 4 }, { term: 3, first: 5, last: 9 }];
  assertEquals(agreement(one, [{ term: 1, first: 1, last: 6 }]), 4);
  assertEquals(agreement(one, [{ term: 3, first: 7, last: 7 }]), 7);
  assertEquals(agreement(one, [{ term: 2, first: 5, last: 9 }]), 0);
  // A conflicting uncommitted entry in the other log is not adopted.
  const own = KnownLog.of([{ term: 1, first: 1, last: 2 }, { term: 3, first: 5, last: 5 }], 5);
  const other = KnownLog.of([{ term: 1, first: 1, last: 3 }, { term: 2, first: 4, last: 5 }], 5);
  propagateTerms([own, other]);
  assertEquals([...own.terms.keys()].sort(), [1, 2, 5]);
  // A third log supplies the terms that the first two logs could not determine.
  const bridge = KnownLog.of([{ term: 1, first: 1, last: 4 }, { term: 3, first: 5, last: 6 }], 5);
  propagateTerms([own, bridge]);
  assertEquals([...own.terms].sort(([a], [b]) => a - b), [[1, 1], [2, 1], [3, 1], [4, 1], [5, 3]]);
  // A log that contradicts a known entry is ignored.
  const contradicting = KnownLog.of([{ term: 2, first: 1, last: 4 }, { term: 3, first: 5, last: 5 }], 5);
  assertEquals(own.learn(contradicting), false);
});
