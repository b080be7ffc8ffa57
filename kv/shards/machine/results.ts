/**
 * The results of a group's commands.
 *
 * @module
 */
import type { Outcome } from "../../state/store.ts";
import type { SessionResult } from "../../../raft/rsm/service/protocol.ts";
import type { Refusal } from "../../../raft/wire/reply.ts";

/** The result of a command that was not executed, because the group does not currently serve the command's shard. */
export type Elsewhere = Extract<Refusal, { readonly kind: "elsewhere" }>;

/** The result of a group's command. */
export type GroupResult =
  | SessionResult<Outcome>
  | Elsewhere
  /** The step has been done, by this command or an earlier one. */
  | { readonly kind: "accepted" }
  /** The step is not valid in the group's state, and has changed nothing. */
  | { readonly kind: "refused"; readonly reason: GroupRefusal };

/** The result of a step that has been done. */
export const accepted: GroupResult = { kind: "accepted" };

/** The reasons for refusing a step. Digests depend on each reason's position in this list, so only append to it. */
export const refusals = [
  /** The configuration is not the next one. */
  "notNext",
  /** The configuration belongs to another store. */
  "otherStore",
  /** The group is not fetching this shard, or expects a different copy or chunk. */
  "notExpected",
  /** The bytes are not a valid shard. */
  "damaged",
  /** The group has not yet applied the configuration that the step depends on. */
  "behind",
  /** The copy was meant for a group that was given up. */
  "givenUp",
  /** The "open" command was created in an earlier term. */
  "late",
] as const;

/** Why a step was refused. */
type GroupRefusal = typeof refusals[number];
