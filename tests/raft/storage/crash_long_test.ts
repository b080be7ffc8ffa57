/**
 * Tests process crashes and power failures before each file operation. A power failure also loses unsynced data.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { CrashFileSystem } from "./crash_file_system.ts";
import { checkState, runCrashStates } from "./crash_run.ts";
import { openTiny, runWorkload } from "./full_run.ts";

type Files = Map<string, Uint8Array>;

Deno.test("a process crash before any file operation loses no acknowledged data", async () => {
  const fileSystem = new CrashFileSystem();
  const crashes: { readonly files: Files; readonly allowed: readonly string[]; readonly at: string }[] = [];
  await runWorkload(fileSystem, (allowed, operation, file) => {
    crashes.push({
      files: fileSystem.snapshot(),
      allowed,
      at: `crash ${crashes.length}, before ${operation} of ${file}`,
    });
  });
  assert(crashes.length > 120, `${crashes.length} crash points`);
  for (const { files, allowed, at } of crashes) {
    const copy = CrashFileSystem.of(files);
    await checkState(copy, allowed, at);
    await checkState(copy, allowed, `${at}, opened twice`);
    // Repeat for a second crash during recovery.
    const second: Files[] = [];
    const recovering = CrashFileSystem.of(files);
    recovering.before = () => second.push(recovering.snapshot());
    await (await openTiny(recovering))[Symbol.asyncDispose]();
    for (const again of second) {
      await checkState(CrashFileSystem.of(again), allowed, `${at}, then in recovery`);
    }
  }
});

Deno.test("a power failure before any file operation loses no acknowledged data, and needs no operator", async () => {
  const { points, states, violations } = await runCrashStates({ index: 0, count: 1 }, 3);
  console.log(`${states} crash states from ${points} crash points`);
  assertEquals(violations, []);
  assert(points > 120 && states > 10_000, `${states} states from ${points} points`);
});
