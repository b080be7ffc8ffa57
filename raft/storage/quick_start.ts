/**
 * What a start may leave out, as pure functions.
 *
 * A node with a small state *resumes* from its spare snapshot: the machine restores it, and applies only later entries.
 * Raft still starts from the newest regular snapshot. That and all log after it are verified, so every start has checked
 * a whole copy that does not depend on the spare. Older files are verified later (`deferred_check.ts`).
 * A watch that was behind waits until the node has read the skipped log in the background.
 *
 * A larger state replays all of the log after its newest snapshot, index builds included, and a snapshot follows a long
 * replay. An occasional start also verifies all files.
 *
 * @module
 */
import type { Term } from "../core/types.ts";
import { rulesOf } from "../legacy/versions.ts";
import { defineThresholds } from "../common/hooks/thresholds.ts";
import type { SnapshotFile } from "./snapshot_file.ts";

/** The settings of a node that takes its own snapshots, and keeps its state in memory. */
export interface QuickStart {
  /** Whether a small state resumes from its spare; see `server/start_shortcuts.ts`. */
  readonly resumesFromSpare: boolean;
  /** The highest cluster version that the node supports. */
  readonly version: number;
}

export const resumeThresholds = defineThresholds("spare", {
  /** A shorter log is simply replayed. It has about 3,000 entries, or 10,000 commands in batches. */
  replayBytes: { normal: 128 * 1024, tiny: 200 },
});

/** A state of this many bytes is saved in about 0.2 s. */
export const smallStateBytes = 16 * 1024 * 1024;

/**
 * A program that runs briefly never reaches a deferred check. But each start of a single node begins a new term, so all
 * files are verified first once in this many terms. It is prime, because several programs may take turns.
 */
const fullCheckTerms = 13;

type Saved = Pick<SnapshotFile, "bytes" | "snapshot">;

/** Whether a node with this regular snapshot has a use for a spare at its start. */
export function mayResume({ resumesFromSpare }: QuickStart, newest: Saved | null): boolean {
  if (!resumesFromSpare) return false;
  // A watch may need a replay from that snapshot, beside the live state.
  return newest === null || newest.bytes <= smallStateBytes;
}

/** Whether a node can resume from this spare. At early versions, a machine must know which commands it has run. */
export function isResumable({ version }: QuickStart, { bytes, snapshot: { configuration } }: Saved): boolean {
  return bytes <= smallStateBytes && rulesOf(configuration.version).logsChanges &&
    configuration.version <= version;
}

/** Whether the files before the newest snapshot are verified later. For a small state, the spare must stand in for them. */
export function defersOldFiles(newest: Saved | null, isResuming: boolean, term: Term): boolean {
  if (newest === null || term % fullCheckTerms === 0) return false;
  return isResuming || newest.bytes > smallStateBytes;
}

/** A larger state on disk would delay its start by minutes, and a supervisor might kill each attempt. */
const maxCheckedBytes = 1024 * 1024 * 1024;

/** Whether the start of a state on disk waits for its deferred check. Term 0 is that of a new directory. */
export function awaitsDeferredCheck(newest: Saved | undefined, term: Term): boolean {
  return term > 0 && term % fullCheckTerms === 0 && (newest?.bytes ?? 0) <= maxCheckedBytes;
}
