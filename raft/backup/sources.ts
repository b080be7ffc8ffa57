/**
 * Makes the snapshot of a backup where no running state machine provides one.
 *
 * @module
 */
import { encodeSnapshotHeader } from "../common/encoding/snapshot_header.ts";
import type { EntryId } from "../core/types.ts";
import type { Position } from "../node/apply/position.ts";
import { chunksToSave } from "../node/snapshots/snapshot_chunks.ts";
import type { TakenView } from "../wire/views.ts";

/** Returns the entry after which a new cluster continues a state. The state may contain indexes, so they go on. */
export function lastEntryOf(position: Position | null): EntryId {
  return { index: position?.index ?? 1, term: position?.term ?? 1 };
}

/** Calls a machine's `snapshot`. */
export type TakeSource = () => TakenView["source"];

/** Yields the snapshot of a machine that no node drives. */
export async function* idleMachineSnapshot(
  take: TakeSource,
  position: Position | null,
  signal: AbortSignal = new AbortController().signal,
): AsyncGenerator<Uint8Array> {
  const applied = lastEntryOf(position);
  // A state machine's progress begins with its cluster time.
  const clusterTimeMs = position?.progress[0] ?? 0;
  // All replicas of the new cluster continue from this digest, so any value will do.
  yield encodeSnapshotHeader({ applied, clusterTimeMs, replicaDigest: 0, machineDigest: null });
  const source = take();
  try {
    yield* chunksToSave(applied.index, source.chunks(), signal);
  } finally {
    source.release();
  }
}
