/**
 * Resets a state on disk that the node cannot resume, without destroying the only copy of its data.
 *
 * | the log | the position | `canRebuild` | saved first |
 * |---|---|---|---|
 * | empty | missing | no | no: most such states are empty, and only the program can tell |
 * | empty | of another cluster, or damaged | unless the node bootstraps | yes |
 * | any | of this cluster | yes | if the log of the only voter lacks it |
 * | has entries | of another cluster | yes | unless the log has inherited that entry |
 * | is only an import | missing | yes | if the state has changed since |
 * | has entries | missing or damaged | yes | no: a reset or a restore was interrupted |
 *
 * The node takes no part in its cluster before the reset. So if that fails, an empty log stays empty, and the next start
 * decides in the same way.
 *
 * @module
 */
import { messageOf } from "../../common/ports/file_system.ts";
import type { NodeContext } from "../contracts/context.ts";
import type { DurableState } from "../contracts/durable_state.ts";
import { decodePosition, type Position } from "./position.ts";

/** A state that cannot be resumed. */
export interface UnusableState {
  readonly state: DurableState;
  /** Its position. */
  readonly bytes: Uint8Array | null;
  /** Why it cannot be resumed. */
  readonly reason: string;
  /** Whether the node is one of its cluster's initial members. Matters only while the log is empty. */
  readonly isBootstrap: boolean;
}

const keepAdvice =
  "If the state has its data directory elsewhere, correct `dataDir`. To start a new cluster from its " +
  "data, call `importState`. To do without that data, move the state's files aside";

/** Resets the state, unless `stopped` is aborted first. */
export async function resetState(node: NodeContext, unusable: UnusableState, stopped: AbortSignal): Promise<void> {
  const { state, bytes, reason } = unusable;
  const position = bytes === null ? null : decodePosition(bytes);
  const canRebuild = isRebuildable(node, unusable, position);
  const sentences = [
    `Cannot resume the state on disk: ${reason}`,
    canRebuild ? "The node rebuilds it" : "This cluster is new and empty, so the node calls `reset`",
  ];
  if (bytes !== null && mayBeOnlyCopy(node, position)) {
    if (position !== null) await refuseUnsavedLoss(node, position);
    sentences.push("The state may be the only copy of some commands", await rescue(node, bytes, stopped));
  }
  if (bytes === null && await hasChangedSinceImport(node, stopped)) {
    sentences.push("Its snapshot differs from the imported one, which replaces it", await rescue(node, null, stopped));
  }
  if (stopped.aborted) return;
  if (bytes !== null || canRebuild) node.tell?.("stateRebuilt", sentences.join(". "));
  try {
    await state.reset({ canRebuild });
  } catch (cause) {
    throw stateError("reset", cause, canRebuild && bytes !== null ? rebuildAdvice(node) : keepAdvice);
  }
}

/** Returns the error for a method of the state that has failed. */
export function stateError(method: string, cause: unknown, advice: string): Error {
  const problem = `\`durable.${method}\` failed: ${messageOf(cause)}`;
  return new Error(`Cannot use the state on disk: ${problem}. ${advice}`, { cause });
}

/** Says what to do about a state that fails. */
export function rebuildAdvice({ raft }: NodeContext): string {
  if (raft.log.last.index === 0) return "Fix that and restart. Keep the state's files: the data directory is empty";
  return "The log is intact; fix that and restart. If the state is damaged, delete its files, and the node rebuilds it";
}

function isRebuildable(node: NodeContext, { bytes, isBootstrap }: UnusableState, position: Position | null): boolean {
  if (node.raft.log.last.index > 0) return true;
  if (bytes === null) return false;
  return !isBootstrap || position?.clusterId === node.members?.clusterId;
}

function mayBeOnlyCopy({ id, raft: { log }, members, resetGuard }: NodeContext, position: Position | null): boolean {
  if (position === null) return log.last.index === 0;
  const { clusterId, memberId, index, term } = position;
  const isInLog = log.termAt(index) === term;
  if (clusterId === (members?.clusterId ?? "")) {
    const isOnlyVoter = log.configuration.voters.join() === id;
    return isOnlyVoter && index >= log.snapshot.last.index && !isInLog;
  }
  const isInherited = memberId === id || resetGuard?.formerIds.includes(clusterId) === true;
  return !(isInherited && isInLog);
}

/** Throws if the state has commands that a salvage has cut from the log, and the node cannot save it. */
async function refuseUnsavedLoss({ id, members, resetGuard }: NodeContext, position: Position): Promise<void> {
  if (resetGuard === undefined || resetGuard.rescue !== undefined) return;
  const isFromFormerLog = position.memberId === id && position.clusterId !== members?.clusterId;
  if (!isFromFormerLog || !await resetGuard.isCutBefore(position.index)) return;
  throw new Error(
    `Cannot reset the state on disk: it ends at index ${position.index}, and may be the only copy of the commands ` +
      "that the damaged log has lost. Move its files aside, and the node rebuilds it without them. To keep them, " +
      "call `importState` with `replacesCluster` and a new `dataDir`",
  );
}

async function hasChangedSinceImport(
  { raft: { log }, resetGuard }: NodeContext,
  stopped: AbortSignal,
): Promise<boolean> {
  // A state without a position is imported at index 1. With a longer log, the node has run, and so has reset it.
  const isFirstStart = log.last.index === 1;
  return isFirstStart && await resetGuard?.differsFromImport(stopped) === true;
}

async function rescue({ resetGuard }: NodeContext, bytes: Uint8Array | null, stopped: AbortSignal): Promise<string> {
  if (resetGuard?.rescue === undefined) {
    return "The node cannot save it. To keep a state from an empty cluster, throw in `reset` unless `canRebuild` is set";
  }
  try {
    return await resetGuard.rescue(bytes, stopped);
  } catch (cause) {
    throw new Error(
      "Cannot reset the state on disk: it may be the only copy of some commands, and its backup failed " +
        `(${messageOf(cause)}). The state is unchanged; fix that and restart. ${keepAdvice}`,
      { cause },
    );
  }
}
