/**
 * Shards whose time stands still.
 *
 * A shard's time never goes backwards, and moves with the shard. If it is ahead of its new group's cluster time, nothing
 * in the shard expires until the group's time has caught up. Such a shard is *stalled*. It cannot be corrected without
 * changing what log entries mean, so it is reported instead.
 *
 * @module
 */
import type { GroupId } from "./config.ts";
import type { ShardTime } from "./protocol.ts";

/**
 * A lead up to this is not reported, in milliseconds. Each group's time may be a second off its members' clocks, and
 * machines without a common time source differ by a little more.
 */
const toleranceMs = 5_000;

/** How many shards a message names. */
const maxNamedShards = 4;

/** The stalled shards of a group. */
export interface Stall {
  readonly group: GroupId;
  /** In ascending order. */
  readonly shards: readonly number[];
  /** How long it takes until all of them advance again, in milliseconds. */
  readonly remainingMs: number;
}

/** Returns which of `shards` stall in a group whose cluster time is `groupTimeMs`; null if none does. */
export function stallOf(group: GroupId, groupTimeMs: number, shards: readonly ShardTime[]): Stall | null {
  const ahead = shards.filter(({ timeMs }) => timeMs - groupTimeMs > toleranceMs);
  if (ahead.length === 0) return null;
  return {
    group,
    shards: ahead.map(({ shard }) => shard).sort((left, right) => left - right),
    remainingMs: Math.max(...ahead.map(({ timeMs }) => timeMs)) - groupTimeMs,
  };
}

/** Describes a stall, or one that a move is about to cause, and its remedies. */
export function stallText({ group, shards, remainingMs }: Stall): string {
  const isOne = shards.length === 1;
  const named = shards.slice(0, maxNamedShards).join(", ") + (shards.length > maxNamedShards ? ", …" : "");
  const which = isOne ? `shard ${named}` : `${shards.length} shards (${named})`;
  return `In group ${group}, the locks, leases and TTLs of ${which} will stand still for ${isOne ? "" : "up to "}` +
    `${durationText(remainingMs)}, because ${isOne ? "its" : "their"} time is ahead of the group's. ` +
    `If group ${group}'s clocks are behind, correct them. Otherwise a former owner's clocks were ahead: ` +
    `wait, or move ${isOne ? "the shard" : "the shards"} back there`;
}

function durationText(durationMs: number): string {
  const seconds = durationMs / 1000;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  const minutes = seconds / 60;
  if (minutes < 120) return `${Math.round(minutes)} minutes`;
  const hours = minutes / 60;
  return hours < 48 ? `${hours.toFixed(1)} hours` : `${(hours / 24).toFixed(1)} days`;
}
