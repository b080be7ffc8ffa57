/**
 * Keeps a client with the cluster that its user meant.
 *
 * Only the *given* addresses, which the user has configured, choose that cluster. A *reported* address, which a node
 * has named, may lead elsewhere from the client's machine. It is used only if the client's cluster answers there, or a
 * successor (`discovery/continued.ts`) that has taken its place.
 *
 * A successor may also be a mere copy, such as a backup that was restored on a laptop. The client then asks the given
 * addresses, and the first row that applies decides:
 *
 * | finding                                                          | the successor is |
 * |------------------------------------------------------------------|------------------|
 * | a given node belongs to it                                       | used             |
 * | it has another name                                              | refused          |
 * | a given node has given way to it                                 | used             |
 * | it was found active while the client's cluster had a leader      | refused          |
 * | it runs on the directory of a member, and so was recovered       | used             |
 * | a given node is in the client's cluster, as during an election   | refused          |
 * | none of these                                                    | used             |
 *
 * The last row follows a recovery that no given node has survived. It cannot tell that from a copy that is first met
 * while a tunnel is down; `docs/backups.md` states this limit.
 *
 * @module
 */
import type { Clock } from "../../common/ports/clock.ts";
import type { Network } from "../../common/ports/network.ts";
import { type ClusterCheck, isSameOrSuccessor } from "../../wire/cluster_check.ts";
import { anonymousHello, type HelloReply } from "../../wire/hello.ts";
import { roundTripTimeoutMs } from "../../wire/limits.ts";
import { type About, NodeClient } from "./protocol.ts";

/** How the given addresses are asked. */
interface Ports {
  readonly network: Network;
  readonly clock: Clock;
}

/** The node at a given address. */
interface GivenNode {
  readonly clusterId: string;
  /** Null if it has only answered the hello. */
  readonly about: About | null;
}

/** The cluster that a client's given addresses have chosen. */
export class IntendedCluster {
  /** The addresses that the user gave. */
  given: readonly string[];
  /** The cluster's id; empty until it is known. */
  clusterId: string;
  /** The name of each cluster that has answered, by id. */
  readonly #names = new Map<string, string>();
  /** The ids of successors that were active while the client's cluster had a leader. */
  readonly #copies = new Set<string>();
  /** The clusters that a warning has named. Channels change clusters one by one, and must not repeat it. */
  readonly #warnedIds = new Set<string>();

  constructor(given: readonly string[], clusterId = "") {
    this.given = given;
    this.clusterId = clusterId;
  }

  /** Returns the check for this client's dials. It dials in turn only if a successor answers at a reported address. */
  check(ports: Ports): ClusterCheck {
    return (server, address, signal) => {
      this.#names.set(server.clusterId, server.clusterName);
      if (this.given.includes(address)) return true;
      if (this.clusterId === "" || this.clusterId === server.clusterId) return true;
      return isSameOrSuccessor(server, this.clusterId) && this.#hasTakenOver(server, ports, signal);
    };
  }

  /** Warns once that the client has left the cluster `former` for an unrelated one. */
  warnOfReplacement(former: string): void {
    const { clusterId } = this;
    if (this.#warnedIds.has(clusterId)) return;
    this.#warnedIds.add(former).add(clusterId);
    console.warn(
      `Balsa: cluster ${former} at ${this.given.join(", ")} was replaced by cluster ${clusterId}, whose data this ` +
        "client now uses. If that is a mistake, close the client, and give each cluster its own addresses",
    );
  }

  async #hasTakenOver(successor: HelloReply, ports: Ports, signal: AbortSignal | undefined): Promise<boolean> {
    const ownId = this.clusterId;
    const nodes = await Promise.all(this.given.map((address) => askNode(address, ports, signal)));
    if (signal?.aborted) return false;
    const own = nodes.flatMap((node) => node?.clusterId === ownId ? [node.about] : []);
    const hasLeader = own.some((about) => about?.leader);
    if (hasLeader && successor.origin?.isBegun) this.#copies.add(successor.clusterId);

    if (nodes.some((node) => node?.clusterId === successor.clusterId)) return true;
    if (successor.clusterName !== this.#names.get(ownId)) return false;
    // No field reports the successor, but a node that has given way names its id as the reason for waiting.
    if (own.some((about) => about?.waiting.includes(successor.clusterId))) return true;
    if (hasLeader || this.#copies.has(successor.clusterId)) return false;
    if (own.some((about) => about?.configuration?.addresses.has(successor.nodeId))) return true;
    return own.length === 0;
  }
}

/** Returns null if no node answers, or if `signal` is aborted. */
async function askNode(
  address: string,
  { network, clock }: Ports,
  signal: AbortSignal | undefined,
): Promise<GivenNode | null> {
  const hello = { ...anonymousHello, role: "member" } as const;
  const options = { network, clock, hello, signal, timeoutMs: roundTripTimeoutMs, cluster: null };
  const node = await NodeClient.dial(address, options).catch(() => null);
  if (!(node instanceof NodeClient)) {
    // A node at its connection limit still names its cluster.
    return node?.kind === "refused" && node.reply ? { clusterId: node.reply.clusterId, about: null } : null;
  }
  using _node = node;
  return { clusterId: node.hello.clusterId, about: await node.about().catch(() => null) };
}
