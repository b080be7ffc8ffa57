/** How long a routine snapshot takes, and what makes it hurry. */
import { assert, assertAlmostEquals, assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import { Snapshotter } from "../../../../raft/rsm/machine/snapshots.ts";
import type { SnapshotView } from "../../../../raft/rsm/machine/view_stream.ts";
import { sourceOf } from "../../../../raft/rsm/machine/state_machine.ts";
import { FileStorage } from "../../../../raft/storage/file_storage.ts";
import type { PacedChunks } from "../../../../raft/storage/storage.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { CrashFileSystem } from "../../storage/crash_file_system.ts";
import { batch, commands, inChunks, owner, pattern, snapshotAt } from "../../storage/samples.ts";

const mebibyte = 1024 * 1024;
const chunk = new Uint8Array(64 * 1024);
/** A state of 9 MiB, of which 8 are paced. */
const chunkCount = 9 * 16;
const maxRaftStateBytes = 32 * mebibyte;

/** A node whose snapshot is due, and whose log grows steadily from then on. */
class Bench {
  readonly clock = new ManualClock();
  readonly snapshotter: Snapshotter;
  readonly isBusy = false;
  readonly backups = { isActive: false, revoke: () => {} };
  readonly shrunkAt = 0;
  readonly stateBytes = Infinity;
  snapshotDue = 0;
  /** One entry of this size is applied each millisecond; 0 means none. */
  entryBytes = 300;
  /** When the writes end. */
  lastEntryMs = Infinity;
  /** How long the disk takes for a chunk. */
  chunkMs = 0;
  unappliedBytes = 0;
  readonly releasedMs: number[] = [];
  writtenMs = NaN;
  savedMs = NaN;
  readonly #startMs = this.clock.monotonicMs();

  constructor() {
    const logBytesThrough = (index: number) => maxRaftStateBytes + 1 + (index - 1) * this.entryBytes;
    this.snapshotter = new Snapshotter({
      maxRaftStateBytes,
      isProportional: false,
      clock: this.clock,
      node: () => ({
        appliedIndex: this.#appliedIndex,
        backlog: { missedIndex: 0, committedIndex: 0, inheritedIndex: 0 },
        storageSizes: () => ({ logBytes: logBytesThrough(this.#appliedIndex) + this.unappliedBytes, snapshotBytes: 0 }),
        logBytesThrough,
        saveSnapshot: (_snapshot, chunks) => this.#save(chunks),
        fail: (error) => {
          throw error;
        },
      }),
    }, this);
  }

  view(): SnapshotView {
    const { chunks } = sourceOf(Array(chunkCount).fill(chunk));
    return {
      snapshot: { last: { index: this.#appliedIndex, term: 1 }, configuration: simpleConfiguration(["n1"]) },
      header: new Uint8Array(1),
      source: { chunks, release: () => void this.releasedMs.push(this.#elapsedMs) },
    };
  }

  /** Takes the snapshot, and calls `meanwhile` after 100 ms. */
  async run(meanwhile: () => void = () => {}): Promise<this> {
    this.clock.after(100, meanwhile);
    this.snapshotter.check();
    await this.clock.until("the snapshot is saved", () => this.savedMs >= 0);
    return this;
  }

  get #elapsedMs(): number {
    return this.clock.monotonicMs() - this.#startMs;
  }

  get #appliedIndex(): number {
    return this.entryBytes === 0 ? 1 : 1 + Math.floor(Math.min(this.#elapsedMs, this.lastEntryMs));
  }

  async #save(chunks: PacedChunks): Promise<boolean> {
    for await (const _ of chunks) await sleep(this.clock, this.chunkMs);
    this.writtenMs = this.#elapsedMs;
    for (let block = 0; block < chunkCount; block++) await chunks.checked?.(chunk.length);
    this.savedMs = this.#elapsedMs;
    this.snapshotter.stop();
    return true;
  }
}

/** The first chunks take 1/8 ms each, so that entries are applied meanwhile. */
function busyBench(fields: Partial<Bench> = {}): Bench {
  return Object.assign(new Bench(), { chunkMs: 1 / 8 }, fields);
}

Deno.test("beside slow writes, a snapshot is written at 16 MiB a second, and checked four times as fast", async () => {
  const { writtenMs, savedMs } = await busyBench().run();
  assertAlmostEquals(writtenMs, 512, 8);
  assertAlmostEquals(savedMs - writtenMs, 144, 8);
});

Deno.test("the view is released once, before the file is checked", async () => {
  const { writtenMs, releasedMs } = await busyBench().run();
  assertEquals(releasedMs, [writtenMs]);
});

Deno.test("rests do not count as the duration of a snapshot", async () => {
  assertEquals((await busyBench().run()).snapshotter.expectedMs, 100);
});

Deno.test("the view is released before the log has grown by a twelfth of the state", async () => {
  const entryBytes = 4_000;
  const { writtenMs } = await busyBench({ entryBytes }).run();
  assert(writtenMs > 100 && writtenMs * entryBytes <= 9 * mebibyte / 12, `${writtenMs} ms`);
});

Deno.test("a snapshot never rests on an idle node, under heavy writes, or on a slow disk", async () => {
  for (const fields of [{ entryBytes: 0 }, { entryBytes: 100_000 }, { chunkMs: 4 }]) {
    const { writtenMs, chunkMs } = await busyBench(fields).run();
    assertEquals(writtenMs, (chunkCount + 1) * chunkMs, JSON.stringify(fields));
  }
});

Deno.test("a snapshot hurries 250 ms after the writes have ended", async () => {
  const { savedMs } = await busyBench({ lastEntryMs: 100 }).run();
  assert(savedMs > 350 && savedMs < 370, `${savedMs} ms`);
});

Deno.test("a snapshot hurries as soon as somebody waits for it", async () => {
  const waiters: Record<string, (bench: Bench) => void> = {
    "a restore": (bench) => void bench.snapshotter.hold(),
    "a backup or a repair": (bench) => bench.snapshotter.request(50),
    "a close": (bench) => bench.snapshotter.close.prepare(),
    "an entry that must not be replayed": (bench) => bench.snapshotDue = 50,
    "throttled commands": (bench) => bench.unappliedBytes = maxRaftStateBytes,
  };
  for (const [waiter, wait] of Object.entries(waiters)) {
    const bench = busyBench();
    const { savedMs } = await bench.run(() => wait(bench));
    assert(savedMs > 100 && savedMs < 125, `${waiter}: ${savedMs} ms`);
  }
});

Deno.test("storage checks a snapshot and a spare at the pace of their source", async () => {
  await using storage = await FileStorage.open({ ...owner, fileSystem: new CrashFileSystem() });
  await storage.write(batch(commands(1, 2, 1)));
  const blocks: number[] = [];
  const checked = (bytes: number) => Promise.resolve(void blocks.push(bytes));
  await storage.saveSnapshot(snapshotAt(1, 1), Object.assign(inChunks(pattern(70_000), 9_000), { checked }));
  await storage.spares?.save(snapshotAt(2, 1), Object.assign(inChunks(pattern(10), 10), { checked }));
  assertEquals(blocks, [65_536, 4_464, 10]);
});
