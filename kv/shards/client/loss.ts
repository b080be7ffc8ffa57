/**
 * Determines which data is lost when an operator gives up a group, that is, declares it permanently dead. Some shards
 * lose all their data, and others only the writes made since the dead group became their owner.
 *
 * The configurations list the successive owners of a shard, and each owner may still be waiting to fetch the shard from
 * its predecessor. So the owners are queried from the newest to the oldest, until one of them has the data. If that
 * group became the owner later than the dead group, the shard loses nothing.
 *
 * @module
 */
import { copyAfter, type GroupId, isGivenUp, type ShardConfiguration, type ShardCopy } from "../config.ts";
import { type ConfigurationAt, type Gain, gainOf } from "../former_owners.ts";
import type { GroupStatus } from "../protocol.ts";

/** A shard that loses its newest data if a group is given up. */
export interface ShardLoss {
  /** The shard. */
  readonly shard: number;
  /**
   * The earlier owner that still has an old copy of the shard. The shard continues from that copy, and all later writes
   * are lost. If no group has a copy, this is null and the shard starts empty.
   */
  readonly from: GroupId | null;
  /** Whether the group `from` is unreachable too, so that it is unknown whether it has the data. */
  readonly isUncertain: boolean;
}

/** The input of {@link lossOf}. */
interface LossContext {
  /** The newest configuration. */
  readonly newest: ShardConfiguration;
  /** All configurations. */
  readonly at: ConfigurationAt;
  /** Returns a group's status as reported by its serving leader, or null if the group has no serving leader. */
  readonly statusOf: (group: GroupId) => Promise<GroupStatus | null>;
}

/**
 * Whether a current or former owner of a shard has the shard's data. A former owner keeps the data as a frozen *copy*
 * until the next owner has fetched it.
 */
type CopyState =
  /** The group has the shard, or the copy. */
  | "here"
  /** The group has not yet received the shard from the previous owner. */
  | "coming"
  /** The next owner has fetched the copy. */
  | "gone"
  /** The group does not answer. */
  | "silent"
  /** The group was given up, or is the group whose loss is being assessed. */
  | "lost";

/** Returns what a shard would lose if the group `dead` were given up; null if it would lose nothing. */
export async function lossOf(
  shard: number,
  dead: GroupId,
  { newest, at, statusOf }: LossContext,
): Promise<ShardLoss | null> {
  const owners: { readonly group: GroupId; readonly state: CopyState }[] = [];
  for (let copy = copyAfter(newest, shard); copy !== null;) {
    const { group } = copy;
    const isDead = group === dead || isGivenUp(newest, group);
    const status = isDead ? null : await statusOf(group);
    // The usual case: the owner serves the shard.
    if (owners.length === 0 && status !== null && isServed(status, shard, newest)) return null;
    const gain = await gainOf(shard, copy, at);
    const state = isDead ? "lost" : stateOf(status, shard, copy, gain);
    owners.push({ group, state });
    if (state === "here" || state === "gone") break;
    copy = gain.source;
  }
  if (!owners.some(({ group }) => group === dead)) return null;
  const holder = owners.find(({ state }) => state === "here" || state === "silent");
  return { shard, from: holder?.group ?? null, isUncertain: holder?.state === "silent" };
}

function isServed({ number, shards }: GroupStatus, shard: number, newest: ShardConfiguration): boolean {
  return number >= newest.number && shards.some((row) => row.shard === shard && row.state === "serving");
}

function stateOf(
  status: GroupStatus | null,
  shard: number,
  { frozenAt }: ShardCopy,
  { gainedAt, source }: Gain,
): CopyState {
  if (status === null) return "silent";
  const { number, shards } = status;
  const rows = shards.filter((row) => row.shard === shard);
  if (rows.some((row) => row.state === "lost" && row.frozenAt === frozenAt)) return "here";
  if (number < gainedAt) return "coming";
  const [current] = rows.filter(({ state }) => state !== "lost");
  if (current?.state === "serving" && number < frozenAt) return "here";
  // The group may have owned the shard more than once. It may still be fetching the shard for an earlier period of
  // ownership, and will fetch `source` only afterwards. That case also counts as "coming".
  return current?.state === "gaining" && source !== null && current.frozenAt <= source.frozenAt ? "coming" : "gone";
}
