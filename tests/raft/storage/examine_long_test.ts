/**
 * If damage prevents startup, `balsa disk verify` reports its file and offset. The command modifies no file.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { examineDirectory } from "../../../raft/storage/examine.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { offsets } from "./damage_kinds.ts";
import { openTiny } from "./full_run.ts";
import { snapshottedLog } from "./sample_logs.ts";

Deno.test("if a flipped bit prevents startup, the damaged file is reported, and nothing is changed", async () => {
  const files = await snapshottedLog();
  let refused = 0;
  for (const [name, bytes] of files) {
    if (name === "lock") continue;
    for (const at of offsets(bytes)) {
      const flipped = bytes.slice();
      flipped[at] = (flipped[at] ?? 0) ^ (1 << (at & 7));
      const damaged = new Map([...files, [name, flipped]]);
      const fileSystem = CrashFileSystem.of(damaged);
      const report = await examineDirectory(fileSystem);
      assertEquals(fileSystem.snapshot(), damaged, "nothing is changed");
      try {
        await using _storage = await openTiny(CrashFileSystem.of(damaged));
      } catch (error) {
        assert(error instanceof StorageError, `${name} at ${at}: ${error}`);
        assert(name !== "meta", "meta must be recovered from its intact half");
        refused++;
        const named = report.problems.find(({ file }) => file === name);
        assert(named !== undefined, `${name} at ${at}: ${error.message} ${JSON.stringify(report.problems)}`);
        assertEquals(named.offset <= at, true, `${name} at ${at}: ${JSON.stringify(report.problems)}`);
        assertMatch(named.remedy, /keeps these files as damaged-/);
      }
    }
  }
  assert(refused > 450, `only ${refused} refused`);
});
