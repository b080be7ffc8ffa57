/**
 * Reads the keys that a store had at an earlier point, from the data directory of a stopped node or group server.
 *
 * @module
 */
import type { DirectoryLoss } from "../raft/mod.ts";
import type { LogPoint, ReplayLimit } from "../raft/rsm/admin/replay.ts";
import { encodeSnapshotHeader } from "../raft/common/encoding/snapshot_header.ts";
import type { SnapshotOptions } from "./client/options.ts";
import { entriesOf } from "./machine/backup_reading.ts";
import type { SnapshotEntry } from "./operations/answers.ts";
import { entriesOfShard } from "./shards/backup/file.ts";
import { ShardGroupMachine } from "./shards/machine/machine.ts";
import { rebuildStore, type WrongValues } from "./stopped_store.ts";

/** Which keys to export. TTLs are what remains at `nowMs`, in milliseconds since the Unix epoch. */
type ExportOptions = SnapshotOptions & { readonly nowMs: number };

/** A past state of a store, and how far the directory reaches. */
export interface PastKeys extends WrongValues {
  /** The entry after which the store had these keys; null if the directory does not reach back so far. */
  readonly reached: LogPoint | null;
  /** The oldest state that the directory can rebuild. */
  readonly oldest: LogPoint;
  /** The end of the directory's log. */
  readonly newest: LogPoint;
  /** Set if the directory is damaged. {@link newest} is then the last entry before the loss. */
  readonly loss?: DirectoryLoss;
  /** Yields the keys. Of a sharded store, a directory has the shards that its group served at that point. */
  readonly entries: (options: ExportOptions) => AsyncIterable<SnapshotEntry>;
}

/** Rebuilds, in memory, the state before `limit`. Throws if the directory is in use, has no state, or is not a store's. */
export async function pastKeysIn(directory: string, limit: ReplayLimit): Promise<PastKeys> {
  const { machine, ...points } = await rebuildStore(directory, limit);
  const { last: applied, clusterTimeMs } = points.reached ?? points.oldest;
  async function* entries(options: ExportOptions): AsyncGenerator<SnapshotEntry> {
    if (machine instanceof ShardGroupMachine) {
      for (const shard of machine.state.serving.values()) yield* entriesOfShard(shard, options, clusterTimeMs);
      return;
    }
    async function* chunks(): AsyncGenerator<Uint8Array> {
      yield encodeSnapshotHeader({ clusterTimeMs, applied, replicaDigest: null, machineDigest: null });
      yield* machine.snapshot().chunks();
    }
    const info = { clusterName: "", clusterId: "", last: applied, clusterTimeMs, bytes: 0 };
    yield* entriesOf({ info, chunks }, options);
  }
  return { ...points, entries };
}
