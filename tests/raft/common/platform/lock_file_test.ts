/** Tests the lock of a reader without write access. `tests/runtimes/contracts.ts` also runs this on Node and Bun. */
import { assert, assertEquals } from "@std/assert";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { lockFile } from "../../../../raft/common/platform/real_file_system.ts";

async function canLock(path: string, text: string | null): Promise<boolean> {
  using lock = await lockFile(path, text);
  return lock !== null;
}

Deno.test("lockFile: a reader and a writer exclude each other, and a reader leaves the file unchanged", async () => {
  const directory = mkdtempSync(join(tmpdir(), "balsa-lock-"));
  using _cleanup = { [Symbol.dispose]: () => rmSync(directory, { recursive: true }) };
  const path = join(directory, "lock");
  writeFileSync(path, "");
  {
    using writer = await lockFile(path, "first");
    assert(writer !== null);
    assertEquals(await canLock(path, null), false);
  }
  {
    using reader = await lockFile(path, null);
    assert(reader !== null);
    assertEquals(await canLock(path, "second"), false);
    // Elsewhere, Node has only exclusive locks.
    if (process.platform === "linux") assertEquals(await canLock(path, null), true);
  }
  assertEquals(readFileSync(path, "utf8"), "first");
  assertEquals(await canLock(path, "third"), true);
});
