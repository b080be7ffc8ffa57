/** Tests a backup directory that hangs. A named pipe stands in for the hung mount. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BackupScheduler } from "../../../raft/rsm/admin/scheduled_backups.ts";
import { MemoryPlatform } from "../../../raft/server/platform.ts";
import { createFile } from "../../../raft/common/platform/nonblocking_files.ts";
import { RealFileSystem } from "../../../raft/common/platform/real_file_system.ts";
import { ManualClock, settle } from "../../support/manual_clock.ts";
import { until } from "../../support/until.ts";
import { testNeeding } from "../../support/requirements.ts";

/** Creates a named pipe in a new directory. */
async function namedPipe(name: string): Promise<{ directory: string; path: string } & AsyncDisposable> {
  const directory = await Deno.makeTempDir();
  const path = `${directory}/${name}`;
  assert((await new Deno.Command("mkfifo", { args: [path] }).output()).success);
  return { directory, path, [Symbol.asyncDispose]: () => Deno.remove(directory, { recursive: true }) };
}

testNeeding("mkfifo")(
  "hung backups: the log keeps its threads, the stall is reported, and servers stop",
  async () => {
    await using pipe = await namedPipe("saving-7f-n1");
    const clock = new ManualClock();
    const events: string[] = [];
    const options = { id: "n1", listen: "127.0.0.1:1", dataDir: "", platform: new MemoryPlatform({ clock }) };
    const service = {
      status: () => ({ clusterId: "7f" }),
      emit: (event: string, message: string) => events.push(`${event}: ${message}`),
    } as unknown as ConstructorParameters<typeof BackupScheduler>[2];
    // Start more schedulers than Deno has I/O threads. If each of them blocked a thread, the log could not be synced.
    const schedulers = Array.from({ length: 40 }, () => new BackupScheduler(pipe, options, service));
    try {
      const log = await new RealFileSystem(pipe.directory).open("log", { create: true });
      let syncs = 0;
      const syncing = (async () => {
        for (; syncs < 20; syncs++) await log.truncate(syncs).then(() => log.sync());
      })();
      await until("the log to be synced", () => syncs === 20, { timeoutMs: 20_000 });
      await syncing.finally(() => log.close());
      await clock.advance(600_000);
      assertEquals(events.length, 1);
      assertStringIncludes(events[0] ?? "", `backupFailed: The backup in ${pipe.directory} has made no progress`);
      let closed = 0;
      for (const scheduler of schedulers) void scheduler.close().then(() => closed++);
      await clock.advance(5_000);
      assertEquals(closed, schedulers.length);
    } finally {
      // Opening both ends of the pipe releases the hung call.
      using _ends = Deno.openSync(pipe.path, { read: true, write: true });
      await Promise.all(schedulers.map((scheduler) => scheduler.close()));
    }
  },
);

testNeeding("mkfifo", "sh")("hung backups: a write that hangs does not block the event loop", async () => {
  await using pipe = await namedPipe("backup");
  const reader = new Deno.Command("sh", { args: ["-c", 'exec sleep 30 <"$0"', pipe.path] }).spawn();
  const file = await createFile(pipe.path);
  let hasEnded = false;
  // This is more than the pipe's buffer holds, and the reader never reads, so the write hangs.
  const writing = file.write(new Uint8Array(4 * 1024 * 1024)).catch(() => {}).finally(() => hasEnded = true);
  await settle();
  assertEquals(hasEnded, false);
  reader.kill();
  await Promise.all([reader.status, writing]);
  await file.close();
});
