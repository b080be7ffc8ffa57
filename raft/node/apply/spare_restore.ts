/**
 * Handles a spare snapshot that has the right checksums, but that the machine cannot restore.
 *
 * @module
 */
import { messageOf } from "../../common/errors/errors.ts";
import type { NodeContext } from "../contracts/context.ts";

/** A start has failed on its spare, and may have changed the machine. The next start does not use that spare. */
export class SpareRestoreError extends Error {}

/** Keeps the next start from the spare, and throws. */
export async function rejectSpare({ storage, emit }: NodeContext, cause: unknown): Promise<never> {
  await storage.spareStarts?.distrust();
  const problem = `Cannot restore the spare snapshot: ${messageOf(cause)}`;
  emit?.("damageFound", `${problem}. The log has the same writes, so the node replays it instead`);
  throw new SpareRestoreError(`${problem}. Start the node again, and it replays the log instead`, { cause });
}
