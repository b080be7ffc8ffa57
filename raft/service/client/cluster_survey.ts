/**
 * Keeps a new client away from a foreign node: a node that answers at one of the client's configured addresses but
 * belongs to another cluster, for example because it was started on the wrong volume. Such a node may form a
 * single-node cluster and serve every call.
 *
 * @module
 */
import type { ServerCluster } from "./cluster_scope.ts";

/** Returns the cluster of the server at an address. Rejects if the server times out. */
export type Identify = (address: string, signal: AbortSignal) => Promise<ServerCluster>;

/** An unrelated cluster that answers at some of the configured addresses. */
export interface RivalCluster {
  readonly clusterId: string;
  /** The configured addresses at which it answers. */
  readonly addresses: readonly string[];
  /** Whether this cluster answers at more of the configured addresses than the cluster that the client found first. */
  readonly isLarger: boolean;
}

/**
 * Asks the servers at the addresses `others` which cluster they belong to, and stops once a majority of all servers
 * belongs to the cluster `own`. The count for `own` starts at 1, for the server that the client has already reached.
 * Returns the largest unrelated cluster if it answers at as many addresses as `own` or more. Otherwise returns null.
 */
export async function findRival(
  own: ServerCluster,
  others: readonly string[],
  identify: Identify,
): Promise<RivalCluster | null> {
  const rivals = new Map<string, string[]>();
  const decided = new AbortController();
  let count = 1;
  await Promise.all(others.map(async (address) => {
    const found = await identify(address, decided.signal).catch(() => null);
    if (found === null || found.clusterId === "") return;
    if (!areRelated(own, found)) rivals.set(found.clusterId, [...rivals.get(found.clusterId) ?? [], address]);
    else if (2 * ++count > 1 + others.length) decided.abort();
  }));
  const [largest] = [...rivals].sort(([, a], [, b]) => b.length - a.length);
  if (largest === undefined || largest[1].length < count) return null;
  return { clusterId: largest[0], addresses: largest[1].sort(), isLarger: largest[1].length > count };
}

/**
 * Whether two clusters are the same, or one was recovered or restored from the other, or both from a third. Such
 * clusters decide among themselves which of them serves clients; see `members/continued.ts`.
 */
function areRelated(one: ServerCluster, other: ServerCluster): boolean {
  const historyOf = ({ clusterId, origin }: ServerCluster): string[] => [clusterId, ...origin?.formerIds ?? []];
  return historyOf(one).some((id) => historyOf(other).includes(id));
}
