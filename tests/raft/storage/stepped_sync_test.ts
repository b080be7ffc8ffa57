import { assert, assertEquals, assertRejects } from "@std/assert";
import { setImmediate } from "node:timers/promises";
import { writeDurably } from "../../../raft/backup/file.ts";
import { crc32 } from "../../../raft/common/encoding/checksums.ts";
import { StorageError } from "../../../raft/common/ports/file_system.ts";
import { SteppedSync } from "../../../raft/storage/stepped_sync.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { waysToLosePower } from "./crash_run.ts";
import { openTiny } from "./full_run.ts";
import { batch, collect, commands, inChunks, pattern, sendChunk, snapshotAt, stillClock } from "./samples.ts";

const mebibyte = 1024 * 1024;

/** Writes 100 MiB at 1 MiB a millisecond. Returns the MiB between the starts of syncs, and the time spent waiting. */
async function writeWithSyncsOf(syncMs, isQuick = () => false) {
  using simulation = new Simulation({ seed: 1 });
  const { clock } = simulation;
  const steps = [0];
  const sync = () => {
    steps.push(0);
    return simulation.sleep(isQuick(steps.length - 2) ? 1 : syncMs);
  };
  return await simulation.run(async () => {
    const startMs = clock.monotonicMs();
    const syncs = new SteppedSync({ sync }, clock);
    for (let count = 0; count < 100; count++) {
      await simulation.sleep(1);
      steps[steps.length - 1]++;
      await syncs.wrote(mebibyte);
    }
    await syncs.finish();
    return { steps, waitedMs: Math.round(clock.monotonicMs() - startMs - 100) };
  });
}

Deno.test("stepped sync: on a fast disk, the writer does not outrun the steps", async () => {
  const { steps } = await writeWithSyncsOf(5);
  // The first step runs in the background, so the second is larger.
  assertEquals(Math.max(...steps.slice(2)), 2);
});

Deno.test("stepped sync: on a slow disk, the writer waits only for the last sync", async () => {
  const { steps, waitedMs } = await writeWithSyncsOf(20);
  assertEquals(waitedMs, 20);
  assert(Math.max(...steps) <= 21, `${steps}`);
});

Deno.test("stepped sync: the writer stops waiting for a disk that turns slow, unless it recovers", async () => {
  const turned = await writeWithSyncsOf(20, (step) => step === 0);
  assertEquals(turned.waitedMs, (16 + 1) * 20);
  const recovering = await writeWithSyncsOf(20, (step) => step % 10 === 0);
  assertEquals(Math.max(...recovering.steps), 2);
});

Deno.test("stepped sync: steps grow on a slow disk, whose syncs may also hold up the writes", async () => {
  let nowMs = 0;
  const syncs = new SteppedSync({ sync: () => Promise.resolve(nowMs += 20) }, { monotonicMs: () => nowMs });
  for (let count = 0; count < 16 * 2 + 10 * 16; count++) {
    await syncs.wrote(mebibyte);
    await syncs.settle();
  }
  assertEquals(nowMs, (16 + 10) * 20);
});

Deno.test("stepped sync: a step that fails after the last sync has succeeded fails the file", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const outcomes = [simulation.sleep(50).then(() => Promise.reject(new Error("EIO"))), Promise.resolve()];
    const syncs = new SteppedSync({ sync: () => outcomes.shift() }, stillClock);
    await syncs.wrote(2 * mebibyte);
    await assertRejects(() => syncs.finish(), Error, "EIO");
  });
});

Deno.test("stepped sync: a backup is synced while it is written, and after its last byte", async () => {
  const steps = [0];
  const write = ({ length }) => {
    steps[steps.length - 1] += length;
    return Promise.resolve(length);
  };
  const chunks = inChunks(new Uint8Array(5 * mebibyte), mebibyte);
  await writeDurably({ write, sync: () => Promise.resolve(steps.push(0)) }, {
    clusterName: "c",
    clusterId: "1",
    chunks,
  });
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
  Deno.test(`stepped sync: a ${way} snapshot is whole or absent, whenever power fails`, async () => {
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
