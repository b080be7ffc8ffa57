/**
 * Behaviour specific to a real directory: modes, permissions, other processes.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { statfsSync, statSync } from "node:fs";
import { syncNameOf } from "../../../../raft/rsm/admin/backup.ts";
import { realClock } from "../../../../raft/common/ports/clock.ts";
import { StorageError, type StrictIdentity } from "../../../../raft/common/ports/file_system.ts";
import { MemoryFileSystem } from "../../../../raft/common/platform/memory.ts";
import { strictIdentityOf } from "../../../../raft/common/platform/operating_system.ts";
import { folderOf, NoDirectorySyncError, RealFileSystem } from "../../../../raft/common/platform/real_file_system.ts";
import { SyncLatency } from "../../../../raft/common/platform/sync_latency.ts";
import { FileStorage } from "../../../../raft/storage/file_storage.ts";
import { batch, commands, inChunks, owner, pattern, snapshotAt } from "../../storage/samples.ts";
import { testNeeding } from "../../../support/requirements.ts";

function open(directory: string): Promise<FileStorage> {
  return FileStorage.open({ ...owner, clock: realClock, fileSystem: new RealFileSystem(directory) });
}

async function withDirectory(run: (parent: string) => Promise<void>): Promise<void> {
  const parent = await Deno.makeTempDir();
  try {
    await run(parent);
  } finally {
    await Deno.remove(parent, { recursive: true });
  }
}

testNeeding("a POSIX system")(
  "the directory and all its files are accessible only to their owner",
  () =>
    withDirectory(async (parent) => {
      await using storage = await open(`${parent}/data/n1`);
      await storage.write(batch(commands(1, 3, 1)));
      await storage.saveSnapshot(snapshotAt(2, 1), inChunks(pattern(10), 10));
      assertEquals(((await Deno.stat(`${parent}/data/n1`)).mode ?? 0) & 0o777, 0o700);
      for await (const { name } of Deno.readDir(`${parent}/data/n1`)) {
        assertEquals(((await Deno.stat(`${parent}/data/n1/${name}`)).mode ?? 0) & 0o777, 0o600, name);
      }
    }),
);

Deno.test("a directory that is open in this process is refused, and can be opened again after it is closed", () =>
  withDirectory(async (parent) => {
    const first = await open(parent);
    const error = await assertRejects(
      () => open(parent),
      StorageError,
      `Cannot open data directory ${parent}: held by process ${Deno.pid}, which is this process`,
    );
    assert(error instanceof StorageError && error.code === "locked");
    await first[Symbol.asyncDispose]();
    await (await open(parent))[Symbol.asyncDispose]();
  }));

Deno.test("a directory in use by another process is refused with an error that gives the process id, and can be opened once that process is killed", () =>
  withDirectory(async (parent) => {
    const script = `${parent}/hold.ts`;
    const source = import.meta.resolve("../../../../raft/common/platform/real_file_system.ts");
    await Deno.writeTextFile(
      script,
      `import { folderOf, NoDirectorySyncError, RealFileSystem } from ${JSON.stringify(source)};
       const fileSystem = new RealFileSystem(${JSON.stringify(`${parent}/n1`)});
       await fileSystem.prepare();
       await fileSystem.lock();
       console.log("held");
       setInterval(() => {}, 1000);`,
    );
    const holder = new Deno.Command(Deno.execPath(), {
      args: ["run", "--no-config", "-A", script],
      stdout: "piped",
    }).spawn();
    try {
      const reader = holder.stdout.getReader();
      assertEquals(new TextDecoder().decode((await reader.read()).value), "held\n");
      await reader.cancel();
      await assertRejects(() => open(`${parent}/n1`), StorageError, `held by process ${holder.pid}. Stop that process`);
    } finally {
      holder.kill("SIGKILL");
      await holder.status;
    }
    await (await open(`${parent}/n1`))[Symbol.asyncDispose]();
  }));

// Windows may refuse to delete a directory with open files.
testNeeding("a POSIX system")("the deletion of an open directory is detected", () =>
  withDirectory(async (parent) => {
    const fileSystem = new RealFileSystem(`${parent}/n1`);
    await using _storage = await FileStorage.open({ ...owner, clock: realClock, fileSystem });
    assertEquals(fileSystem.isDeleted(), false);
    await Deno.remove(`${parent}/n1`, { recursive: true });
    assertEquals(fileSystem.isDeleted(), true);
  }));

Deno.test("opening an unwritable directory fails with an io error that names the directory", () =>
  withDirectory(async (parent) => {
    await Deno.writeTextFile(`${parent}/file`, "not a directory");
    const error = await assertRejects(
      () => open(`${parent}/file/n1`),
      StorageError,
      `Cannot write to data directory ${parent}/file/n1`,
    );
    assert(error instanceof StorageError && error.code === "io");
  }));

Deno.test("a file's strict identity depends on its inode and on the file system that holds it", () =>
  withDirectory(async (parent) => {
    const file = await new RealFileSystem(parent).open("a", { create: true });
    const found = await file.strictIdentity?.();
    file.close();
    assertEquals(found, strictIdentityOf(statSync(`${parent}/a`, { bigint: true }), statfsSync(parent)));
  }));

Deno.test("a directory is not mistaken for a copy when its file system starts to report creation times", () =>
  withDirectory(async (parent) => {
    /** Behaves like NFS before Linux 6.17, where files have an inode number but no creation time. */
    class OlderFileSystem extends RealFileSystem {
      override async open(...args: Parameters<RealFileSystem["open"]>) {
        const file = await super.open(...args);
        return Object.assign(file, {
          identity: () => file.formerIdentity?.() ?? Promise.resolve(""),
          strictIdentity: () => Promise.resolve(null),
        });
      }
    }
    const fileSystem = new OlderFileSystem(parent);
    const storage = await FileStorage.open({ ...owner, clock: realClock, fileSystem });
    // The copy check applies only to the directory of a cluster member, so record a cluster id.
    await storage.meta.update(() => ({ clusterId: "k3" }));
    await storage[Symbol.asyncDispose]();
    await (await open(parent))[Symbol.asyncDispose]();
    await Deno.mkdir(`${parent}/copy`);
    for await (const { name, isFile } of Deno.readDir(parent)) {
      if (isFile) await Deno.copyFile(`${parent}/${name}`, `${parent}/copy/${name}`);
    }
    await assertRejects(() => open(`${parent}/copy`), StorageError, "it is a copy");
  }));

Deno.test("without creation times, the inode number in a recorded strict identity tells a copy from the original", () =>
  withDirectory(async (parent) => {
    const openWith = (identity: string, strict: StrictIdentity | null): Promise<FileStorage> => {
      const fileSystem = new RealFileSystem(parent);
      const openFile = fileSystem.open.bind(fileSystem);
      fileSystem.open = async (...args) =>
        Object.assign(await openFile(...args), {
          identity: () => Promise.resolve(identity),
          strictIdentity: () => Promise.resolve(strict),
        });
      return FileStorage.open({ ...owner, clock: realClock, fileSystem });
    };
    {
      await using storage = await openWith("made 5", { scope: "ext 9", id: "made 5 inode 142" });
      await storage.meta.update(() => ({ clusterId: "k3" }));
    }
    await assertRejects(() => openWith("inode 42", null), StorageError, "it is a copy");
    await using _original = await openWith("inode 142", null);
  }));

testNeeding("Linux")(
  "a file system that cannot sync directories is accepted for backups, but refused with an explanation for a data directory",
  async () => {
    // Linux returns EINVAL for /proc, as it does for folders shared with a virtual machine.
    const sync = () => new RealFileSystem("/proc/self").syncDirectory();
    await assertRejects(sync, NoDirectorySyncError, "its file system cannot sync directories");
    await syncNameOf("/proc/self/n1.backup");
  },
);

Deno.test("folderOf returns the parent directory", () => {
  const folders = ["/var/lib/balsa/", "/data", "/", "data", "data/n1", "../n1", "a//b"].map(folderOf);
  assertEquals(folders, ["/var/lib", "/", "/", ".", "data", "..", "a"]);
});

testNeeding("Linux")(
  "large writes do not run on the thread of the event loop, and may overlap",
  () =>
    withDirectory(async (directory) => {
      const ownBytes = (): number => Number(/wchar: (\d+)/.exec(Deno.readTextFileSync("/proc/thread-self/io"))?.[1]);
      const fileSystem = new RealFileSystem(directory);
      for (const [seed, options] of [[1, { create: true }], [2, { isUrgent: true }]] as const) {
        const bytes = pattern(2_000_000, seed);
        const file = await fileSystem.open("large", options);
        const before = ownBytes();
        await Promise.all([
          file.write(1_000_000, bytes.subarray(1_000_000)),
          file.write(0, bytes.subarray(0, 1_000_000)),
        ]);
        const written = ownBytes() - before;
        file.close();
        assert(written < 100_000, `the event loop wrote ${written} bytes`);
        assertEquals(await Deno.readFile(`${directory}/large`), bytes);
      }
    }),
);

testNeeding("sh")(
  "a released lock is free at once, although another thread is starting subprocesses",
  () =>
    withDirectory(async (directory) => {
      const fileSystem = new RealFileSystem(directory);
      await fileSystem.prepare();
      const program = `
      for (let count = 0; count < 20; count++) await new Deno.Command("sh", { args: ["-c", ":"] }).output();
      postMessage("done");`;
      const worker = new Worker(`data:text/javascript,${encodeURIComponent(program)}`, { type: "module" });
      let isDone = false;
      worker.onmessage = () => isDone = true;
      try {
        while (!isDone) (await fileSystem.lock())[Symbol.dispose]();
      } finally {
        worker.terminate();
      }
    }),
);

testNeeding("Linux", "sh")(
  "a write during an fsync succeeds although no descriptor is free",
  () =>
    withDirectory(async (directory) => {
      const source = import.meta.resolve("../../../../raft/common/platform/real_file_system.ts");
      const program = `
      import { RealFileSystem } from ${JSON.stringify(source)};
      const file = await new RealFileSystem(".").open("marker", { create: true });
      // Deno sets up its signal handling lazily, and panics if no descriptor is free then.
      Deno.addSignalListener("SIGUSR2", () => {});
      const opened = [];
      try {
        while (true) opened.push(Deno.openSync("marker"));
      } catch {}
      // The first fsync is always asynchronous.
      await Promise.all([file.sync(), file.write(0, Uint8Array.of(7))]);
      for (const one of opened) one.close();`;
      const args = ["-c", 'ulimit -n 200 && exec "$@"', "sh", Deno.execPath(), "eval", "--no-config", program];
      const { success, stderr } = await new Deno.Command("sh", { args, cwd: directory }).output();
      assert(success, new TextDecoder().decode(stderr));
      assertEquals(await Deno.readFile(`${directory}/marker`), Uint8Array.of(7));
    }),
);

Deno.test("where a directory cannot be locked, its lock file alone excludes others", () =>
  withDirectory(async (directory) => {
    const { tryLock } = Deno.FsFile.prototype;
    using _ = stub(Deno.FsFile.prototype, "tryLock", function (this: Deno.FsFile, isExclusive?: boolean) {
      return this.statSync().isDirectory
        ? Promise.reject(new Error("No locks available"))
        : tryLock.call(this, isExclusive);
    });
    await using _storage = await open(directory);
    await assertRejects(() => open(directory), StorageError, `held by process ${Deno.pid}`);
  }));

Deno.test("a write to the log that must not block syncs in the thread pool, however fast the disk is", () =>
  withDirectory(async (directory) => {
    // Every fsync seems to take no time.
    const nowMs = performance.now();
    using _ = stub(performance, "now", () => nowMs);
    await using storage = await open(directory);
    // Timing cannot tell the two kinds apart: Deno resolves a call without a turn of the event loop if the pool is quick.
    let poolSyncs = 0;
    using _pool = stub(SyncLatency.prototype, "await", (sync) => {
      poolSyncs++;
      return sync;
    });
    const poolSyncsOf = async (index: number, avoidsBlocking: boolean): Promise<number> => {
      poolSyncs = 0;
      await storage.write({ ...batch(commands(index, index, 1)), avoidsBlocking });
      return poolSyncs;
    };
    // The first writes also extend the file.
    for (let index = 1; index <= 3; index++) await poolSyncsOf(index, false);
    assertEquals([await poolSyncsOf(4, true), await poolSyncsOf(5, false)], [1, 0]);
  }));

Deno.test("large reads use the thread pool, and each gets its own range", () =>
  withDirectory(async (directory) => {
    const size = 100_000;
    const bytes = Uint8Array.from({ length: 2.5 * size }, (_, at) => at % 251);
    await Deno.writeFile(`${directory}/large`, bytes);
    const { read } = Deno.FsFile.prototype;
    let pooledBytes = 0;
    using _ = stub(Deno.FsFile.prototype, "read", async function (this: Deno.FsFile, target) {
      const count = await read.call(this, target);
      pooledBytes += count ?? 0;
      return count;
    });
    const file = await new RealFileSystem(directory, { readOnly: true }).open("large");
    const offsets = [2 * size, 0, size];
    const parts = await Promise.all(offsets.map((offset) => file.read(offset, size))).finally(() => file.close());
    assertEquals(parts, offsets.map((offset) => bytes.subarray(offset, offset + size)));
    assertEquals(pooledBytes, bytes.length);
  }));

Deno.test("a program's file is synced without an argument, also while reads wait", async () => {
  const fileSystem = new MemoryFileSystem("/data");
  const argumentCounts = new Set<number>();
  const openFile = fileSystem.open.bind(fileSystem);
  fileSystem.open = async (...args) => {
    const file = await openFile(...args);
    file.sync = (...given) => Promise.resolve(void argumentCounts.add(given.length));
    return file;
  };
  await using storage = await FileStorage.open({ ...owner, clock: realClock, fileSystem });
  await storage.write({ ...batch(commands(1, 1, 1)), avoidsBlocking: true });
  assertEquals([...argumentCounts], [0]);
});
