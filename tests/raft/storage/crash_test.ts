/** I/O errors and a sample of power failures. `crash_long_test.ts` tries many more. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { checkState, runCrashStates } from "./crash_run.ts";
import { openTiny, runWorkload } from "./full_run.ts";
import { snapshottedLog } from "./sample_logs.ts";
import { slow } from "../../support/slow.ts";

slow.test("a failed file operation stops the storage permanently, and loses no acknowledged data", async () => {
  let failures = 0;
  for (let failing = 0;; failing++) {
    const fileSystem = new CrashFileSystem();
    let operations = 0;
    let allowed: readonly string[] = [];
    try {
      allowed = await runWorkload(fileSystem, (states, operation, file) => {
        allowed = states;
        if (operations++ === failing) throw new Error(`input/output error at ${operation} of ${file}`);
      });
    } catch (error) {
      // The error comes from opening the storage, or from flushing the sync marker on close.
      assert(error instanceof Error && /input\/output error/.test(error.message), String(error));
    }
    fileSystem.before = () => {};
    await checkState(fileSystem, allowed, `failure at operation ${failing}`);
    if (operations <= failing) break;
    failures++;
  }
  assert(failures > 120, `${failures} failures`);
});

slow.test("no acknowledged data is lost if power fails, and all or none of the unsynced names and bytes survive", async () => {
  const { points, violations } = await runCrashStates({ index: 0, count: 1 }, 0);
  assertEquals(violations, []);
  assert(points > 120, `${points} points`);
});

Deno.test("opening fails if the sync marker cannot be written or synced, and releases the directory", async () => {
  for (const failing of ["write", "sync"]) {
    const fileSystem = CrashFileSystem.of(await snapshottedLog());
    fileSystem.before = (operation, file) => {
      if (operation === failing && file === "sync-marker") throw new Error("input/output error");
    };
    await assertRejects(() => openTiny(fileSystem), StorageError, "input/output error");
    fileSystem.before = () => {};
    await using storage = await openTiny(fileSystem);
    assertEquals(storage.initial.entries.at(-1)?.index, 7);
  }
});
