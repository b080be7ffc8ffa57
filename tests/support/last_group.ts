/**
 * Lets the last group of a sharded store leave, which `ShardController.leave` refuses. Earlier releases allowed it, so
 * stores have such configurations, and the course's tests expect them.
 *
 * @module
 */
import { internalChanges, type ShardController } from "../../kv/shards/client/controller.ts";
import type { ReassignOptions } from "../../kv/shards/client/controller_options.ts";
import type { GroupId, ShardChange } from "../../kv/shards/config.ts";
import { leave } from "../../kv/shards/config_changes.ts";

/** Like `controller.leave`, even if no group remains. */
export function leaveEvenLast(
  controller: ShardController,
  groups: readonly GroupId[],
  options: ReassignOptions = {},
): Promise<ShardChange> {
  return internalChanges.of(controller).reassign((configuration) => leave(configuration, groups), options);
}
