/** The file of a retired snapshot, which the next snapshot overwrites. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { Buffer } from "node:buffer";
import { RealFileSystem } from "../../../raft/common/platform/real_file_system.ts";
import { realClock } from "../../../raft/common/ports/clock.ts";
import type { FileSystem } from "../../../raft/common/ports/file_system.ts";
import { savingName } from "../../../raft/storage/file_names.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { snapshotName } from "../../../raft/storage/snapshot_file.ts";
import { DiskFullError } from "../../../raft/storage/storage.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { waysToLosePower } from "./crash_run.ts";
import { batch, collect, commands, inChunks, owner, pattern, sendChunk, snapshotAt } from "./samples.ts";

const stateBytes = 3_000;
const nameAt = (index: number): string => snapshotName({ index, term: 1 });
const isKept = async (fileSystem: FileSystem): Promise<boolean> => (await fileSystem.list()).includes(savingName);

function save(storage: FileStorage, index: number, bytes = stateBytes): Promise<void> {
  return storage.saveSnapshot(snapshotAt(index, 1), inChunks(pattern(bytes, index), 1_000));
}

/** Opens a storage with nine entries, and saves the snapshots 1 to 3. The first is then retired. */
async function openWithRetired(fileSystem: FileSystem): Promise<FileStorage> {
  const storage = await FileStorage.open({ ...owner, clock: realClock, fileSystem });
  await storage.write(batch(commands(1, 9, 1)));
  for (const index of [1, 2, 3]) await save(storage, index);
  return storage;
}

function test(name: string, body: () => Promise<void>): void {
  Deno.test(`retired file: ${name}`, async () => {
    using _tiny = setThresholds({ "retiredFile.minBytes": 1, "steppedSync.stepBytes": 1024 });
    await body();
  });
}

function testOnDisk(name: string, body: (fileSystem: RealFileSystem, root: string) => Promise<void>): void {
  test(name, async () => {
    const root = await Deno.makeTempDir();
    try {
      await body(new RealFileSystem(`${root}/data`), root);
    } finally {
      await Deno.remove(root, { recursive: true });
    }
  });
}

test("a power failure during an overwrite damages no snapshot, and loses none", async () => {
  for (const bytes of [stateBytes - 500, stateBytes, stateBytes + 500]) {
    const fileSystem = new CrashFileSystem();
    await using storage = await openWithRetired(fileSystem);
    assert(await isKept(fileSystem));
    const crashes: { files: Map<string, Uint8Array>; saved: number }[] = [];
    let saved = 3;
    fileSystem.before = () => {
      for (const { survives } of waysToLosePower(crashes.length, 2)) {
        crashes.push({ files: fileSystem.afterPowerFailure(survives), saved });
      }
    };
    for (; saved < 5; saved++) await save(storage, saved + 1, bytes);
    fileSystem.before = () => {};
    for (const { files, saved } of crashes) {
      const copy = CrashFileSystem.of(files);
      await using reopened = await FileStorage.open({ ...owner, fileSystem: copy });
      const index = reopened.newestSnapshot?.index ?? 0;
      assert(index >= saved, `found snapshot ${index} after ${saved} was saved`);
      assertEquals(await collect(reopened.readSnapshot()), pattern(index > 3 ? bytes : stateBytes, index));
      assertEquals(reopened.initial.entries.at(-1)?.index, 9);
      assertEquals(await isKept(copy), false);
      for (const old of [1, 2, 3]) {
        const content = files.get(nameAt(old));
        if (content === undefined) continue;
        assert(Buffer.from(content).includes(Buffer.from(pattern(stateBytes, old))), `snapshot ${old} has changed`);
      }
    }
  }
});

test("it is deleted when the state shrinks, a leader's snapshot arrives, or the storage closes", async () => {
  const causes: Record<string, (storage: FileStorage) => PromiseLike<unknown>> = {
    shrinks: (storage) => save(storage, 4, stateBytes / 2),
    arrives: (storage) => sendChunk(storage, snapshotAt(20, 1), 0, pattern(10), false),
    closes: (storage) => storage[Symbol.asyncDispose](),
  };
  for (const [name, cause] of Object.entries(causes)) {
    const fileSystem = new CrashFileSystem();
    await using storage = await openWithRetired(fileSystem);
    assert(await isKept(fileSystem), name);
    await cause(storage);
    assertEquals(await isKept(fileSystem), false, name);
  }
});

test("a batch that finds the disk full takes its space, and is stored and counted once", async () => {
  const sizes: number[] = [];
  for (const isFull of [false, true]) {
    const fileSystem = new CrashFileSystem();
    await using storage = await openWithRetired(fileSystem);
    fileSystem.before = (operation) => {
      if (isFull && operation === "write" && fileSystem.snapshot().has(savingName)) {
        throw new Error("ENOSPC: no space left on device");
      }
    };
    await storage.write(batch(commands(10, 12, 1)));
    assertEquals(await isKept(fileSystem), !isFull);
    sizes.push(storage.sizes().logBytes);
    const copy = CrashFileSystem.of(fileSystem.afterPowerFailure(() => false));
    await using reopened = await FileStorage.open({ ...owner, fileSystem: copy });
    assertEquals(reopened.initial.entries.slice(-4), commands(9, 12, 1));
  }
  assertEquals(sizes[0], sizes[1]);
});

test("an overwrite that finds the disk full deletes it, and can be repeated", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await openWithRetired(fileSystem);
  fileSystem.before = (operation) => {
    if (operation === "write") throw new Error("ENOSPC: no space left on device");
  };
  await assertRejects(() => save(storage, 4), DiskFullError);
  fileSystem.before = () => {};
  assertEquals(await isKept(fileSystem), false);
  await save(storage, 4);
  assertEquals(await collect(storage.readSnapshot()), pattern(stateBytes, 4));
});

test("a snapshot that is being read is not overwritten", async () => {
  const fileSystem = new CrashFileSystem();
  await using storage = await openWithRetired(fileSystem);
  const bytes = 2 * 1024 * 1024;
  await save(storage, 4, bytes);
  const reader = storage.readSnapshot();
  const first = (await reader.next()).value.slice();
  for (const index of [5, 6, 7]) await save(storage, index, bytes);
  assertEquals(Buffer.compare(Buffer.concat([first, await collect(reader)]), pattern(bytes, 4)), 0);
});

testOnDisk("the next snapshot has its inode, and it is deleted once the disk has less room", async (fileSystem) => {
  await using storage = await openWithRetired(fileSystem);
  using retired = await Deno.open(`${fileSystem.directory}/${savingName}`);
  await save(storage, 4);
  assertEquals((await Deno.stat(`${fileSystem.directory}/${nameAt(4)}`)).ino, (await retired.stat()).ino);
  for (const freeBytes of [stateBytes, stateBytes - 1]) {
    fileSystem.room = () => Promise.resolve({ freeBytes, totalBytes: 1e6 });
    await storage.checkFiles?.();
    assertEquals(await isKept(fileSystem), freeBytes === stateBytes);
  }
});

testOnDisk("it makes room for a snapshot that is written back", async (fileSystem) => {
  await using storage = await openWithRetired(fileSystem);
  await fileSystem.remove(nameAt(3));
  assertEquals((await storage.checkFiles?.())?.writtenBack, [nameAt(3)]);
  assertEquals(await isKept(fileSystem), false);
});

const interventions: Record<string, (path: string, kept: string) => Promise<void>> = {
  "moves it away": (path, kept) => Deno.rename(path, kept),
  "makes a hard link to it": (path, kept) => Deno.link(path, kept),
  "replaces it with a symbolic link": (path, kept) => Deno.rename(path, kept).then(() => Deno.symlink(kept, path)),
};

for (const [name, intervene] of Object.entries(interventions)) {
  // Windows needs a privilege for symbolic links.
  if (Deno.build.os === "windows" && name.includes("symbolic")) continue;
  testOnDisk(`an operator who ${name} keeps its bytes, and the node saves its snapshot`, async (fileSystem, root) => {
    {
      await using storage = await openWithRetired(fileSystem);
      await intervene(`${fileSystem.directory}/${savingName}`, `${root}/kept`);
      const before = await Deno.readFile(`${root}/kept`);
      await save(storage, 4);
      assertEquals(await Deno.readFile(`${root}/kept`), before);
    }
    await using reopened = await FileStorage.open({ ...owner, fileSystem });
    assertEquals(await collect(reopened.readSnapshot()), pattern(stateBytes, 4));
  });
}
