/**
 * Opens and reads the backup of a sharded store: one file with the shards of all groups. It can be restored into a new
 * store, whose groups need not match the original ones. A *group* is a Raft cluster, and a *configuration* is a
 * numbered assignment of shards to groups.
 *
 * **The file** has the same format as a cluster's backup (`raft/rsm/admin/backup.ts`). It contains the snapshot of an
 * imaginary group that serves all shards (`merged_snapshot.ts`), so each shard is complete: keys, versions,
 * leases, locks and client sessions. The snapshot's configuration holds the number of shards and the access tokens.
 *
 * @module
 */
import type { SnapshotOptions } from "../../client/options.ts";
import type { SnapshotEntry } from "../../operations/answers.ts";
import type { BackupContents } from "../../machine/backup_reading.ts";
import { type Doubts, LenientRestore } from "../../machine/lenient_restore.ts";
import { WrongContentsError } from "../../state/corruption.ts";
import { owned } from "../../state/entry.ts";
import { exportedTtlMs } from "../../operations/queries.ts";
import { endOfPrefix } from "../../values.ts";
import { indexOfSnapshot, shardFromSnapshot } from "./merged_snapshot.ts";
import { backupGroup, clusterNameOf, type ShardConfiguration } from "../config.ts";
import type { HostedShard } from "../machine/hosted_shard.ts";
import { type Backup, BackupError, type BackupInfo, openBackup } from "../../../raft/rsm/admin/backup.ts";
import { CborError } from "../../../raft/common/encoding/cbor.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { encodeSnapshotHeader, openSnapshot } from "../../../raft/common/encoding/snapshot_header.ts";
import { cancellable, untilAborted } from "../../../raft/common/async/cancellable.ts";

/** Returns whether a backup was taken from a sharded store. */
export function isOfShards({ clusterName }: Pick<BackupInfo, "clusterName">): boolean {
  return clusterName === clusterNameOf(backupGroup);
}

/** A verified backup of a sharded store: its checksum is correct, and it contains all shards. */
export interface ShardsBackup {
  /** Which store the backup was taken from and when, and its size. */
  readonly info: BackupInfo;
  /** A configuration from the time of the backup. */
  readonly configuration: ShardConfiguration;
  /** For each shard number, the byte offset to pass to `chunks` to read that shard. */
  readonly offsets: ReadonlyMap<number, number>;
  /** The cluster time of the backup, in milliseconds since the Unix epoch. */
  readonly clusterTimeMs?: number;
  /** See `Backup`. */
  readonly chunks: Backup["chunks"];
}

/** Opens a backup of a sharded store, and reads all of it to check for damage. Throws a `BackupError`. */
export async function openShardsBackup(path: string): Promise<ShardsBackup> {
  return await shardsBackupOf(await openBackup(path), path);
}

/** Like {@link openShardsBackup}, for a backup that is already open. `path` is only used in error messages. */
export async function shardsBackupOf({ info, chunks }: Backup, path: string): Promise<ShardsBackup> {
  if (!isOfShards(info)) {
    throw new BackupError(
      `Cannot use ${path}: it is a backup of cluster ${info.clusterName}, not of a sharded store; see: balsa snapshot`,
    );
  }
  try {
    const { header, chunks: snapshot } = await openSnapshot(chunks());
    const { configuration, offsets } = await indexOfSnapshot(snapshot);
    const begin = encodeSnapshotHeader(header).length;
    return {
      info,
      configuration,
      offsets,
      clusterTimeMs: header.clusterTimeMs,
      chunks: (from = 0) => chunks(begin + from),
    };
  } catch (error) {
    if (!(error instanceof ShapeError || error instanceof CborError)) throw error;
    throw new BackupError(`Cannot use ${path}: its state cannot be read (${error.message}); use another backup`);
  }
}

/**
 * Loads the shards of a backup one at a time, as a group would, and counts their contents. Throws if a shard is
 * corrupt.
 */
export async function contentsOfShards({ offsets, chunks }: ShardsBackup): Promise<BackupContents> {
  const sum = { keys: 0, locks: 0, leases: 0, openKvKeys: 0 };
  for (const offset of offsets.values()) {
    const { store, locks, leases } = (await shardFromSnapshot(chunks(offset))).store.state;
    sum.keys += store.size;
    sum.locks += locks.size;
    sum.leases += leases.size;
  }
  return sum;
}

/**
 * Yields the keys of a backup that start with `prefix`, with their values. The keys come shard by shard, and are sorted
 * within each shard. Only one shard is in memory at a time. The options are those of `entriesOf`.
 *
 * If values were wrong when the backup was saved, it leaves out those that it can identify, and throws at the end.
 */
export function entriesOfShards(
  { offsets, chunks, clusterTimeMs = 0 }: ShardsBackup,
  { prefix = "", ttls = false, nowMs = 0 }: Pick<SnapshotOptions, "prefix" | "ttls"> & { readonly nowMs?: number } = {},
): AsyncGenerator<SnapshotEntry> {
  return cancellable(async function* (ended) {
    const allDoubts: Doubts[] = [];
    for (const offset of offsets.values()) {
      const lenient = new LenientRestore();
      const shard = await shardFromSnapshot(untilAborted(chunks(offset), ended), lenient);
      const doubts = lenient.doubts();
      if (doubts !== null) allDoubts.push(doubts);
      const wrongKeys = new Set(doubts?.keys);
      for (const entry of entriesOfShard(shard, { prefix, ttls, nowMs }, clusterTimeMs)) {
        if (!wrongKeys.has(entry.key)) yield entry;
      }
    }
    if (allDoubts.length > 0) throw wrongValuesError(allDoubts);
  });
}

function wrongValuesError(doubts: readonly Doubts[]): WrongContentsError {
  const wrongKeys = JSON.stringify(doubts.flatMap(({ keys }) => keys));
  const others = doubts.some(({ mayBeMore }) => mayBeMore) ? "but more may be wrong" : "and are verified";
  return new WrongContentsError(
    `a value was already wrong when the backup was saved. The keys ${wrongKeys} are left out, so put them again. ` +
      `All others were exported, ${others}`,
  );
}

/**
 * Yields one shard's keys, with TTLs as of `nowMs`, or of its group's time `savedMs` if that is later. An idle shard's
 * own time may be far behind both. A lease counts as renewed at `savedMs`.
 */
export function* entriesOfShard(
  { store: { state }, offsetMs }: HostedShard,
  { prefix = "", ttls = false, nowMs }: Pick<SnapshotOptions, "prefix" | "ttls"> & { readonly nowMs: number },
  savedMs: number,
): Generator<SnapshotEntry> {
  const ageMs = Math.max(0, nowMs - savedMs);
  const shardTimeMs = Math.max(savedMs + ageMs + offsetMs, state.clusterTimeMs);
  for (const [key, entry] of state.store.singlePass(prefix, endOfPrefix(prefix))) {
    const { value, version } = owned(entry);
    const ttlMs = ttls ? exportedTtlMs(state, key, shardTimeMs, ageMs) : 0;
    yield ttlMs === 0 ? { key, value, version } : { key, value, version, ttlMs };
  }
}
