/**
 * Tests the salvaging of a damaged log. Everything that is read must be correct, and all missing entries must be
 * identified.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { missingEntries, readDamagedLog } from "../../../raft/storage/damaged_log.ts";
import { examineDirectory } from "../../../raft/storage/examine.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { buildShape, type Damage, smallSize, withUnacknowledged } from "./damage.ts";
import { damageKinds, tornTails } from "./damage_kinds.ts";
import { openTiny } from "./full_run.ts";
import { assertMatchesTruth, replacedLog } from "./sample_logs.ts";

const noBytes = new Uint8Array(0);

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
