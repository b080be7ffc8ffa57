/**
 * Checks the groups that a change would give shards to. The change cannot be undone: a shard that was assigned to a
 * group must pass through that group, even if a later configuration assigns it elsewhere.
 *
 * @module
 */
import { type KvStatus, kvStatusOf } from "../../protocol.ts";
import { idempotencyKeysSince } from "../../version.ts";
import { clusterNameOf, copyAfter, type GroupId, type ShardConfiguration, type ShardRefusal } from "../config.ts";
import type { Connections } from "../connections.ts";
import { type GroupReport, reportOf, silenceOf } from "../machine/status.ts";
import { isDone } from "../protocol.ts";
import { arrayFrom } from "../../../raft/encoding/fields.ts";
import { MembersClient, type MembersClientOptions } from "../../../raft/members/client.ts";
import { statusFromCbor, statusRequest } from "../../../raft/embed/status.ts";

/** The highest cluster version that a group may need to read a shard; see `HostedShard.restoredSince`. */
const newestShardFormat = idempotencyKeysSince;

/** Returns why a group cannot take the shards that `next` gives it; null if all can. */
export async function receiverRefusal(
  before: ShardConfiguration,
  next: ShardConfiguration,
  connections: Connections,
  options: MembersClientOptions & { readonly timeoutMs: number },
): Promise<ShardRefusal | null> {
  const { timeoutMs } = options;
  const moves = next.shards.flatMap((to, shard) => {
    const from = copyAfter(before, shard)?.group ?? to;
    // A group that joined with `asksServers: false` has no cluster id, and need not be running.
    return from === to || !next.known[to]?.clusterId ? [] : [{ from, to }];
  });
  if (moves.length === 0) return null;
  const asked = [...new Set([...before.abandoned ?? before.shards, ...moves.map(({ to }) => to)])];
  const reports = await Promise.all(asked.map(async (group) => {
    const report = await reportOf(next, group, connections, timeoutMs);
    const address = next.known[group]?.servers[report.servers.indexOf(report.latest)] ?? "";
    return { ...report, address, status: report.latest && await statusAt(group, address, connections, timeoutMs) };
  }));
  const sizes = sizesOf(reports);
  for (const report of reports) {
    const { group, latest, address, status } = report;
    const formerOwners = new Set(moves.filter(({ to }) => to === group).map(({ from }) => from));
    const sources = reports.filter((other) => formerOwners.has(other.group));
    if (sources.length === 0) continue;
    // A joining group serves only when it has applied all earlier configurations, which may outlast any timeout.
    const isCatchingUp = !Object.hasOwn(before.groups, group) && latest?.role === "leader" && latest.problem === "" &&
      latest.store === before.store;
    if (status === null || !(latest?.isServing || isCatchingUp)) {
      const problem = silenceOf(report) || latest?.problem || "it has no leader that is serving requests";
      return { kind: "silentReceiver", group, problem };
    }
    const bytesIn = ({ shards }: ShardConfiguration): number =>
      shards.reduce((sum, owner, shard) => owner === group ? sum + (sizes.get(shard) ?? 0) : sum, 0);
    const [bytes, { quotaBytes }] = [bytesIn(next), status];
    if (quotaBytes > 0 && bytes > Math.max(quotaBytes, bytesIn(before))) {
      return { kind: "fullReceiver", group, bytes, quotaBytes };
    }
    const version = Math.min(newestShardFormat, Math.max(...sources.map((one) => one.status?.clusterVersion ?? 0)));
    if (status.clusterVersion >= version || status.version < version) continue;
    // Without an answer, the change proceeds: the group itself never switches against its setting.
    const upgrade = await new MembersClient([address], options).upgradeStatus().catch(() => null);
    if (upgrade?.isManual) return { kind: "outdatedReceiver", group, version };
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

/** Returns the status of a group's server, or null if it does not answer. */
async function statusAt(
  group: GroupId,
  address: string,
  connections: Connections,
  timeoutMs: number,
): Promise<KvStatus | null> {
  const reply = await connections.ask({ address, clusterName: clusterNameOf(group) }, statusRequest, timeoutMs);
  if (reply === null || !isDone(reply)) return null;
  return kvStatusOf(statusFromCbor(arrayFrom(reply, "a reply")[1] ?? null));
}
