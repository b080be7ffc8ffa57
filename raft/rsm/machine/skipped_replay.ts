/**
 * Replays the log that a start has skipped (`storage/quick_start.ts`) into a second machine, while the node runs. That
 * recovers what a machine derives from its commands, but does not keep in snapshots.
 *
 * @module
 */
import { openSnapshot } from "../../common/encoding/snapshot_header.ts";
import { sleep } from "../../common/ports/clock.ts";
import type { Entry } from "../../core/types.ts";
import type { NodePorts } from "../../node/contracts/options.ts";
import type { SkippedLog } from "../../storage/storage.ts";
import { cborCodec, type StateMachine } from "./state_machine.ts";
import { Timeline } from "./timeline.ts";

type AnyMachine = StateMachine<unknown, unknown, never, unknown>;
type Ports = Pick<NodePorts, "storage" | "clock">;

/** How long the replay may block the event loop, in milliseconds. */
const sliceMs = 10;
const chunkBytes = 256 * 1024;

/** The skipped log of one node. */
export class SkippedReplay {
  readonly #log: SkippedLog;
  readonly #ports: Ports;
  readonly #closed = new AbortController();
  #running: Promise<boolean> | null = null;

  constructor(log: SkippedLog, ports: Ports) {
    this.#log = log;
    this.#ports = ports;
  }

  /**
   * Brings a new machine to the state of the spare. Call it once. Resolves to false if the node closes, or if the files
   * are damaged or gone, which they are after two more snapshots.
   */
  into(machine: AnyMachine): Promise<boolean> {
    this.#running = this.#replay(machine).then(() => true, () => false);
    return this.#running;
  }

  /** Whether the node is closing. */
  get isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  /** Resolves when the storage is no longer in use. */
  async close(): Promise<void> {
    this.#closed.abort();
    await this.#running;
  }

  async #replay(machine: AnyMachine): Promise<void> {
    const { base, runs } = this.#log;
    const timeline = new Timeline(machine);
    if (base.last.index > 0) {
      const { header, chunks } = await openSnapshot(this.#baseChunks());
      await machine.restore(chunks);
      timeline.restored(header.clusterTimeMs, base.configuration.version);
    }
    for (const { first, last, term } of runs) {
      this.#closed.signal.throwIfAborted();
      const entries = await this.#ports.storage.readEntries?.(first, { index: last, term });
      if (!entries) throw new Error(`Entry ${first} is gone`);
      await this.#apply(machine, timeline, entries);
    }
  }

  async #apply(machine: AnyMachine, timeline: Timeline, entries: readonly Entry[]): Promise<void> {
    const { clock } = this.#ports;
    const codec = machine.commandCodec ?? cborCodec<unknown>();
    let sliceEndMs = clock.monotonicMs() + sliceMs;
    for (const entry of entries) {
      timeline.enter(entry);
      if (entry.kind !== "command") continue;
      const { index, term, data } = entry;
      machine.apply(codec.decode(data), { index, term, clusterTimeMs: timeline.clusterTimeMs });
      if (clock.monotonicMs() < sliceEndMs) continue;
      await sleep(clock, 0);
      sliceEndMs = clock.monotonicMs() + sliceMs;
    }
  }

  async *#baseChunks(): AsyncGenerator<Uint8Array> {
    for (let offset = 0;; offset += chunkBytes) {
      this.#closed.signal.throwIfAborted();
      const chunk = await this.#ports.storage.readSnapshotChunk(this.#log.base.last, offset, chunkBytes);
      if (chunk === null) throw new Error("The snapshot is gone");
      yield chunk.data;
      if (chunk.done) return;
    }
  }
}
