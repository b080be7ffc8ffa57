/**
 * Opens the connections of a `MembersClient`, to the leader and to other members of the cluster that its user meant.
 *
 * @module
 */
import { realNetwork } from "../../common/platform/real_network.ts";
import { networkWith } from "../../common/platform/tls_network.ts";
import { type Clock, realClock } from "../../common/ports/clock.ts";
import { messageOf } from "../../common/errors/errors.ts";
import { AddressError, type Network } from "../../common/ports/network.ts";
import { isNonVoter } from "../../core/configuration.ts";
import { type ClusterCheck, inCluster } from "../../wire/cluster_check.ts";
import { anonymousHello } from "../../wire/hello.ts";
import { roundTripTimeoutMs } from "../../wire/limits.ts";
import { leaderTarget, relayProblemOf } from "../../wire/relay_hello.ts";
import { IntendedCluster } from "../shared/intended_cluster.ts";
import { type About, NodeClient } from "../shared/protocol.ts";
import { type Answer, replacementIn, type Route, ServerSurvey } from "../shared/server_survey.ts";
import type { MembersClientOptions } from "./options.ts";

/** A node's answer, with the connection on which it came. */
interface Connected extends Answer {
  readonly node: NodeClient;
}

/** What the calls of one client share. */
export class LeaderDialler {
  readonly options: MembersClientOptions & { readonly network: Network; readonly clock: Clock };
  readonly #intended: IntendedCluster;
  /** Addresses to try. That of the last known leader comes first. */
  #addresses: readonly string[];

  constructor(addresses: readonly string[], options: MembersClientOptions) {
    const { network = realNetwork, clock = realClock, tls } = options;
    this.options = { ...options, clock, network: networkWith(tls, network) };
    this.#intended = new IntendedCluster([...new Set(addresses)], { isOperator: true });
    this.#addresses = addresses;
  }

  /** Connects to the leader, trying `first` first. Rejects with an `AddressError` if no node can ever answer. */
  async leader(first: Route | undefined): Promise<Connected & Route> {
    const opened = new Set<NodeClient>();
    const survey = new ServerSurvey((route) => this.#probe(route, opened), {
      ...this.options,
      intended: this.#intended,
    });
    try {
      const leader = await survey.findLeader(this.#addresses, first);
      if (leader !== null) {
        opened.delete(leader.node);
        this.#intended.confirm(leader.server.clusterId);
        // The nodes that were passed to the constructor may move or be removed.
        if (!leader.asksForRelay) {
          this.#addresses = [...new Set([leader.address, ...leader.voters, ...this.#addresses])];
        }
        return leader;
      }
    } finally {
      for (const node of opened) node[Symbol.dispose]();
    }
    const replacement = survey.nodes.length === 0 ? replacementIn(survey.failures, this.#intended) : null;
    if (replacement !== null) throw new AddressError(replacement);
    const reasons = survey.failures.map(({ reason }) => reason);
    const areAllWrong = survey.nodes.length === 0 && reasons.every((reason) => reason instanceof AddressError);
    throw new (areAllWrong ? AddressError : Error)(reasons.map(messageOf).join("; "));
  }

  /** Connects to a member of the leader's cluster. Returns null if none answers at `address`. */
  async member(address: string): Promise<NodeClient | null> {
    if (address === "") return null;
    const node = await this.#dial({ address, asksForRelay: false }, inCluster(this.#intended.clusterId));
    return node instanceof NodeClient ? node : null;
  }

  /** Adds its connection to `opened`. */
  async #probe(route: Route, opened: Set<NodeClient>): Promise<Connected | null> {
    const { address, asksForRelay } = route;
    const node = await this.#dial(route, null);
    if (node instanceof NodeClient) {
      opened.add(node);
      const about = await node.about().catch(() => null);
      if (about !== null) return answerOf(node, about);
      throw new Error(`${address} does not answer`);
    }
    if (!asksForRelay) {
      throw new (node.kind === "unreachable" && node.isWrongAddress ? AddressError : Error)(node.reason);
    }
    const problem = node.kind === "refused" ? relayProblemOf(address, node.reply) : null;
    if (problem !== null) throw new Error(problem);
    return null;
  }

  #dial({ address, asksForRelay }: Route, cluster: ClusterCheck | null): ReturnType<typeof NodeClient.dial> {
    const { network, clock, clusterName = "", token, signal } = this.options;
    const targetNodeId = asksForRelay ? leaderTarget : "";
    const hello = { ...anonymousHello, role: "member", clusterName, token, targetNodeId } as const;
    return NodeClient.dial(address, { network, clock, hello, cluster, signal, timeoutMs: roundTripTimeoutMs });
  }
}

function answerOf(node: NodeClient, { leader, configuration, waiting }: About): Connected {
  const members = [...configuration?.addresses ?? []];
  const voters = members.filter(([id]) => configuration !== null && !isNonVoter(configuration, id));
  return {
    node,
    server: node.hello,
    isInCluster: configuration !== null,
    isLeader: leader === node.hello.nodeId,
    leaderAddress: configuration?.addresses.get(leader) ?? null,
    voters: voters.map(([, address]) => address),
    members: members.map(([, address]) => address),
    waiting,
  };
}
