/**
 * Divides a group's limits for sessions, locks and leases among its shards.
 *
 * @module
 */
import { type Allowance, leaseMemory } from "../../state/memory.ts";
import type { GroupState } from "./state.ts";
import { HostedShard } from "./hosted_shard.ts";
import { sessionLimitsUnder } from "../../../raft/legacy/sessions.ts";
import { rulesOf } from "../../../raft/legacy/versions.ts";
import type { SessionLimits } from "../../../raft/rsm/service/session_table.ts";

/**
 * Returns how much memory the sessions of a served shard may use, in bytes: what the other shards leave of the group's
 * limit, and at least an equal share.
 */
export function sessionAllowanceOf(
  hosted: HostedShard,
  state: GroupState,
  clusterVersion: number,
): SessionLimits | null {
  const limits = sessionLimitsUnder(rulesOf(clusterVersion), state.quotaBytes);
  return limits &&
    { softBytes: shareOf(limits.softBytes, hosted, state), hardBytes: shareOf(limits.hardBytes, hosted, state) };
}

function shareOf(limit: number, { sessionBytes }: HostedShard, { serving }: GroupState): number {
  const share = limit / serving.size;
  if (sessionBytes <= share) return share;
  let othersBytes = -sessionBytes;
  for (const hosted of serving.values()) othersBytes += hosted.sessionBytes;
  return Math.max(share, limit - othersBytes);
}

/** Returns whether the served shards' leases, or their live locks and waiters, are charged at most `maxBytes`. */
export function coordinationFits({ serving }: GroupState, kind: Allowance, maxBytes: number): boolean {
  let bytes = 0;
  for (const { store: { state: { locks, leases } } } of serving.values()) {
    bytes += kind === "locks" ? locks.memoryBytes : leases.size * leaseMemory;
  }
  if (bytes <= maxBytes) return true;
  if (kind !== "locks") return false;
  // Replicas differ in the expired locks that they still have, so remove those, but only until the answer is certain.
  for (const { store: { state: { locks, clusterTimeMs } } } of serving.values()) {
    const othersBytes = bytes - locks.memoryBytes;
    while (bytes > maxBytes && locks.sweep(clusterTimeMs, 2) > 0) bytes = othersBytes + locks.memoryBytes;
  }
  return bytes <= maxBytes;
}
