/**
 * Serves groups that still use the cluster version of release 0.1 or 0.2, and so cannot read every shard.
 *
 * @module
 */
import type { KvStatus } from "../../protocol.ts";
import { idempotencyKeysSince } from "../../version.ts";
import { MembersClient, type MembersClientOptions } from "../../../raft/members/client.ts";

/** The highest cluster version that a group may need to read a shard; see `HostedShard.restoredSince`. */
const newestShardFormat = idempotencyKeysSince;

/**
 * Returns the cluster version to which a receiver may have to switch to read the shards of `sources`. Returns null if
 * it uses that version already, or if its server does not support it.
 */
export function missingVersion(receiver: KvStatus, sources: readonly (KvStatus | null)[]): number | null {
  const newestSource = Math.max(...sources.map((source) => source?.clusterVersion ?? 0));
  const needed = Math.min(newestShardFormat, newestSource);
  if (receiver.clusterVersion >= needed) return null;
  return receiver.version >= needed ? needed : null;
}

/** Returns whether only the operator may switch the cluster version of the group at `address`; null if it is silent. */
export async function isUpgradeManual(address: string, options: MembersClientOptions): Promise<boolean | null> {
  const upgrade = await new MembersClient([address], options).upgradeStatus().catch(() => null);
  return upgrade?.isManual ?? null;
}
