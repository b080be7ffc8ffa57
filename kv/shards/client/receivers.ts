/**
 * Checks the groups that a change would give shards to. The change cannot be undone: a shard that was assigned to a
 * group must pass through that group, even if a later configuration assigns it elsewhere.
 *
 * @module
 */
import { kvStatusOf } from "../../protocol.ts";
import { clusterNameOf, type GroupId, noGroup, type ShardConfiguration, type ShardRefusal } from "../config.ts";
import type { Connections } from "../connections.ts";
import { type GroupReport, reportOf, silenceOf } from "../machine/status.ts";
import { isDone } from "../protocol.ts";
import { arrayFrom } from "../../../raft/encoding/fields.ts";
import { statusRequest } from "../../../raft/service/protocol.ts";
import { statusFromCbor } from "../../../raft/service/status.ts";

/** Returns why a group cannot take the shards that `next` gives it; null if all can. */
export async function receiverRefusal(
  before: ShardConfiguration,
  next: ShardConfiguration,
  connections: Connections,
  timeoutMs: number,
): Promise<ShardRefusal | null> {
  // A group that joined with `asksServers: false` has no cluster id, and need not be running.
  const isChecked = (group: GroupId): boolean => (before.known[group]?.clusterId ?? "") !== "";
  const moving = [...next.shards.keys()].filter((shard) => next.shards[shard] !== before.shards[shard]);
  const receivers = new Set(moving.map((shard) => next.shards[shard] ?? noGroup).filter(isChecked));
  if (receivers.size === 0) return null;
  const asked = [...new Set([...before.shards, ...receivers])];
  const reports = await Promise.all(asked.map((group) => reportOf(before, group, connections, timeoutMs)));
  const sizes = sizesOf(reports);
  for (const report of reports.filter(({ group }) => receivers.has(group))) {
    const { group, latest, servers } = report;
    const address = before.known[group]?.servers[servers.indexOf(latest)] ?? "";
    const quotaBytes = latest?.isServing ? await quotaAt(group, address, connections, timeoutMs) : null;
    if (quotaBytes === null) {
      const problem = silenceOf(report) || latest?.problem || "it has no leader that is serving requests";
      return { kind: "silentReceiver", group, problem };
    }
    const bytesIn = ({ shards }: ShardConfiguration): number =>
      shards.reduce((sum, owner, shard) => owner === group ? sum + (sizes.get(shard) ?? 0) : sum, 0);
    const bytes = bytesIn(next);
    if (quotaBytes > 0 && bytes > Math.max(quotaBytes, bytesIn(before))) {
      return { kind: "fullReceiver", group, bytes, quotaBytes };
    }
  }
  return null;
}

/** Returns the size of each shard in bytes. Several groups may have a part or a copy of it, and the largest counts. */
function sizesOf(reports: readonly GroupReport[]): ReadonlyMap<number, number> {
  const sizes = new Map<number, number>();
  for (const { shard, bytes } of reports.flatMap(({ latest }) => latest?.shards ?? [])) {
    sizes.set(shard, Math.max(bytes, sizes.get(shard) ?? 0));
  }
  return sizes;
}

/** Returns a group's quota in bytes, which is 0 if it reports none. Returns null if the server does not answer. */
async function quotaAt(
  group: GroupId,
  address: string,
  connections: Connections,
  timeoutMs: number,
): Promise<number | null> {
  const reply = await connections.ask({ address, clusterName: clusterNameOf(group) }, statusRequest, timeoutMs);
  if (reply === null || !isDone(reply)) return null;
  return kvStatusOf(statusFromCbor(arrayFrom(reply, "a reply")[1] ?? null)).quotaBytes;
}
