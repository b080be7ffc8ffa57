/**
 * Reports what the recovery or export of a damaged directory leaves out.
 *
 * @module
 */
import { openSnapshot, SnapshotFormatError } from "../../common/encoding/snapshot_header.ts";
import type { Salvage } from "../../storage/salvage.ts";
import { isCutBefore } from "../../storage/spare_snapshot.ts";

/** What a damaged directory has lost. Times are cluster times, in milliseconds since the Unix epoch. */
export interface DirectoryLoss {
  /** The last entry that is kept. */
  readonly keptIndex: number;
  /** The time of that entry; null if it is unknown. */
  readonly keptTimeMs: number | null;
  /** The entries after {@link keptIndex} are lost up to this one. The two are equal if no known entry is lost. */
  readonly lastIndex: number;
  /** The time of the last lost entry; null if there is none, or if it is unreadable. */
  readonly lastTimeMs: number | null;
  /** Sentences about what the files cannot prove, or what else is lost. */
  readonly warnings: readonly string[];
}

/** Compares the newest state of a damaged directory with the end of its log. */
export async function lossOf(salvage: Salvage): Promise<DirectoryLoss> {
  const { newest, lastIndex, lost } = salvage;
  const keptIndex = newest.last.index;
  const keptTimeMs = newest.entries().reduce(
    (ms, entry) => Math.max(ms, entry.clusterTimeMs),
    await snapshotTime(salvage),
  );
  const lastTimeMs = lost().find(({ index }) => index === lastIndex)?.clusterTimeMs;
  const warnings = warningsOf(salvage);
  return { keptIndex, keptTimeMs: keptTimeMs || null, lastIndex, lastTimeMs: lastTimeMs || null, warnings };
}

async function snapshotTime({ newest: { file }, meta }: Salvage): Promise<number> {
  // The snapshots of a RaftServer have no header.
  if (file === null || meta.machineKind === "log") return 0;
  try {
    return (await openSnapshot(file.chunks())).header.clusterTimeMs;
  } catch (error) {
    if (error instanceof SnapshotFormatError) return 0;
    throw error;
  }
}

function warningsOf({ newest, remains, lastIndex, meta, isMetaLost, lost, term }: Salvage): string[] {
  const warnings: string[] = [];
  const isCutShort = remains.end === null || isCutBefore(remains.end.last, newest.last);
  if (isCutShort || remains.isTailUncertain) {
    warnings.push(`The end of the log is unknown: entries after ${lastIndex} may be lost.`);
  }
  if (newest.unconfirmedFrom !== null) {
    warnings.push(`A later leader may have replaced the kept entries from ${newest.unconfirmedFrom} on.`);
  }
  const keptIndex = newest.last.index;
  if (lastIndex > keptIndex) {
    warnings.push(
      "A recovery skips the lost fencing tokens and key versions, but uses the lost log indexes again. " +
        "Repeat any lost change of access tokens.",
    );
  }
  // The entry of an interrupted recovery has a higher term, and has never taken effect.
  const begun = meta.firstEntry !== null && meta.firstEntry.term <= term ? [meta.firstEntry] : [];
  const losesRecovery = [...lost().filter(({ kind }) => kind === "configuration"), ...begun]
    .some((entry) => entry.kind === "configuration" && entry.isRecovery && entry.index > keptIndex);
  if (losesRecovery) {
    warnings.push(
      "An earlier recovery is lost too, so new fencing tokens may be lower than the lost ones. " +
        "Reset the highest token that your resources have recorded.",
    );
  }
  if (isMetaLost) {
    warnings.push(
      "The meta file is lost. After a recovery, the first start sets the cluster's name, and former members " +
        "cannot tell that they were replaced: keep them stopped.",
    );
  }
  return warnings;
}
