/**
 * No room on the disk: at every file operation there is, and with a part of a batch written.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { StorageError } from "../../../raft/ports/file_system.ts";
import { writeFailure } from "../../../raft/storage/disk_space.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { DiskFullError } from "../../../raft/storage/storage.ts";
import { type CrashPolicy, Simulation } from "../../../raft/testing/mod.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { checkState } from "./crash_run.ts";
import { runWorkload } from "./full_run.ts";
import { batch, command, commands, inChunks, owner, pattern, snapshotAt } from "./samples.ts";

const noRoom = "No space left on device (os error 28)";

Deno.test("no room for any one file operation: a write is repeated, anything else is final, nothing acknowledged is lost", async () => {
  const survived = new Set<string>();
  const final = new Set<string>();
  const outside = new Set<string>();
  for (let failing = 0;; failing++) {
    const fileSystem = new CrashFileSystem();
    let operations = 0;
    let hit = "";
    let right: readonly string[] = [];
    let set = survived;
    try {
      right = await runWorkload(fileSystem, (states, operation, file) => {
        right = states;
        if (operations++ !== failing) return;
        hit = `${operation} ${file.replace(/\d+/g, "N")}`;
        throw new Error(noRoom);
      });
      if (right.length > 1) set = final;
    } catch (error) {
      // Opening, or closing.
      assert(error instanceof Error && error.message.includes(noRoom), String(error));
      set = outside;
    }
    if (hit === "") break;
    set.add(hit);
    fileSystem.before = () => {};
    await checkState(fileSystem, right, `no room at operation ${failing}, ${hit}`);
  }
  const always = [...survived].filter((hit) => !final.has(hit));
  assertEquals(always.sort(), [
    "open wal-N.tmp",
    "write snapshot-receiving.tmp",
    "write snapshot-saving.tmp",
    "write wal-N.log",
    "write wal-N.tmp",
  ]);
  for (const hit of survived) assert(!hit.startsWith("sync"), `${hit} was repeated`);
});

Deno.test("no room is told from other trouble in the words of Deno, Node and Bun", () => {
  const isNoRoom = (message: string): boolean => writeFailure("data", new Error(message)) instanceof DiskFullError;
  for (const message of [noRoom, "ENOSPC: no space left on device, write", "Unknown system error -122, write"]) {
    assert(isNoRoom(message), message);
  }
  for (const message of ["Input/output error (os error 5)", "EIO: i/o error, write"]) {
    assert(!isNoRoom(message), message);
  }
});

/** Storage on a simulated disk, in `run`, and again after the process or the power was gone. */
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
  Deno.test(`an interrupted batch, then a new segment, then ${JSON.stringify(kill)}: the old segment ends where it did`, async () => {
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

Deno.test("an fsync that finds no room is final", async () => {
  await withStorage({ kind: "process" }, async (storage, simulation) => {
    simulation.process("n1").disk.inject({ operation: "sync", effect: "error", code: "ENOSPC", name: /^wal-/ });
    const one = batch([command(1, 1)], { hardState: { currentTerm: 1, votedFor: null } });
    await assertRejects(() => storage.write(one), StorageError, "cannot be retried");
    await assertRejects(() => storage.write(one), StorageError, "cannot be retried");
  }, () => {});
});
