/**
 * Tests a disk that becomes full at any file operation, including in the middle of a batch.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { writeFailure } from "../../../raft/storage/disk_space.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { DiskFullError } from "../../../raft/storage/storage.ts";
import { type CrashPolicy, Simulation } from "../../../raft/testing/mod.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { checkState } from "./crash_run.ts";
import { runWorkload } from "./full_run.ts";
import { batch, command, commands, inChunks, owner, pattern, snapshotAt } from "./samples.ts";
import { slow } from "../../support/slow.ts";

const noSpace = "No space left on device (os error 28)";

slow.test("ENOSPC is retried for a write, is fatal for other file operations, and never loses acknowledged data", async () => {
  const survived = new Set<string>();
  const fatal = new Set<string>();
  const outside = new Set<string>();
  for (let failing = 0;; failing++) {
    const fileSystem = new CrashFileSystem();
    let operations = 0;
    let hit = "";
    let allowed: readonly string[] = [];
    let set = survived;
    try {
      allowed = await runWorkload(fileSystem, (states, operation, file) => {
        allowed = states;
        if (operations++ !== failing) return;
        hit = `${operation} ${file.replace(/\d+/g, "N")}`;
        throw new Error(noSpace);
      });
      if (allowed.length > 1) set = fatal;
    } catch (error) {
      // Opening or closing failed.
      assert(error instanceof Error && error.message.includes(noSpace), String(error));
      set = outside;
    }
    if (hit === "") break;
    set.add(hit);
    fileSystem.before = () => {};
    await checkState(fileSystem, allowed, `disk full at operation ${failing}, ${hit}`);
  }
  const always = [...survived].filter((hit) => !fatal.has(hit));
  assertEquals(always.sort(), [
    "open wal-N.tmp",
    "write snapshot-receiving.tmp",
    "write snapshot-saving.tmp",
    "write wal-N.log",
    "write wal-N.tmp",
  ]);
  for (const hit of survived) assert(!hit.startsWith("sync"), `${hit} was retried`);
});

Deno.test("a full disk is recognized in the error messages of Deno, Node and Bun", () => {
  const isDiskFull = (message: string): boolean => writeFailure("data", new Error(message)) instanceof DiskFullError;
  for (const message of [noSpace, "ENOSPC: no space left on device, write"]) {
    assert(isDiskFull(message), message);
  }
  for (const message of ["Input/output error (os error 5)", "EIO: i/o error, write"]) {
    assert(!isDiskFull(message), message);
  }
});

/**
 * Calls `run` with a storage on a simulated disk. Then kills the process or cuts the power, reopens the storage, and
 * calls `check`.
 */
async function withStorage(
  kill: { kind: "process" } | { kind: "power"; disk: CrashPolicy },
  run: (storage: FileStorage, simulation: Simulation) => Promise<void>,
  check: (storage: FileStorage) => void,
): Promise<void> {
  using simulation = new Simulation({ seed: 3 });
  const process = simulation.process("n1");
  const open = () => {
    const { fileSystem, clock } = process.start();
    return FileStorage.open({
      ...owner,
      fileSystem: fileSystem("data"),
      clock,
      walLimits: { segmentBytes: 100_000, minimumSegmentBytes: 100 },
    });
  };
  await simulation.run(async () => {
    await run(await open(), simulation);
    process.kill(kill);
    const again = await open();
    check(again);
    await again[Symbol.asyncDispose]();
  });
}

for (
  const kill of [
    { kind: "process" },
    { kind: "power", disk: "all" },
    { kind: "power", disk: "none" },
    { kind: "power", disk: "random" },
  ] as const
) {
  Deno.test(`a segment truncated after ENOSPC stays truncated after a rollover and a crash: ${JSON.stringify(kill)}`, async () => {
    await withStorage(kill, async (storage, simulation) => {
      const { disk } = simulation.process("n1");
      await storage.write(batch(commands(1, 20, 1), { hardState: { currentTerm: 1, votedFor: null } }));
      const long = batch([command(21, 1, pattern(3000))]);
      disk.inject({ operation: "write", effect: "short", code: "ENOSPC", name: /^wal-/ });
      await assertRejects(() => storage.write(long), DiskFullError, "Free some space");
      await storage.saveSnapshot(snapshotAt(10, 1), inChunks(pattern(60), 25));
      await storage.write(long);
    }, (storage) => {
      assertEquals(storage.recovery.torn, null);
      assertEquals(storage.initial.entries.at(-1)?.index, 21);
    });
  });
}

Deno.test("ENOSPC from an fsync is fatal", async () => {
  await withStorage({ kind: "process" }, async (storage, simulation) => {
    simulation.process("n1").disk.inject({ operation: "sync", effect: "error", code: "ENOSPC", name: /^wal-/ });
    const one = batch([command(1, 1)], { hardState: { currentTerm: 1, votedFor: null } });
    await assertRejects(() => storage.write(one), StorageError, "cannot be retried");
    await assertRejects(() => storage.write(one), StorageError, "cannot be retried");
  }, () => {});
});
