/**
 * Keeps a new client away from a foreign node: a node that answers at one of the client's configured addresses but
 * belongs to another cluster, for example because it was started on the wrong volume. Such a node may form a
 * single-node cluster, and would then serve the client's calls from the wrong data.
 *
 * @module
 */
import type { Clock } from "../common/ports/clock.ts";
import type { Network } from "../common/ports/network.ts";
import { isSameOrSuccessor, type ServerCluster } from "./cluster_check.ts";
import { RpcClient } from "./rpc_client.ts";

/** The options of {@link chooseCluster}. */
interface Survey {
  /** The client's other configured addresses. */
  readonly others: readonly string[];
  /** The cluster that the client has chosen; its id is empty if there is none. */
  readonly chosen: { clusterId: string };
  readonly network: Network;
  readonly clock: Clock;
  /** The name that the user demands; "" for any. */
  readonly clusterName: string;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Makes the server's cluster the chosen one and returns null, or returns why not. Another cluster wins if it answers at
 * more of the configured addresses. In a tie, it wins only if the client has already chosen it.
 */
export async function chooseCluster(server: ServerCluster, address: string, survey: Survey): Promise<string | null> {
  const { others, chosen, network, clock, clusterName, timeoutMs, signal: closing } = survey;
  if (server.clusterId === chosen.clusterId) return null;
  const rival = await findRival(server, others, async (other, decided) => {
    const signal = closing === undefined ? decided : AbortSignal.any([decided, closing]);
    const asked = await RpcClient.connect(network, other, { clock, clusterName, timeoutMs, signal, cluster: null });
    asked.close();
    return asked.server;
  });
  if (closing?.aborted) return "the call was aborted";
  if (rival !== null) {
    const hasLost = rival.isLarger || rival.clusterId === chosen.clusterId;
    if (hasLost) return `${describeRival(server, address, rival)}; check the data directory of ${address}`;
    warnOfTie(server, address, rival);
  }
  chosen.clusterId = server.clusterId;
  return null;
}

/** Warns that the client uses the server at `address`, although `rival` has as many of the configured addresses. */
export function warnOfTie(server: ServerCluster, address: string, rival: RivalCluster): void {
  console.warn(
    `Balsa: ${describeRival(server, address, rival)}. This client uses cluster ${server.clusterId}. ` +
      "Give the client addresses from only one cluster",
  );
}

function describeRival({ clusterId }: ServerCluster, address: string, rival: RivalCluster): string {
  return `${address} is in cluster ${clusterId}, but cluster ${rival.clusterId} answers at ${
    rival.addresses.join(", ")
  }`;
}

/** Returns the cluster of the server at an address. Rejects if the server times out. */
export type Identify = (address: string, signal: AbortSignal) => Promise<ServerCluster>;

/** An unrelated cluster that answers at some of the configured addresses. */
export interface RivalCluster {
  readonly clusterId: string;
  /** The configured addresses at which it answers. */
  readonly addresses: readonly string[];
  /** Whether this cluster has more `addresses` than the cluster that the client reached first. */
  readonly isLarger: boolean;
}

/**
 * Counts at how many of the configured addresses each cluster answers. The client has already reached one server, which
 * belongs to the cluster `own`. This function asks the remaining addresses, `others`, and stops early once `own` has a
 * majority of all addresses.
 *
 * Returns the unrelated cluster with the highest count, if that count is at least as high as the count for `own`.
 * Otherwise returns null.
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
    else count++;
    const isMajority = count > (1 + others.length) / 2;
    if (isMajority) decided.abort();
  }));
  const [largest] = [...rivals].sort(([, a], [, b]) => b.length - a.length);
  if (largest === undefined || largest[1].length < count) return null;
  return { clusterId: largest[0], addresses: largest[1].sort(), isLarger: largest[1].length > count };
}

/**
 * Whether two clusters are related. They are related if they are the same cluster, if one was recovered or restored
 * from the other, or if both descend from a third cluster. Such clusters decide among themselves which of them serves
 * clients; see `members/discovery/continued.ts`.
 */
export function areRelated(one: ServerCluster, other: ServerCluster): boolean {
  return [other.clusterId, ...other.origin?.formerIds ?? []].some((id) => isSameOrSuccessor(one, id));
}
