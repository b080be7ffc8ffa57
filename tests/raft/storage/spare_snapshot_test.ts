/** When a full disk costs the spare snapshot. */
import { assertEquals, assertRejects } from "@std/assert";
import type { FileSystem } from "../../../raft/common/ports/file_system.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { spareNames } from "../../../raft/storage/spare_snapshot.ts";
import { DiskFullError } from "../../../raft/storage/storage.ts";
import { type SimulatedDisk, Simulation } from "../../../raft/testing/mod.ts";
import { batch, commands, inChunks, owner, pattern, snapshotAt } from "./samples.ts";
import { flipBit } from "../../support/simulated_disks.ts";

interface Context {
  readonly disk: SimulatedDisk;
  readonly fileSystem: FileSystem;
  readonly storage: FileStorage;
}

const dataDir = "data";
const state = () => inChunks(pattern(1_000), 500);
const fileOf = (disk: SimulatedDisk, suffix: string) => disk.list(dataDir).find((name) => name.endsWith(suffix)) ?? "";
const empty = (disk: SimulatedDisk, suffix: string) => disk.overwrite(dataDir, fileOf(disk, suffix), new Uint8Array(0));

/** Returns the number of spares after `harm`, and a regular snapshot on a full disk. */
async function sparesAfter(harm: (context: Context) => unknown): Promise<number> {
  using simulation = new Simulation({ seed: 1, disk: { isShared: true } });
  const { disk } = simulation.process("n1");
  await simulation.run(async () => {
    const platform = simulation.process("n1").start();
    const fileSystem = platform.fileSystem(dataDir);
    await using storage = await FileStorage.open({ ...owner, fileSystem, clock: platform.clock });
    await storage.write(batch(commands(1, 20, 1), { hardState: { currentTerm: 1, votedFor: null } }));
    await storage.saveSnapshot(snapshotAt(5, 1), state());
    await storage.spares?.save(snapshotAt(15, 1), state());
    await harm({ disk, fileSystem, storage });
    disk.profile = { ...disk.profile, capacityBytes: disk.usedBytes };
    await assertRejects(() => storage.saveSnapshot(snapshotAt(20, 1), state()), DiskFullError);
  });
  return spareNames(disk.list(dataDir)).length;
}

Deno.test("a full disk deletes the spare if the other files are whole", async () => {
  assertEquals(await sparesAfter(() => {}), 0);
  assertEquals(await sparesAfter(({ storage }) => storage.readEntries(6, { index: 20, term: 1 })), 0);
});

const harms: Record<string, (context: Context) => unknown> = {
  "the log was deleted": ({ disk }) => disk.directory(dataDir).remove(fileOf(disk, ".log")),
  "the snapshot was deleted": ({ disk }) => disk.directory(dataDir).remove(fileOf(disk, ".snap")),
  "the directory is lost": ({ fileSystem }) => fileSystem.isDeleted = () => true,
  "the log was emptied": ({ disk }) => empty(disk, ".log"),
  "the log was reported as lost": ({ disk, storage }) => {
    empty(disk, ".log");
    return storage.checkFiles?.();
  },
  "the log was unreadable": ({ disk, storage }) => {
    flipBit(disk, dataDir, fileOf(disk, ".log"), 400, 1);
    return storage.readEntries(6, { index: 20, term: 1 });
  },
  "the snapshot was unreadable": ({ disk, storage }) => {
    empty(disk, ".snap");
    return assertRejects(() => storage.readSnapshotChunk({ index: 5, term: 1 }, 0, 1_000));
  },
};

for (const [name, harm] of Object.entries(harms)) {
  Deno.test(`a full disk keeps the spare if ${name}`, async () => assertEquals(await sparesAfter(harm), 1));
}
