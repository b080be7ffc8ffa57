/** Tests the locks on files and directories. `tests/runtimes/contracts.ts` also runs this on Node and Bun. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { lockDirectoryItself, lockFile } from "../../../../raft/common/platform/file_lock.ts";
import { RealFileSystem } from "../../../../raft/common/platform/real_file_system.ts";
import { metaName } from "../../../../raft/storage/file_names.ts";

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

if (process.platform !== "win32") {
  Deno.test("lock: a directory stays locked while its lock file is deleted and replaced", async () => {
    const directory = mkdtempSync(join(tmpdir(), "balsa-lock-"));
    using _cleanup = { [Symbol.dispose]: () => rmSync(directory, { recursive: true }) };
    const path = join(directory, "lock");
    const lock = (fileSystem = new RealFileSystem(directory)) => fileSystem.prepare().then(() => fileSystem.lock());
    const holder = new RealFileSystem(directory);
    {
      using original = await lock(holder);
      writeFileSync(join(directory, metaName), "");
      rmSync(path);
      await assertRejects(() => lock(), Error, "whose lock file was deleted");
      assert(holder.isMissing("lock"), "the refused start left a lock file that nobody holds");
      using _replacement = await lock(holder);
      original[Symbol.dispose]();
      assertEquals(await canLock(path, ""), false, "an older release could start");
      rmSync(path);
      await assertRejects(() => lock(), Error, "whose lock file was deleted");
      await assertRejects(() => lock(new RealFileSystem(directory, { readOnly: true })), Error, "was deleted");
      await assertRejects(() => lock(), Error, "whose lock file was deleted");
      writeFileSync(path, "");
    }
    {
      using _olderRelease = await lockFile(path, "1234567890\n");
      await assertRejects(() => lock(), Error, "held by process 1234567890");
    }
    using _next = await lock();
    assertEquals(readFileSync(path, "utf8"), `${process.pid}\n`);
  });

  Deno.test("lock: a lock file that an overlapping first start has just written does not count as deleted", async () => {
    const directory = mkdtempSync(join(tmpdir(), "balsa-lock-"));
    using _cleanup = { [Symbol.dispose]: () => rmSync(directory, { recursive: true }) };
    const late = new RealFileSystem(directory);
    await late.prepare();
    using _other = await lockDirectoryItself(directory, "exclusive");
    writeFileSync(join(directory, metaName), "");
    const locking = late.lock();
    writeFileSync(join(directory, "lock"), "1234567890\n");
    using _lock = await locking;
    assert(!late.isMissing("lock"));
  });

  Deno.test("lock: a program runs, and runs again, under `flock DIRECTORY`", async () => {
    const directory = mkdtempSync(join(tmpdir(), "balsa-lock-"));
    using _cleanup = { [Symbol.dispose]: () => rmSync(directory, { recursive: true }) };
    const lock = (fileSystem = new RealFileSystem(directory)) => fileSystem.prepare().then(() => fileSystem.lock());
    using _wrapper = await lockDirectoryItself(directory, "exclusive");
    for (let run = 0; run < 2; run++) {
      const holder = new RealFileSystem(directory);
      using _original = await lock(holder);
      writeFileSync(join(directory, metaName), "");
      rmSync(join(directory, "lock"));
      await assertRejects(() => lock(), Error, "whose lock file was deleted");
      using _replacement = await lock(holder);
    }
  });
}
