/**
 * Serves groups that began with early release 0.1 (cluster version 3), and have yet to enable monotonic key versions.
 *
 * @module
 */
import { keepVersionsSince } from "../../version.ts";
import type { CopyChunk } from "../commands.ts";
import type { GainingShard } from "../machine/gaining_shard.ts";
import { HostedShard } from "../machine/hosted_shard.ts";
import type { ShardGroupMachine } from "../machine/machine.ts";
import { GroupLeader } from "./group_leader.ts";

/**
 * Enables monotonic key versions in this group if the arriving shard uses them. The group must enable them before it
 * installs the last chunk, or the shard loses that setting. If a member is down or runs an older release, the setting
 * cannot be enabled, and the move proceeds anyway. Returns false if the step should be retried later.
 */
export async function prepareKeyVersions(
  machine: ShardGroupMachine,
  leader: GroupLeader,
  incoming: GainingShard,
  last: CopyChunk,
): Promise<boolean> {
  if (machine.state.keepsVersions || !keepsVersionsIn([...incoming.chunks, last.bytes])) return true;
  const reason = await leader.raiseVersion(keepVersionsSince);
  if (reason !== null) return reason === "notUnderstood";
  return await leader.submit({ kind: "versions", above: machine.versionToKeep ?? 0 });
}

/**
 * Returns whether the copy that consists of these chunks uses monotonic key versions. Returns false if the copy is
 * damaged.
 */
function keepsVersionsIn(chunks: readonly Uint8Array[]): boolean {
  const hosted = new HostedShard({});
  const restoring = hosted.restoring();
  try {
    for (const bytes of chunks) restoring.push(bytes);
    restoring.end();
  } catch {
    return false;
  }
  return hosted.store.state.store.keepsVersions;
}
