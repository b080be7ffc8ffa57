/**
 * Loads and recovers the state of a stopped node or group server, even if its snapshots have wrong values.
 *
 * @module
 */
import {
  type DecidedDirectory,
  type DiskPlatform,
  readOnlyDisk,
  realDisk,
  salvageDataDirectory,
} from "../raft/rsm/admin/disk.ts";
import { type Replay, replayDataDirectory, type ReplayLimit } from "../raft/rsm/admin/replay.ts";
import {
  type AnyMachine,
  findWrongSnapshot,
  replaceSnapshots,
  setSnapshotsAside,
  type WrongSnapshot,
} from "../raft/rsm/admin/wrong_snapshots.ts";
import { Sessions } from "../raft/rsm/service/server/sessions.ts";
import { KvMachine, type KvMachineOptions } from "./machine/machine.ts";
import { type Doubts, LenientRestore } from "./machine/lenient_restore.ts";
import { groupOfCluster } from "./shards/config.ts";
import { ShardGroupMachine } from "./shards/machine/machine.ts";

/** The snapshots that could not be restored, and what that has cost. */
export interface WrongValues {
  readonly wrongSnapshots: readonly WrongSnapshot[];
  /** Null if the other files have supplied every value. */
  readonly doubts: Doubts | null;
}

/** A store that was rebuilt in memory. */
type RebuiltStore = Replay<AnyMachine> & WrongValues & {
  /** Whether it began with a wrong snapshot, for lack of a better one. */
  readonly usesWrongSnapshot: boolean;
};

/** Rebuilds the state before `limit`. Modifies no file. */
export async function rebuildStore(
  directory: string,
  limit: ReplayLimit,
  platform: DiskPlatform = readOnlyDisk,
): Promise<RebuiltStore> {
  const lenient = new LenientRestore();
  let usesWrongSnapshot = false;
  // A shard that arrives through the log must be checked as strictly as it was at the time.
  let isRestoring = false;
  const options: KvMachineOptions = {
    lenient: () => isRestoring ? lenient : undefined,
    onFull: () => lenient.refusedWrite(),
  };
  const replay = await replayDataDirectory(
    platform.fileSystem(directory),
    limit,
    (clusterName) => machineOf(clusterName, options),
    async (machine, chunks) => {
      usesWrongSnapshot = true;
      isRestoring = true;
      await machine.restore(chunks);
      isRestoring = false;
    },
  );
  const doubts = lenient.doubts();
  lenient.acceptValues();
  return { ...replay, usesWrongSnapshot, doubts };
}

/** Returns the snapshot that keeps a store from starting; null if there is none, or if it is no store's directory. */
export function wrongSnapshotIn(
  directory: string,
  platform: DiskPlatform = readOnlyDisk,
): Promise<WrongSnapshot | null> {
  return findWrongSnapshot(
    platform.fileSystem(directory),
    (clusterName) => machineOf(clusterName, { checksOnly: true }),
  );
}

/** Returns the latest state of a store that cannot load its snapshot, and otherwise null. Modifies no file. */
export async function rebuildIfWrong(directory: string, platform?: DiskPlatform): Promise<RebuiltStore | null> {
  const wrong = await wrongSnapshotIn(directory, platform);
  return wrong && await rebuildStore(directory, { index: Infinity }, platform);
}

/** Like `salvageDataDirectory`, and also replaces a store's wrong snapshots. After a crash, call it again. */
export async function recoverStore(
  directory: string,
  platform: DiskPlatform = realDisk,
): Promise<DecidedDirectory & { readonly wrongValues: WrongValues | null }> {
  const fileSystem = platform.fileSystem(directory);
  // This comes first, because the salvage of a damaged log drops the entries before the newest snapshot.
  const before = await rebuildIfWrong(directory, platform);
  if (before?.usesWrongSnapshot === false) await setSnapshotsAside(fileSystem, before.wrongSnapshots);
  const decided = await salvageDataDirectory(directory, platform);
  // That salvage may have promoted a spare, which can be wrong too.
  const rebuilt = before ?? (decided.loss ? await rebuildIfWrong(directory, platform) : null);
  if (rebuilt?.usesWrongSnapshot) await replaceSnapshots(fileSystem, rebuilt.machine, rebuilt.newest);
  return { ...decided, wrongValues: rebuilt };
}

function machineOf(clusterName: string, options: KvMachineOptions = {}): AnyMachine {
  const group = groupOfCluster(clusterName);
  return group === null ? new Sessions(new KvMachine(options)) : new ShardGroupMachine(group, options);
}
