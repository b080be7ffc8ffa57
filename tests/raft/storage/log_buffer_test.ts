/** The buffer in which the log builds its batches: reused under load, and released afterwards. */
import { assert, assertEquals, assertLess } from "@std/assert";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { batch, command, owner, pattern } from "./samples.ts";

const large = pattern(600_000);

/** Records the buffer of each write to a segment. */
class ObservedFileSystem extends CrashFileSystem {
  readonly buffers: ArrayBufferLike[] = [];

  override async open(...args: Parameters<CrashFileSystem["open"]>): ReturnType<CrashFileSystem["open"]> {
    const file = await super.open(...args);
    const write = file.write.bind(file);
    file.write = (offset, bytes) => {
      const isFiller = bytes.at(-1) === 0xfe;
      if (args[0].startsWith("wal-") && !isFiller) this.buffers.push(bytes.buffer);
      return write(offset, bytes);
    };
    return file;
  }
}

Deno.test("large batches share one buffer, across segments and seconds", async () => {
  const clock = new ManualClock();
  const fileSystem = new ObservedFileSystem();
  const options = { ...owner, fileSystem, clock, walLimits: { segmentBytes: 1_000_000 } };
  {
    await using storage = await FileStorage.open(options);
    for (let index = 1; index <= 5; index++) {
      await storage.write(batch([command(index, 1, large)], { hardState: { currentTerm: 1, votedFor: null } }));
      await clock.advance(900);
    }
    assertEquals(new Set(fileSystem.buffers.slice(-5)).size, 1);
  }
  assertEquals(clock.pendingTimers, 0);
  await using storage = await FileStorage.open(options);
  assertEquals(storage.initial.entries.length, 5);
});

for (const [situation, smallWrites] of [["is idle", 0], ["writes only small batches", 4]] as const) {
  Deno.test(`a large buffer is released within two seconds if the log ${situation}`, async () => {
    const clock = new ManualClock();
    const fileSystem = new ObservedFileSystem();
    await using storage = await FileStorage.open({ ...owner, fileSystem, clock });
    await storage.write(batch([command(1, 1, large)]));
    assert((fileSystem.buffers.at(-1)?.byteLength ?? 0) > large.length);
    for (let step = 0; step < 4; step++) {
      if (step < smallWrites) await storage.write(batch([command(2 + step, 1)]));
      await clock.advance(500);
    }
    assertEquals(clock.pendingTimers, 0);
    await storage.write(batch([command(2 + smallWrites, 1)]));
    assertLess(fileSystem.buffers.at(-1)?.byteLength ?? Infinity, 10_000);
  });
}
