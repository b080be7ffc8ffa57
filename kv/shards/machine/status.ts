/**
 * The status of a shard group, as seen by one of its servers.
 *
 * @module
 */
import { noGroup } from "../config.ts";
import type { ShardGroupMachine } from "./machine.ts";
import type { GroupStatus, ShardStatus } from "../protocol.ts";
import type { ReplicatedStatus } from "../../../raft/rsm/machine/replicated_state_machine.ts";

/** Returns the group's status. `server` holds the fields that are not part of the replicated state. */
export function groupStatusOf(
  server: Pick<GroupStatus, "id" | "clusterId" | "problem">,
  machine: ShardGroupMachine,
  node: ReplicatedStatus,
): GroupStatus {
  const { group, number, state } = machine;
  const shards: ShardStatus[] = [
    ...[...state.serving].map(([shard, hosted]): ShardStatus => {
      const { keys } = hosted.store.statistics();
      const { to: peer = noGroup, frozenAt = 0 } = state.leaving.get(shard) ?? {};
      return { shard, state: frozenAt === 0 ? "serving" : "lost", keys, bytes: hosted.bytes, peer, frozenAt };
    }),
    ...[...state.gaining].map(([shard, copy]): ShardStatus => (
      { shard, state: "gaining", keys: 0, bytes: copy.bytes, peer: copy.source.group, frozenAt: copy.source.frozenAt }
    )),
    ...[...state.frozen.values()].map(({ shard, hosted, to, frozenAt }): ShardStatus => {
      const { keys } = hosted.store.statistics();
      return { shard, state: "lost", keys, bytes: hosted.bytes, peer: to, frozenAt };
    }),
  ];
  return {
    ...server,
    group,
    store: state.configuration?.store ?? "",
    role: node.role,
    number,
    isServing: node.role === "leader" && machine.isOpenIn(node.currentTerm),
    obligations: state.obligations.size,
    logBytes: node.storage.logBytes,
    snapshotBytes: node.storage.snapshotBytes,
    shards: shards.sort((left, right) => left.shard - right.shard),
  };
}
