/**
 * The health rules of a node: liveness, readiness, and warnings about conditions that may lead to an outage.
 *
 * A node is not ready while:
 *
 * - it is not a member, knows no leader, or has not caught up since its start;
 * - it has no vote: a new or replaced member is a learner until its promotion is committed (a non-voter needs no vote);
 * - its data directory is gone, its disk is full, or a write has been in flight for 5 s;
 * - its state lags 5 s behind the leader's log, or as the leader, it needs 5 s to commit a write;
 * - it cannot run its `replicate()` program;
 * - a graceful close has begun, so that an operator does not stop the next node;
 * - its shard group serves no keys, because the controller contradicts it or has not answered since the group's last
 *   election. A new group is ready before it joins, even if there is no controller yet.
 *
 * @module
 */
import { joinAdvice } from "../common/errors/advice.ts";
import { isNonVoter } from "../core/configuration.ts";
import type { EventName } from "../common/monitoring/events.ts";
import type { ManagedNode } from "../node/contracts/members_port.ts";
import type { CertificateExpiry } from "../common/platform/tls_files.ts";

/** Returns the reason to restart the process, or null if the node is running or starting. */
export function whyNotAlive(node: ManagedNode | null): string | null {
  const state = node?.status().state ?? "running";
  return state === "running" ? null : `the node has ${state}; see its log for the reason`;
}

/** Why a node without its data directory is not ready. It takes precedence, because the node reports a full disk. */
export const directoryLost = "the data directory was deleted, moved or replaced: the node accepts no writes";

/** A node is not ready if a write takes this long, or if its state lags by this much, in milliseconds. */
export const stalledMs = 5_000;

/**
 * Returns why the node does not serve, or does not count towards its majority although it should; otherwise null.
 * Nothing else belongs here: a rule about the replicated state fails all nodes at once, so load balancers drop them all and rollouts stop.
 */
export function whyNotReady(node: ManagedNode | null, serviceProblem: string | null = null): string | null {
  if (node === null) return "the node is opening its data directory";
  const status = node.status();
  const { leader, role, waiting, commitIndex, lastApplied, isDiskFull, lagMs = 0, applyingMs = 0, storage } = status;
  const problem = whyNotAlive(node) ?? (waiting === "" ? null : waiting);
  if (problem !== null) return problem;
  const { inFlightMs = 0 } = storage;
  if (inFlightMs >= stalledMs) {
    return `the disk hangs: a write to the log has not finished after ${seconds(inFlightMs)}`;
  }
  if (applyingMs >= stalledMs) return `the state machine hangs: a call has not settled after ${seconds(applyingMs)}`;
  if (leader === null) return "the node knows no leader: a majority of the members must run and reach each other";
  if (isDiskFull) return "the disk is full: the node accepts no writes until space is freed";
  if (!node.hasCaughtUp) {
    // The commit index lags too, until the node has the leader's entries and one of the leader's term is committed.
    const rest = lastApplied < commitIndex ? `of ${commitIndex} entries` : "entries, and waits for newer commits";
    return `the node is catching up: it has applied ${lastApplied} ${rest}`;
  }
  const lacksVote = status.hasVote === false && !isNonVoter(status.configuration, status.id);
  if (lacksVote) return "the node has no vote: it is being added or removed; see: balsa member list";
  if (lagMs < stalledMs) return serviceProblem;
  return role === "leader"
    ? `writes take at least ${seconds(lagMs)}: check the disks and links of the other members`
    : `the node is at least ${seconds(lagMs)} behind the leader: check its disk, its link and its CPU`;
}

/** Measurements that are checked periodically. */
export interface HealthSample {
  /**
   * Duration of the slowest durable write in the last minute, in milliseconds. A write that is still in flight counts
   * too.
   */
  readonly slowestWriteMs: number;
  /** Time since the event loop was last starved, in milliseconds; Infinity if it never was. */
  readonly sinceStarvedMs: number;
  /** Whether the data directory was deleted, moved or replaced. */
  readonly isDirectoryDeleted: boolean;
  /** Size and free space of the disk; null if unknown. */
  readonly diskSpace: { readonly freeBytes: number; readonly totalBytes: number } | null;
  /** How far the node's clock is ahead of the majority's clocks, in milliseconds; null if unknown. */
  readonly clockOffsetMs: number | null;
  /** How far cluster time (the timestamps in the log) is ahead of the members' wall clocks, in milliseconds. */
  readonly clusterTimeAheadMs: number;
  /** Expiry of the certificate in use; null without TLS. */
  readonly certificate: CertificateExpiry | null;
  /** Why the certificate files cannot be loaded; null if they are in use. */
  readonly certificateProblem: string | null;
  /** The node's wall clock, in milliseconds since the Unix epoch. */
  readonly wallMs: number;
  /** The store's size and quota, and the largest size that fits in this node's memory, in bytes; null without a store. */
  readonly store: { readonly storeBytes: number; readonly quotaBytes: number; readonly fitBytes: number } | null;
  /**
   * Time at which the last scheduled backup was saved (0 if none has been saved) and the backup interval, both in
   * milliseconds; null if backups are not scheduled.
   */
  readonly backup: { readonly newestMs: number; readonly everyMs: number } | null;
}

/** Threshold for a slow write, in milliseconds. A slow disk does not delay heartbeats, but it does delay clients. */
const slowWriteMs = 500;
/** A starved event loop is reported until it has been healthy for this long, in milliseconds. */
const starvedMs = 10_000;
/** For how long starvation may explain {@link HealthSample.slowestWriteMs}: its minute, and the write itself. */
const excusedMs = 60_000 + stalledMs;
/**
 * Minimum fraction of the disk that should be free, because a node needs space to write a whole new snapshot before it
 * deletes an old one.
 */
const minFreeFraction = 0.1;
/** Maximum normal clock offset, in milliseconds. Synchronized clocks differ by a few milliseconds. */
const tolerableOffsetMs = 1_000;
/**
 * The quota may exceed what fits in this node's memory by this factor without causing a warning. The tolerance is
 * needed because identical machines report slightly different heap limits.
 */
const memoryTolerance = 1.05;

/** Returns an event and a message for each condition that may lead to an outage. */
export function warningsOf(sample: HealthSample): readonly (readonly [EventName, string])[] {
  const { isDirectoryDeleted, diskSpace, clockOffsetMs: offsetMs, clusterTimeAheadMs } = sample;
  const { certificate, certificateProblem, wallMs, store, backup } = sample;
  const warnings: [EventName, string][] = [];
  if (isDirectoryDeleted) {
    warnings.push([
      "directoryDeleted",
      "The data directory was deleted, moved or replaced, so this node accepts no writes until it is back. " +
      "Without it, this node's state is lost when it stops. If the other members still have their " +
      `directories, stop this node. ${joinAdvice("this node")}. ` +
      "Otherwise, save the state first with `balsa snapshot save FILE`",
    ]);
  }
  warnings.push(...delayWarnings(sample));
  if (diskSpace !== null && diskSpace.freeBytes < minFreeFraction * diskSpace.totalBytes) {
    const share = (100 * diskSpace.freeBytes / diskSpace.totalBytes).toFixed(1);
    warnings.push([
      "diskNearlyFull",
      `${
        Math.floor(diskSpace.freeBytes / 2 ** 20)
      } MiB (${share} %) are left on the disk of the data directory; free up space`,
    ]);
  }
  if (offsetMs !== null && Math.abs(offsetMs) > tolerableOffsetMs) {
    warnings.push([
      "clockWrong",
      `This machine's clock is ${seconds(Math.abs(offsetMs))} ${offsetMs > 0 ? "ahead of" : "behind"} ` +
      "the clocks of the majority; synchronize it, for example with chrony. Until then the cluster uses the other members' time",
    ]);
  }
  if (clusterTimeAheadMs > tolerableOffsetMs) {
    warnings.push([
      "clusterTimeAhead",
      `Cluster time is ${seconds(clusterTimeAheadMs)} ahead of the members' clocks, because a clock was wrong. ` +
      "Leases and locks last 10 % longer until the clocks have caught up",
    ]);
  }
  if (certificateProblem !== null) warnings.push(["certificateProblem", certificateProblem]);
  if (certificate !== null && wallMs >= certificate.warnMs) {
    const expiry = formatMinute(certificate.expiresMs);
    const hasExpired = wallMs >= certificate.expiresMs;
    warnings.push([
      "certificateExpires",
      `The certificate ${hasExpired ? "expired" : "expires"} on ${expiry}: ` +
      `${hasExpired ? "no" : "after that, no"} node or client can connect to this node. ` +
      "Replace the files of the certificate or of its certificate authority; the node reloads them without a restart",
    ]);
  }
  if (store !== null) warnings.push(...storeWarnings(store));
  if (backup !== null && wallMs - backup.newestMs > 2 * backup.everyMs) {
    const age = backup.newestMs === 0
      ? "There is no backup"
      : `The newest backup is from ${formatMinute(backup.newestMs)}`;
    warnings.push([
      "backupOld",
      `${age}, though this node should save one every ${hours(backup.everyMs)}; see the node's log for the reason`,
    ]);
  }
  return warnings;
}

function delayWarnings({ slowestWriteMs, sinceStarvedMs }: HealthSample): [EventName, string][] {
  const warnings: [EventName, string][] = [];
  if (sinceStarvedMs < starvedMs) {
    warnings.push([
      "eventLoopStarved",
      "The event loop is starved: it runs timers, but rarely reads its sockets, so calls are slow. Start Deno with " +
      "DENO_TOKIO_EVENT_INTERVAL=1 in its environment, or let long work yield with setTimeout instead of setImmediate",
    ]);
  }
  const limitMs = sinceStarvedMs < excusedMs ? stalledMs : slowWriteMs;
  if (slowestWriteMs >= limitMs) {
    warnings.push([
      "diskSlow",
      `A write to the log took ${seconds(slowestWriteMs)}, and callers waited for it; ` +
      "move the data directory to a faster or less busy disk",
    ]);
  }
  return warnings;
}

function storeWarnings(
  { storeBytes, quotaBytes, fitBytes }: NonNullable<HealthSample["store"]>,
): [EventName, string][] {
  const warnings: [EventName, string][] = [];
  if (storeBytes > quotaBytes) {
    warnings.push([
      "quotaExceeded",
      `The store exceeds its quota by ${Math.ceil((storeBytes - quotaBytes) / 1024)} KiB; see docs/memory.md`,
    ]);
  }
  if (quotaBytes > memoryTolerance * fitBytes) {
    const [quota, fit] = [quotaBytes, fitBytes].map(sizeText);
    warnings.push([
      "memorySmall",
      `The store may grow to ${quota}, but only ${fit} fit in this node's memory, so this node would run out of memory. ` +
      `Lower --quota, or give all members the same container memory limit${heapAdvice()}`,
    ]);
  }
  return warnings;
}

/** Names this runtime's flag for the heap limit. Bun has no such limit. */
function heapAdvice(): string {
  if ("Bun" in globalThis) return "";
  const prefix = "Deno" in globalThis ? "--v8-flags=" : "";
  return `, and the same heap limit with ${prefix}--max-old-space-size=MEBIBYTES`;
}

function formatMinute(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/:\d\d\.\d+Z$/, " UTC").replace("T", " ");
}

function hours(ms: number): string {
  return ms < 3_600_000 ? seconds(ms) : `${Number((ms / 3_600_000).toFixed(1))} hours`;
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

/** Words the size of a quota. */
export function sizeText(bytes: number): string {
  return `${Math.floor(10 * bytes / 2 ** 20) / 10} MiB`;
}
