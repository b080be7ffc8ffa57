/**
 * The replicated state of a group: the shards that it serves, the shards that it is *gaining* (fetching from their
 * former owners), and the shards that were reassigned to other groups. This group keeps the frozen data of a
 * reassigned shard, called a *copy*, until the new owner has fetched it.
 *
 * Each shard is a complete key/value store, with keys, versions, locks and client sessions. It has its own command
 * sequence numbers, which move with it. So the shard's fencing tokens keep increasing after a move. If a client retries
 * a call after a move, the new owner has the client's session and the result of the call.
 *
 * @module
 */
import type { CopyName, CopySource } from "../commands.ts";
import type { GroupId, ShardConfiguration } from "../config.ts";
import { HostedShard } from "./hosted_shard.ts";
import { GainingShard } from "./gaining_shard.ts";

/** A shard that was reassigned from this group, which still serves it. It becomes a {@link FrozenCopy} on demand. */
export type LeavingShard = Omit<FrozenCopy, "hosted">;

/** The copy of a shard that was reassigned from this group to another. */
export interface FrozenCopy {
  /** The shard. */
  readonly shard: number;
  /** The number of the configuration that took the shard away. */
  readonly frozenAt: number;
  /** The next owner, or 0 if the shard has no next owner yet. */
  readonly to: GroupId;
  /** The data. */
  readonly hosted: HostedShard;
}

/** A copy that this group has fetched. The group must keep asking the former owner to drop the copy. */
export interface Obligation extends CopySource {
  /** The shard. */
  readonly shard: number;
}

/** The replicated state of a group. */
export interface GroupState {
  /** The group's configuration, or null if the group has not applied any yet. */
  configuration: ShardConfiguration | null;
  /**
   * The last term whose leader has checked that this configuration is the newest, or 0 if there is no such term.
   * Commands and reads in other terms are refused.
   */
  openTerm: number;
  /**
   * The group's quota: how many bytes of keys and values fit into the memory of the server that was leader in
   * `openTerm`. A write fails if it would raise the total size of the group's shards above the quota.
   */
  quotaBytes: number;
  /** False only in an old group; see `kv/legacy/accounting.ts`. */
  countsMemory: boolean;
  /** False only in an old group; see `kv/legacy/key_versions.ts`. */
  keepsVersions: boolean;
  /** Shards that the group serves. */
  readonly serving: Map<number, HostedShard>;
  /**
   * The shards in `serving` that were reassigned. If a later configuration has returned such a shard to this group, it
   * is in `gaining` too.
   */
  readonly leaving: Map<number, LeavingShard>;
  /** Shards that the group owns and is still fetching. */
  readonly gaining: Map<number, GainingShard>;
  /** Copies of the shards that were reassigned from this group, by {@link copyKey}. */
  readonly frozen: Map<string, FrozenCopy>;
  /** Copies that this group has fetched and that their former owners have yet to drop, by {@link copyKey}. */
  readonly obligations: Map<string, Obligation>;
}

/** Returns the state before the first configuration. */
export function emptyGroupState(): GroupState {
  const maps = {
    serving: new Map(),
    leaving: new Map(),
    gaining: new Map(),
    frozen: new Map(),
    obligations: new Map(),
  };
  return { configuration: null, openTerm: 0, quotaBytes: 0, countsMemory: true, keepsVersions: true, ...maps };
}

/** Returns the map key that identifies a copy. */
export function copyKey({ shard, frozenAt }: CopyName): string {
  return `${shard}/${frozenAt}`;
}
