/**
 * Reads the contents of a backup without a running node.
 *
 * @module
 */
import { KvMachine } from "./machine.ts";
import type { Backup } from "../../raft/mod.ts";
import { layerOf } from "../../raft/rsm/admin/backup.ts";
import { openSnapshot } from "../../raft/common/encoding/snapshot_header.ts";
import type { SnapshotEntry } from "../operations/answers.ts";
import { withTtls } from "./leased_keys.ts";
import { ForeignStateError } from "./snapshot.ts";
import { entriesIn } from "./snapshot_entries.ts";
import { innerSlices } from "../../raft/rsm/service/session_snapshot.ts";
import { Sessions } from "../../raft/rsm/service/server/sessions.ts";
import type { OpenKvEntry } from "../state/open_kv/snapshot_entries.ts";
import { cancellable, untilAborted } from "../../raft/common/async/cancellable.ts";

/** The contents of a backup. */
export interface BackupContents {
  /** Number of keys. */
  readonly keys: number;
  /** Number of held locks. */
  readonly locks: number;
  /** Number of leases. */
  readonly leases: number;
  /** Number of keys that were written through `Deno.openKv`. They are not counted in `keys`. */
  readonly openKvKeys: number;
}

/**
 * Restores a backup in memory, as a node would, and counts its contents. Returns null if the backup belongs to a
 * different state machine. Throws if the backup is corrupt.
 */
export async function contentsOf({ info, chunks }: Backup): Promise<BackupContents | null> {
  // Check first which state machine the backup belongs to. A restore begins with the client sessions, which contain
  // cached command results. It would fail to decode the results of a different state machine.
  try {
    for await (const _entry of entriesOf({ info, chunks })) break;
  } catch (error) {
    if (error instanceof ForeignStateError) return null;
    throw error;
  }
  const machine = new KvMachine();
  await new Sessions(machine).restore((await openSnapshot(chunks())).chunks);
  const { store, locks, leases, table } = machine.state;
  return { keys: store.size, locks: locks.size, leases: leases.size, openKvKeys: table.size };
}

/**
 * Streams the keys and values of a backup in key order, without keeping them in memory. Only keys that start with
 * `prefix` are included. Afterwards, calls `onOpenKvEntry` for each key that was written through `Deno.openKv`. Throws
 * if the backup belongs to a different state machine. With `ttls`, the backup is read twice, and expiring keys have
 * `ttlMs`: what remains at the wall-clock time `nowMs`, at least 1. The default is the time of the backup. A
 * lease counts as renewed at the time of the backup.
 */
export function entriesOf(
  { info, chunks }: Backup,
  { prefix = "", ttls = false, nowMs = 0, onOpenKvEntry }: {
    readonly prefix?: string;
    readonly ttls?: boolean;
    readonly nowMs?: number;
    readonly onOpenKvEntry?: (entry: OpenKvEntry) => void;
  } = {},
): AsyncGenerator<SnapshotEntry> {
  return cancellable(async function* (ended) {
    if (await layerOf(chunks()) !== "service") throw new ForeignStateError();
    const slices = async function* (): AsyncGenerator<Uint8Array> {
      yield* innerSlices((await openSnapshot(untilAborted(chunks(), ended))).chunks);
    };
    const entries = entriesIn(slices(), onOpenKvEntry, ttls, nowMs);
    const ageMs = Math.max(0, nowMs - info.clusterTimeMs);
    for await (const entry of ttls ? withTtls(entries, slices(), ageMs) : entries) {
      if (entry.key.startsWith(prefix)) yield entry;
    }
  });
}
