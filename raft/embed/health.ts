/**
 * The health rules of a node: liveness, readiness, and warnings about conditions that may lead to an outage.
 *
 * @module
 */
import type { EventName } from "../monitoring/events.ts";
import type { ManagedNode } from "../node/members_port.ts";
import type { CertificateEnd } from "../ports/tls_files.ts";

/** Returns why the process should be restarted; null if its node runs or is about to. */
export function whyNotAlive(node: ManagedNode | null): string | null {
  const state = node?.status().state ?? "running";
  return state === "running" ? null : `the node has ${state}; its log says why`;
}

/** Returns why a node is not ready to serve clients; null if it is a member with room on its disk, knows a leader and has caught up. */
export function whyNotReady(node: ManagedNode | null): string | null {
  if (node === null) return "the node is opening its data directory";
  const { leader, waiting, commitIndex, lastApplied, isDiskFull } = node.status();
  const problem = whyNotAlive(node) ?? (waiting === "" ? null : waiting);
  if (problem !== null) return problem;
  if (leader === null) return "the node knows no leader: a majority of the members must run and reach each other";
  if (isDiskFull) return "the disk is full: the node takes no writes until there is room";
  return node.hasCaughtUp ? null : `the node is catching up: it has applied ${lastApplied} of ${commitIndex} entries`;
}

/** Measurements that are checked once a minute. */
export interface HealthSample {
  /** The longest durable write of the last minute, in milliseconds, including one in flight. */
  readonly slowestWriteMs: number;
  /** Whether the data directory was deleted. */
  readonly isDirectoryDeleted: boolean;
  /** Size and free space of the disk; null if they are unknown. */
  readonly room: { readonly freeBytes: number; readonly totalBytes: number } | null;
  /** How far the node's clock is ahead of a majority's, in milliseconds; null if unknown. */
  readonly clockOffsetMs: number | null;
  /** How far cluster time is ahead of the clocks, in milliseconds. */
  readonly clusterTimeAheadMs: number;
  /** When the node's certificate expires; null without one. */
  readonly certificate: CertificateEnd | null;
  /** The time of the node's clock, in milliseconds since the Unix epoch. */
  readonly wallMs: number;
  /** How large the store may become, and what fits into this node's memory, in bytes; null without a store. */
  readonly store: { readonly quotaBytes: number; readonly fitBytes: number } | null;
  /** When the newest scheduled backup was made, 0 for none, and the time between two, in milliseconds; null if none are scheduled. */
  readonly backup: { readonly newestMs: number; readonly everyMs: number } | null;
}

/** Duration of a slow write, in milliseconds. Heartbeats do not wait for the disk, but all callers do. */
const slowWriteMs = 500;
/** Share of the disk that should be free: a snapshot takes as much as the state, before the old one is deleted. */
const freeShare = 0.1;
/** Largest normal difference in milliseconds; synchronized clocks differ by a few. */
const tolerableOffsetMs = 1_000;
/** Machines of one kind report heaps that differ by little. */
const memoryTolerance = 1.05;

/** Returns warnings about problems that may become an outage, each as an event with its message. */
export function warningsOf(vitals: HealthSample): readonly (readonly [EventName, string])[] {
  const { slowestWriteMs, isDirectoryDeleted, room, clockOffsetMs: offsetMs, clusterTimeAheadMs } = vitals;
  const { certificate, wallMs, store, backup } = vitals;
  const concerns: [EventName, string][] = [];
  if (isDirectoryDeleted) {
    concerns.push([
      "directoryDeleted",
      "The data directory was deleted. What this node writes is lost when it stops. If the other members still have their " +
      "directories, restart it: it gets the state from them. If not, save the state first, with balsa snapshot save",
    ]);
  }
  if (slowestWriteMs >= slowWriteMs) {
    concerns.push([
      "diskSlow",
      `A write to the log took ${seconds(slowestWriteMs)}, and callers waited for it; ` +
      "give the data directory a faster disk, or one that others use less",
    ]);
  }
  if (room !== null && room.freeBytes < freeShare * room.totalBytes) {
    const share = (100 * room.freeBytes / room.totalBytes).toFixed(1);
    concerns.push([
      "diskNearlyFull",
      `${Math.floor(room.freeBytes / 2 ** 20)} MiB are left on the disk of the data directory, ${share} %; free some`,
    ]);
  }
  if (offsetMs !== null && Math.abs(offsetMs) > tolerableOffsetMs) {
    concerns.push([
      "clockWrong",
      `This machine's clock is ${seconds(Math.abs(offsetMs))} ${
        offsetMs > 0 ? "ahead of" : "behind"
      } those of a majority ` +
      "of the members; synchronize it, for instance with chrony. Until then the time of the others counts",
    ]);
  }
  if (clusterTimeAheadMs > tolerableOffsetMs) {
    concerns.push([
      "clusterTimeAhead",
      `Cluster time is ${seconds(clusterTimeAheadMs)} ahead of the clocks, because of a wrong clock. ` +
      "Leases and locks last a tenth longer until the clocks have caught up",
    ]);
  }
  if (certificate !== null && wallMs >= certificate.warnMs) {
    const end = minuteOf(certificate.endMs);
    const has = wallMs >= certificate.endMs;
    concerns.push([
      "certificateExpires",
      `The certificate ${has ? "expired" : "expires"} on ${end}: ${
        has ? "no" : "after that no"
      } node and no client can ` +
      "connect to this node. Replace its files, or those of its authority; the node reads them without a restart",
    ]);
  }
  if (store !== null && store.quotaBytes > memoryTolerance * store.fitBytes) {
    const [quota, fit] = [store.quotaBytes, store.fitBytes].map((bytes) => `${Math.floor(bytes / 2 ** 20)} MiB`);
    concerns.push([
      "memorySmall",
      `The store may grow to ${quota}, which fits into the leader's memory, and ${fit} fit into this node's: it would end before ` +
      "the store is full. Give all members the same heap, --v8-flags=--max-old-space-size=MEBIBYTES",
    ]);
  }
  if (backup !== null && wallMs - backup.newestMs > 2 * backup.everyMs) {
    const age = backup.newestMs === 0 ? "There is no backup" : `The newest backup is from ${minuteOf(backup.newestMs)}`;
    concerns.push([
      "backupOld",
      `${age}, though this node should save one every ${hours(backup.everyMs)}; its log says why it cannot`,
    ]);
  }
  return concerns;
}

function minuteOf(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/:\d\d\.\d+Z$/, " UTC").replace("T", " ");
}

function hours(ms: number): string {
  return ms < 3_600_000 ? seconds(ms) : `${Number((ms / 3_600_000).toFixed(1))} hours`;
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}
