/**
 * Streams the keys of a full or partial snapshot, for exports. `snapshot.ts` describes the format.
 *
 * @module
 */
import { KeyDecoder } from "./front_coding.ts";
import { type CompactRow, exportFrames, ForeignStateError, formatOf, headerLayout, magic } from "./snapshot.ts";
import { type OpenKvEntry, openKvEntryReader } from "../state/open_kv/snapshot_entries.ts";
import { remainingMsOf } from "../values.ts";
import type { SnapshotEntry } from "../operations/answers.ts";
import { ShapeError } from "../../raft/common/encoding/fields.ts";
import { fromBytes, knownFromBytes } from "../../raft/common/encoding/layout.ts";
import { FrameSplitter } from "../../raft/common/encoding/snapshot_frames.ts";

/**
 * Streams the entries of a snapshot in key order, without building a store. Afterwards, calls `onOpenKvEntry` for each
 * entry of the `Deno.openKv` table. Throws a {@link ForeignStateError} for a snapshot of a different state machine.
 * With `hasTtls`, keys that expire get a `ttlMs`. In a full snapshot, however, keys with a lease get no `ttlMs`,
 * because the leases come only after the entries. `leased_keys.ts` adds the TTLs of those keys. A full snapshot's
 * TTLs count from `nowMs`, or from the snapshot's time if that is later.
 */
export async function* entriesIn(...args: Parameters<typeof entryBatchesIn>): AsyncGenerator<SnapshotEntry> {
  for await (const entries of entryBatchesIn(...args)) yield* entries;
}

/** Like {@link entriesIn}, but yields the entries of each chunk together. */
export async function* entryBatchesIn(
  chunks: AsyncIterable<Uint8Array>,
  onOpenKvEntry: (entry: OpenKvEntry) => void = () => {},
  hasTtls = false,
  nowMs = 0,
): AsyncGenerator<SnapshotEntry[]> {
  const decoder = new EntryDecoder(hasTtls, nowMs);
  const openKvEntries: OpenKvEntry[] = [];
  let table: FrameSplitter | null = null;
  const frames = new FrameSplitter((bytes) => decoder.frame(bytes), (rest) => {
    table ??= openKvEntryReader((entry) => openKvEntries.push(entry));
    table.push(rest);
  });
  for await (const chunk of chunks) {
    try {
      frames.push(chunk);
    } catch (error) {
      throw decoder.hasHeader ? error : new ForeignStateError();
    }
    yield decoder.takeEntries();
    openKvEntries.splice(0).forEach(onOpenKvEntry);
  }
  if (!decoder.hasHeader) throw new ForeignStateError();
  const { hasEnded: isTableComplete } = table ?? frames;
  if (!frames.hasEnded || !isTableComplete || !decoder.isComplete) throw new ShapeError("the snapshot is cut short");
}

/** Turns frames into entries. Skips the frames that say nothing about keys. */
class EntryDecoder {
  /** Whether the first frame has shown that the snapshot is of a key/value store. */
  hasHeader = false;
  readonly #hasTtls: boolean;
  readonly #nowMs: number;
  readonly #keys = new KeyDecoder();
  #entries: SnapshotEntry[] = [];
  /** In a partial snapshot: the TTLs of the keys in the next entry frame. */
  readonly #ttlsMs = new Map<string, number>();
  /** In a full snapshot: the remaining TTLs of the keys in the next entry frame, by position; 0 for no TTL. */
  #remainingMs: readonly number[] = [];
  #takenCount = 0;
  /** The number of keys according to the last frame; null before that frame. */
  #expectedCount: number | null = null;

  constructor(hasTtls: boolean, nowMs: number) {
    this.#hasTtls = hasTtls;
    this.#nowMs = nowMs;
  }

  /** Whether all entries of the snapshot have been taken. */
  get isComplete(): boolean {
    return this.#takenCount === this.#expectedCount;
  }

  /** Returns the entries that were decoded since the previous call. */
  takeEntries(): SnapshotEntry[] {
    const entries = this.#entries;
    this.#entries = [];
    this.#takenCount += entries.length;
    return entries;
  }

  frame(bytes: Uint8Array): void {
    if (!this.hasHeader) return this.#header(bytes);
    const frame = knownFromBytes(exportFrames, bytes);
    if (frame?.kind === "entries") this.#entriesFrame(frame.rows);
    else if (frame?.kind === "compactEntries") this.#entriesFrame(frame.rows.map((row) => this.#entryOf(row)));
    else if (frame?.kind === "last") this.#expectedCount = frame.keys;
    else if (frame === null || !this.#hasTtls) return;
    else if (frame.kind === "expiries") this.#expiriesFrame(frame.times, frame.clusterTimeMs ?? 0);
    else for (const { key, ttlMs } of frame.rows) this.#ttlsMs.set(key, ttlMs);
  }

  #header(bytes: Uint8Array): void {
    const header = fromBytes(headerLayout, bytes);
    if (header.magic !== magic) throw new ForeignStateError();
    this.hasHeader = true;
    formatOf(header.version);
  }

  #entryOf({ shared, rest, version, value }: CompactRow): SnapshotEntry {
    const key = this.#keys.next(shared, rest, 0, rest.length);
    return { key, version, value: typeof value === "number" ? this.#keys.end(value) : value };
  }

  #expiriesFrame(times: readonly number[], snapshotTimeMs: number): void {
    const nowMs = Math.max(this.#nowMs, snapshotTimeMs);
    this.#remainingMs = times.map((atMs) => atMs === 0 ? 0 : remainingMsOf(atMs, nowMs));
  }

  #entriesFrame(entries: readonly SnapshotEntry[]): void {
    const hasTtls = this.#ttlsMs.size > 0 || this.#remainingMs.length > 0;
    for (let at = 0; at < entries.length; at++) {
      const entry = entries[at] as SnapshotEntry;
      const ttlMs = hasTtls ? this.#ttlsMs.get(entry.key) ?? this.#remainingMs[at] ?? 0 : 0;
      this.#entries.push(ttlMs === 0 ? entry : { ...entry, ttlMs });
    }
    this.#ttlsMs.clear();
    this.#remainingMs = [];
  }
}
