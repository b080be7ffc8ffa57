/**
 * Assembles the status that a node reports. `status.ts` has its format, which clients load too.
 *
 * @module
 */
import { markOf } from "../core/configuration.ts";
import { nameOf } from "../core/types.ts";
import type { NodeStatus } from "../node/contracts/status.ts";
import { directoryLost } from "./health.ts";
import type { OpenedRaft } from "./open.ts";
import type { MemberList, ServiceStatus } from "./status.ts";

/** The part of a {@link ServiceStatus} that comes from the layer above Raft. */
type Statistics = Pick<ServiceStatus, "sessions" | "calls" | "figures" | "closing">;

/** Returns the member list that a node reports. */
export function memberListOf(opened: OpenedRaft, { id, state, waiting, configuration }: NodeStatus): MemberList {
  const { members } = opened;
  return {
    connections: opened.clientCount(),
    state: state === "running" && waiting !== "" ? "waiting" : state,
    clusterId: members.clusterId,
    peers: members.peers(),
    ...markOf(configuration, id),
  };
}

/** Assembles a node's status. */
export function serviceStatusOf(opened: OpenedRaft, replica: NodeStatus, statistics: Statistics): ServiceStatus {
  const { storage } = replica;
  const notReady = opened.whyNotReady() ?? "";
  return {
    ...statistics,
    ...memberListOf(opened, replica),
    id: nameOf(replica.id),
    version: opened.members.options.version,
    clusterName: opened.storage.meta.meta.clusterName,
    maxConnections: opened.maxConnections(),
    concerns: opened.concerns(),
    notReady,
    memberId: replica.id,
    waiting: replica.waiting,
    clusterVersion: replica.configuration.version,
    role: replica.role,
    term: replica.currentTerm,
    leader: replica.leader === null ? null : nameOf(replica.leader),
    commitIndex: replica.commitIndex,
    lastApplied: replica.lastApplied,
    agreedIndex: replica.agreedIndex,
    logBytes: storage.logBytes,
    snapshotIndex: replica.snapshot.last.index,
    snapshotBytes: storage.snapshotBytes,
    syncMs: storage.syncMs,
    syncP50Ms: storage.sync.p50Ms,
    syncP99Ms: storage.sync.p99Ms,
    syncMaxMs: storage.sync.maxMs,
    // A node without its directory refuses writes in the same way, but freeing space would not help.
    isDiskFull: replica.isDiskFull && notReady !== directoryLost,
  };
}
