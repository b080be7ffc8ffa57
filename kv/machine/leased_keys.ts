/**
 * Finds the leased keys in a snapshot, so that an export can record the lease's TTL for each of them.
 *
 * @module
 */
import { leaseFrames } from "./snapshot.ts";
import type { SnapshotEntry } from "../operations/answers.ts";
import { remainingMsOf } from "../values.ts";
import { knownFromBytes } from "../../raft/common/encoding/layout.ts";
import { FrameSplitter } from "../../raft/common/encoding/snapshot_frames.ts";

/**
 * Adds `ttlMs` to the entries (key/value pairs) that have a lease. A snapshot lists the leased keys only after all
 * entries, so two passes over the snapshot run in parallel. `entries` comes from one pass, and `chunks` must come from
 * a separate pass. The entries and the leased keys are both sorted, so they are merged without keeping the keys in
 * memory. A key gets its lease's whole TTL, less the snapshot's age `ageMs`.
 */
export async function* withTtls(
  entries: AsyncIterable<SnapshotEntry>,
  chunks: AsyncIterable<Uint8Array>,
  ageMs: number,
): AsyncGenerator<SnapshotEntry> {
  const leased = leasedKeysIn(chunks);
  let next: IteratorResult<LeasedKey> | null = null;
  try {
    for await (const entry of entries) {
      next ??= await leased.next();
      while (!next.done && next.value.key < entry.key) next = await leased.next();
      if (next.done || next.value.key !== entry.key) yield entry;
      else yield { ...entry, ttlMs: remainingMsOf(next.value.ttlMs, ageMs) };
    }
  } finally {
    await leased.return(undefined);
  }
}

interface LeasedKey {
  readonly key: string;
  readonly ttlMs: number;
}

async function* leasedKeysIn(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<LeasedKey> {
  const ttlsMs = new Map<number, number>();
  const found: LeasedKey[] = [];
  const frames = new FrameSplitter((bytes) => {
    const frame = knownFromBytes(leaseFrames, bytes);
    if (frame?.kind === "leases") frame.rows.forEach(({ id, ttlMs }) => ttlsMs.set(id, ttlMs));
    else frame?.rows.forEach(({ key, lease }) => found.push({ key, ttlMs: ttlsMs.get(lease) ?? 0 }));
  }, () => {});
  for await (const chunk of chunks) {
    frames.push(chunk);
    yield* found.splice(0);
  }
}
