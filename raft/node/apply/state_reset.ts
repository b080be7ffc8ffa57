/**
 * Resets a state on disk that the node cannot resume.
 *
 * **Invariant: when `reset` is called, the state's data exists elsewhere, or an event reports that it may not.** A
 * position says where the data came from. A missing or damaged one proves nothing: the state may be empty, half restored,
 * or a database that somebody has put there. So its content decides, whatever the log holds.
 *
 * | the position | the state is saved first |
 * |---|---|
 * | of this cluster | if the log of the only voter lacks that entry |
 * | of another cluster | unless the log has inherited that entry |
 * | missing or damaged | unless its snapshot equals the node's. The copy goes if `reset` changes nothing |
 *
 * If `reset` throws, a new copy goes only if the state still has its size, and an earlier copy has that size too.
 *
 * If the copy cannot be written, the state is not reset. Two states have no copy, and only their program can keep them:
 *
 * - One without a position whose `snapshot()` fails, as it may after a crash in `reset`. It gets `canRebuild: false`.
 * - That of a `RaftServer`, which takes no snapshots itself. The node warns, unless its log and the position are empty.
 *
 * The node takes no part in its cluster before the reset. So if that fails, an empty log stays empty, and the next start
 * decides in the same way.
 *
 * @module
 */
import { messageOf } from "../../common/errors/errors.ts";
import type { NodeContext } from "../contracts/context.ts";
import type { DurableState, Fingerprint, StateRescue } from "../contracts/durable_state.ts";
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

const onlyCopy = "The state may be the only copy of its data";
const keepAdvice =
  "If the state has its data directory elsewhere, correct `dataDir`. To start a new cluster from its " +
  "data, call `importState`. To do without that data, move the state's files aside";

/** Resets the state, unless `stopped` is aborted first. */
export async function resetState(node: NodeContext, unusable: UnusableState, stopped: AbortSignal): Promise<void> {
  const position = unusable.bytes === null ? null : decodePosition(unusable.bytes);
  const canRebuild = isRebuildable(node, unusable, position);
  const rescue = node.resetGuard?.rescue;
  if (position !== null && !mayBeOnlyCopy(node, position)) return await reset(node, unusable, { canRebuild }, stopped);
  if (rescue === undefined) {
    if (position !== null) await refuseUnsavedLoss(node, position);
    const advice = position === null ? "" : ". To keep such a state, throw in `reset` unless `canRebuild` is set";
    const note = `${onlyCopy}, and the node cannot save it${advice}`;
    return await reset(node, unusable, { canRebuild, note }, stopped);
  }
  if (position === null) return await resetByContent(node, unusable, { canRebuild, rescue }, stopped);
  const label = `${position.clusterId}-${position.index}`;
  const whereSaved = await rescue.save(label, unusable.bytes, stopped).catch(refuseReset);
  const note = `${onlyCopy}. ${whereSaved}`;
  await reset(node, unusable, { canRebuild, note }, stopped);
}

/** Resets a state whose position is missing or damaged. */
async function resetByContent(
  node: NodeContext,
  unusable: UnusableState,
  { canRebuild, rescue }: { readonly canRebuild: boolean; readonly rescue: StateRescue },
  stopped: AbortSignal,
): Promise<void> {
  let content: Fingerprint;
  try {
    content = await rescue.fingerprint(stopped);
  } catch (error) {
    const note = `${onlyCopy}, and the node cannot save it (${messageOf(error)})`;
    return await reset(node, unusable, { canRebuild: false, note }, stopped);
  }
  if (await rescue.isStored(content)) return await reset(node, unusable, { canRebuild }, stopped);
  const prefix = `unknown-${content.bytes}-`;
  const label = `${prefix}${content.checksum}`;
  const earlier = await rescue.labels().catch(refuseReset);
  const whereSaved = await rescue.save(label, null, stopped).catch(refuseReset);
  const contentNow = (): Promise<Fingerprint | null> => rescue.fingerprint(stopped).catch(() => null);
  let isNeeded = true;
  try {
    await reset(node, unusable, { canRebuild }, stopped);
    if (stopped.aborted) return;
    // Only `reset` can show what an empty state looks like.
    const initial = await contentNow();
    isNeeded = initial?.bytes !== content.bytes || initial.checksum !== content.checksum;
  } catch (error) {
    // A supervisor repeats a refused start. If snapshots contain a time, each start would add a copy of the same state.
    const isRepeated = !earlier.includes(label) && earlier.some((other) => other.startsWith(prefix));
    if (isRepeated) isNeeded = (await contentNow())?.bytes !== content.bytes;
    throw error;
  } finally {
    const finding = "The state on disk had no valid position, and may have had data: from outside this cluster, or " +
      "the remains of an interrupted reset or restore";
    if (isNeeded) node.emit?.("stateRebuilt", `${finding}. ${whereSaved}`);
    else await rescue.discard(label);
  }
}

/** Warns, with `note` as the last sentences, and calls `reset`. The first start of a new node is no cause for a warning. */
async function reset(
  node: NodeContext,
  { state, bytes, reason }: UnusableState,
  { canRebuild, note }: { readonly canRebuild: boolean; readonly note?: string },
  stopped: AbortSignal,
): Promise<void> {
  if (stopped.aborted) return;
  const hasLog = node.raft.log.last.index > 0;
  const plan = canRebuild || hasLog
    ? "The node rebuilds it"
    : "This cluster is new and empty, so the node calls `reset`";
  const sentences = [`Cannot resume the state on disk: ${reason}`, plan];
  if (note !== undefined) sentences.push(note);
  if (bytes !== null || hasLog) node.emit?.("stateRebuilt", sentences.join(". "));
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

function mayBeOnlyCopy({ id, raft: { log }, members, resetGuard }: NodeContext, position: Position): boolean {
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

function refuseReset(cause: unknown): never {
  throw new Error(
    "Cannot reset the state on disk: it may be the only copy of its data, and its backup failed " +
      `(${messageOf(cause)}). The state is unchanged; fix that and restart. ${keepAdvice}`,
    { cause },
  );
}
