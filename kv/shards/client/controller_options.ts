/**
 * The options of a `ShardController` and its calls, and their run-time checks.
 *
 * @module
 */
import type { CallOptions, ClerkOptions } from "../../client/options.ts";
import type { GroupWait } from "../reports.ts";
import { callKinds, checkOf, clerkKinds } from "../../client/checks.ts";
import { platformNames } from "../../../raft/common/arguments.ts";

/** Settings of a `ShardController`. */
export interface ShardControllerOptions extends ClerkOptions {
  /**
   * Number of shards, from 1 to 4096. The number is fixed when the first group joins; after that, this option is
   * ignored. The default is 256.
   */
  readonly shardCount?: number;
  /**
   * Whether keys with the same `{tag}` share a shard, so that a transaction can use them together; false by default.
   * The setting is fixed when the first group joins.
   */
  readonly hashTags?: boolean;
}

/** Settings of a join. */
export interface JoinOptions extends ReassignOptions {
  /**
   * Whether to check each group's servers before the group joins. A majority of them must respond, and must belong to
   * that group and to this sharded store. The default is true. Without the check, a group with wrong addresses can
   * join, and the shards assigned to it become unavailable.
   */
  readonly asksServers?: boolean;
  /** Called about once a second with the reasons why a group cannot join yet. */
  readonly onWaiting?: (waits: readonly GroupWait[]) => void;
}

/** Settings of a change that gives shards to groups. */
export interface ReassignOptions extends CallOptions {
  /**
   * Whether to skip the check of the receiving groups; false by default. Without `force`, the change is refused with
   * "silentReceiver" if one of them does not answer or uses a lower cluster version than the shards' owners, and with
   * "fullReceiver" if the shards exceed its quota. Groups that join with `asksServers: false` are not checked. If a
   * group that has the shards does not answer, it is asked again for up to 3 s; then the change is made with a warning.
   */
  readonly force?: boolean;
}

/** Settings of calls that wait for the groups. */
export interface SettleOptions extends CallOptions {
  /** The shards to wait for; all by default. */
  readonly shards?: readonly number[];
  /** Called about once a second with the groups that are waiting, and what they are waiting for. */
  readonly onWaiting?: (waits: readonly GroupWait[]) => void;
}

export const controllerCheck = checkOf<ShardControllerOptions>({
  shardCount: "number",
  hashTags: "boolean",
  ...clerkKinds,
}, {
  ignored: platformNames,
});
/** Callers often pass the same options to a change and then to `settled`, so `onWaiting` is accepted and ignored. */
const shared = { ignored: ["onWaiting"] };
export const callCheck = checkOf<CallOptions>(callKinds, shared);
export const joinCheck = checkOf<JoinOptions>({
  ...callKinds,
  force: "boolean",
  asksServers: "boolean",
  onWaiting: "function",
});
export const reassignCheck = checkOf<ReassignOptions>({ ...callKinds, force: "boolean" }, shared);
export const settleCheck = checkOf<SettleOptions>({ ...callKinds, shards: "array", onWaiting: "function" });
