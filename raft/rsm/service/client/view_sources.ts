/**
 * Finds the nodes from which a view may be fetched: the running nodes of the cluster that the user meant.
 *
 * @module
 */
import { slowLookupMs } from "../../../common/platform/resolver.ts";
import type { Clock } from "../../../common/ports/clock.ts";
import type { Network } from "../../../common/ports/network.ts";
import { IntendedCluster } from "../../../members/shared/intended_cluster.ts";
import { askStatus, type ServiceStatus } from "../../../server/status.ts";
import {
  type ClusterCheck,
  describeForeign,
  inCluster,
  isSameOrSuccessor,
  type ServerCluster,
} from "../../../wire/cluster_check.ts";
import { areRelated, warnOfTie } from "../../../wire/cluster_survey.ts";
import type { OwnNode } from "./contracts/own_node.ts";

/** How long to wait for a node's status, and for its name to resolve, in milliseconds. */
export const statusTiming = { timeoutMs: 2_000, lookupTimeoutMs: slowLookupMs };

/** The options of {@link findSources}. */
export interface SourceOptions {
  readonly network: Network;
  readonly clock: Clock;
  /** The cluster's name; any name is accepted if omitted. */
  readonly clusterName?: string;
  /** The caller's cluster. By default, it has none yet, and the user gave all addresses. */
  readonly intended?: IntendedCluster;
  /** See `ServiceClientOptions.ownNode`. */
  readonly ownNode?: OwnNode | undefined;
  /** Aborts the fetch. */
  readonly signal?: AbortSignal | undefined;
}

/** A running node. */
interface Source extends ServerCluster {
  readonly address: string;
  readonly status: ServiceStatus;
}

/** Why a node provides no view. */
export interface Failure {
  readonly address: string;
  readonly reason: unknown;
}

/**
 * Returns the running nodes, followers first, and adds the others to `failures`. If none of the nodes at `addresses` is
 * a follower, their peers are asked as well.
 */
export async function findSources(
  addresses: readonly string[],
  options: SourceOptions,
  failures: Failure[],
): Promise<Source[]> {
  const { intended = new IntendedCluster(addresses), ownNode } = options;
  const check = intended.check(options);
  const running = await probeAll(new Map(addresses.map((address) => [address, check])), options, failures);
  const sources = inOneCluster(running, intended.clusterId || ownNode?.clusterId);
  for (const node of running.filter((node) => !sources.includes(node))) {
    failures.push({ address: node.address, reason: describeForeign(node, "it") });
  }
  if (!sources.some(isFollower)) sources.push(...await probeAll(peersOf(sources), options, failures));
  return [...sources.filter(isFollower), ...sources.filter((node) => !isFollower(node))];
}

function isFollower({ status }: Source): boolean {
  return status.role === "follower";
}

/** Returns the nodes of the cluster `clusterId` if it still answers, and otherwise those of the largest cluster. */
function inOneCluster(nodes: readonly Source[], clusterId = ""): Source[] {
  const own = nodes.filter((node) => isSameOrSuccessor(node, clusterId));
  const candidates = own.length > 0 ? own : nodes;
  const relativesOf = (node: Source): Source[] => candidates.filter((other) => areRelated(node, other));
  const [first, ...rest] = candidates.toSorted((a, b) => relativesOf(b).length - relativesOf(a).length);
  if (first === undefined) return [];
  const largest = relativesOf(first);
  const rival = rest.find((node) => !largest.includes(node) && relativesOf(node).length === largest.length);
  if (rival !== undefined) {
    const addresses = relativesOf(rival).map(({ address }) => address);
    warnOfTie(first, first.address, { clusterId: rival.clusterId, addresses, isLarger: false });
  }
  return largest;
}

/** Returns the addresses of the nodes' other peers. Each must answer as the cluster that has named it. */
function peersOf(nodes: readonly Source[]): Map<string, ClusterCheck> {
  const names = new Set(nodes.map(({ status }) => status.id));
  const peers = new Map<string, ClusterCheck>();
  for (const { status } of nodes) {
    for (const { id, address } of status.peers) if (!names.has(id)) peers.set(address, inCluster(status.clusterId));
  }
  return peers;
}

/** Returns the running nodes that pass the check for their address, the fastest first. */
async function probeAll(
  checks: ReadonlyMap<string, ClusterCheck>,
  options: SourceOptions,
  failures: Failure[],
): Promise<Source[]> {
  const { clusterName = "", signal = new AbortController().signal } = options;
  const running: Source[] = [];
  await Promise.all([...checks].map(async ([address, check]) => {
    // Only the handshake names the predecessors.
    let origin: ServerCluster["origin"];
    const cluster: ClusterCheck = (server) => {
      origin = server.origin;
      return check(server, address, signal);
    };
    const status = await askStatus(address, { ...options, clusterName, cluster, signal, ...statusTiming })
      .catch((error) => void failures.push({ address, reason: error }));
    signal.throwIfAborted();
    if (status?.state === "running") running.push({ address, status, clusterId: status.clusterId, origin });
    else if (status !== undefined) failures.push({ address, reason: status.waiting || `it is ${status.state}` });
  }));
  return running;
}
