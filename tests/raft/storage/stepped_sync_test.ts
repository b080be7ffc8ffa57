import { assert, assertEquals, assertRejects } from "@std/assert";
import { setImmediate } from "node:timers/promises";
import { writeDurably } from "../../../raft/backup/file.ts";
import { crc32 } from "../../../raft/common/encoding/checksums.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { SteppedSync } from "../../../raft/storage/stepped_sync.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { waysToLosePower } from "./crash_run.ts";
import { openTiny } from "./full_run.ts";
import { batch, collect, commands, inChunks, pattern, sendChunk, snapshotAt, stillClock } from "./samples.ts";
import { slow } from "../../support/slow.ts";

const mebibyte = 1024 * 1024;

/** Writes a file, and returns the MiB that each sync covers. `syncMsOf` receives those, and the number of the sync. */
async function stepsOf(
  fileMebibytes: number,
  syncMsOf: (mebibytes: number, step: number) => number,
): Promise<number[]> {
  const steps: number[] = [];
  let nowMs = 0;
  let unsynced = 0;
  const sync = async (): Promise<void> => {
    await setImmediate(); // A writer that did not wait would get ahead here.
    nowMs += syncMsOf(unsynced, steps.length);
    steps.push(unsynced);
    unsynced = 0;
  };
  const syncs = new SteppedSync({ sync }, { ...stillClock, monotonicMs: () => nowMs });
  for (let count = 0; count < fileMebibytes; count++) {
    unsynced++;
    await syncs.wrote(mebibyte);
  }
  await syncs.finish();
  return steps;
}

Deno.test("stepped sync: steps are smallest on a fast disk, also soon after a stall", async () => {
  assertEquals(await stepsOf(9, () => 5), [2, 2, 2, 2, 1]);
  assertEquals(await stepsOf(11, (_, step) => step === 0 ? 1_000 : 5), [2, 4, 2, 2, 1]);
});

Deno.test("stepped sync: steps stay small where the bytes take the time", async () => {
  assertEquals(await stepsOf(19, (mebibytes) => 10 + 50 * mebibytes), [2, 4, 2, 4, 2, 4, 1]);
});

Deno.test("stepped sync: steps double up to a limit where every sync is slow, also after a quick one", async () => {
  assertEquals(await stepsOf(200, () => 2_000), [2, 4, 8, 16, 32, 64, 64, 10]);
  assertEquals(await stepsOf(40, (_, step) => step === 0 ? 10 : 2_000), [2, 4, 2, 4, 8, 16, 4]);
});

Deno.test("stepped sync: no step on a steady disk takes over three times as long as the smallest", async () => {
  for (const fixedMs of [0, 5, 50, 500]) {
    for (const msPerMebibyte of [1, 8, 50, 200]) {
      const syncMsOf = (mebibytes: number): number => fixedMs + msPerMebibyte * mebibytes;
      const steps = await stepsOf(130, syncMsOf);
      assert(syncMsOf(Math.max(...steps)) <= 3 * syncMsOf(2), `${fixedMs} + ${msPerMebibyte} ms/MiB: ${steps}`);
    }
  }
});

Deno.test("stepped sync: a failed step fails the file, although the next sync would succeed", async () => {
  let count = 0;
  const sync = () => count++ === 0 ? Promise.reject(new Error("EIO")) : Promise.resolve();
  const syncs = new SteppedSync({ sync }, stillClock);
  await assertRejects(() => syncs.wrote(2 * mebibyte), Error, "EIO");
  await assertRejects(() => syncs.wrote(1), Error, "EIO");
  await assertRejects(() => syncs.finish(), Error, "EIO");
});

Deno.test("stepped sync: a backup is synced while it is written, and after its last byte", async () => {
  const steps = [0];
  const write = ({ length }) => {
    steps[steps.length - 1] += length;
    return Promise.resolve(length);
  };
  const chunks = inChunks(new Uint8Array(5 * mebibyte), mebibyte);
  await writeDurably(
    { write, sync: () => Promise.resolve(steps.push(0)) },
    { clusterName: "c", clusterId: "1", chunks },
    stillClock,
  );
  assertEquals(steps.map((bytes) => Math.floor(bytes / mebibyte)), [2, 2, 1, 0]);
  assertEquals(steps.at(-1), 0);
});

Deno.test("stepped sync: a backup that fails waits for its step, so that its file can be closed", async () => {
  let isSynced = false;
  const file = {
    write: ({ length }) => Promise.resolve(length),
    sync: () => setImmediate().then(() => isSynced = true),
  };
  async function* chunks() {
    yield new Uint8Array(2 * mebibyte);
    throw new Error("connection lost");
  }
  const state = { clusterName: "c", clusterId: "1", chunks: chunks() };
  await assertRejects(() => writeDurably(file, state), Error, "connection lost");
  assert(isSynced);
});

/** Takes two steps of half a mebibyte, and the last sync. */
const data = pattern(mebibyte + 100);
const ways = {
  saved: (storage) => storage.saveSnapshot(snapshotAt(2, 1), inChunks(data, 100_000)),
  received: (storage) => sendChunk(storage, snapshotAt(2, 1), 0, data, true),
};
const isSnapshotSync = (operation, file) => operation === "sync" && file.startsWith("snapshot-");

async function storeSnapshot(fileSystem, store, before) {
  using _steps = setThresholds({ "steppedSync.stepBytes": mebibyte / 2 });
  await using storage = await openTiny(fileSystem);
  await storage.write(batch(commands(1, 3, 1), { hardState: { currentTerm: 1, votedFor: null } }));
  fileSystem.before = before;
  await store(storage);
}

/** Checks that nothing is lost, and returns the index of the snapshot. */
async function recover(files) {
  await using storage = await openTiny(CrashFileSystem.of(files));
  const { index } = storage.initial.snapshot.last;
  assertEquals(storage.initial.entries, commands(index + 1, 3, 1));
  if (index > 0) assertEquals(crc32(await collect(storage.readSnapshot())), crc32(data));
  return index;
}

for (const [way, store] of Object.entries(ways)) {
  slow.test(`stepped sync: a ${way} snapshot is whole or absent, whenever power fails`, async () => {
    const fileSystem = new CrashFileSystem();
    const crashes = [];
    let syncs = 0;
    await storeSnapshot(fileSystem, store, (operation, file) => {
      if (isSnapshotSync(operation, file)) syncs++;
      for (const { survives } of waysToLosePower(crashes.length, 1)) {
        crashes.push(fileSystem.afterPowerFailure(survives));
      }
    });
    assertEquals(syncs, 3);
    for (const files of crashes) await recover(files);
    assertEquals(await recover(fileSystem.afterPowerFailure(() => false)), 2);
  });

  Deno.test(`stepped sync: a ${way} snapshot is not adopted if any of its syncs fails`, async () => {
    for (const failing of [0, 1, 2]) {
      const fileSystem = new CrashFileSystem();
      let syncs = 0;
      const failOnce = (operation, file) => {
        if (isSnapshotSync(operation, file) && syncs++ === failing) throw new Error("input/output error");
      };
      await assertRejects(() => storeSnapshot(fileSystem, store, failOnce), StorageError, "input/output error");
      assertEquals(await recover(fileSystem.snapshot()), 0);
    }
  });
}
