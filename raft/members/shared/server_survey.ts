/**
 * Asks servers for their status, and finds their leader, directly or through a relay. A survey does not retry, so a
 * caller that does starts a new one. Calls to the state machine have their own search, `LeaderSearch`.
 *
 * @module
 */
import { type DialContext, isStaleHandshake, replacedMessage } from "../../wire/cluster_check.ts";
import { type Identify, identifyByHello } from "../../wire/cluster_survey.ts";
import type { HelloReply } from "../../wire/hello.ts";
import { roundTripTimeoutMs } from "../../wire/limits.ts";
import type { IntendedCluster } from "./intended_cluster.ts";

/** How a server is reached. */
export interface Route {
  readonly address: string;
  /** Whether the server at `address` should relay the connection to its leader. */
  readonly asksForRelay: boolean;
}

/** What a survey needs to know of a server's status. */
export interface Answer {
  readonly server: HelloReply;
  /** Whether its status shows a cluster. */
  readonly isInCluster: boolean;
  readonly isLeader: boolean;
  /** The address of the leader that it follows; null if there is none. */
  readonly leaderAddress: string | null;
  /** The addresses of the members that may lead. Each frozen non-voter would delay a search by a timeout. */
  readonly voters: readonly string[];
  /** The addresses of all members. */
  readonly members: readonly string[];
  /** Why it waits; empty if it does not. */
  readonly waiting: string;
}

/** Asks one server. If that gives no status, it rejects with the reason, or returns null if none is worth reporting. */
export type Probe<Status extends Answer> = (route: Route) => Promise<Status | null>;

/** Why a server is of no use. */
export interface Failure {
  readonly address: string;
  readonly reason: unknown;
  /** Whether it has answered, and its cluster was refused. */
  readonly isForeign?: boolean;
}

/** The options of a {@link ServerSurvey}. */
interface SurveyOptions extends DialContext {
  /** Decides which servers count. */
  readonly intended: IntendedCluster;
}

/** One pass over the servers of a cluster. */
export class ServerSurvey<Status extends Answer> {
  /** The servers of the intended cluster that have answered. */
  readonly nodes: (Status & Route)[] = [];
  readonly failures: Failure[] = [];
  readonly #probe: Probe<Status>;
  readonly #options: SurveyOptions;
  /** The keys of the routes that were asked, each with the cluster that was refused there, or null. */
  readonly #asked = new Map<string, string | null>();

  constructor(probe: Probe<Status>, options: SurveyOptions) {
    this.#probe = probe;
    this.#options = options;
  }

  /** Asks servers concurrently, and adds them to {@link nodes}: those with a leader first, and then the fastest. */
  async askAll(addresses: readonly string[]): Promise<void> {
    const answers: (Status & Route)[] = [];
    await Promise.all(addresses.map(async (address) => {
      const node = await this.#ask({ address, asksForRelay: false });
      if (node !== null) answers.push(node);
    }));
    const identify: Identify = (address) =>
      Promise.resolve(answers.find((node) => node.address === address)?.server ?? { clusterId: "" });
    // Counting needs no dial here, so no member list makes it unnecessary.
    for (const node of answers.toSorted(withLeaderFirst)) await this.#admit(node, identify, []);
  }

  /**
   * Asks one server after another, and follows their referrals. If that does not reach the leader, asks its followers
   * for a relay. `first` is the route on which the caller has last found it.
   */
  async findLeader(addresses: readonly string[], first?: Route): Promise<(Status & Route) | null> {
    const direct = (address: string): Route => ({ address, asksForRelay: false });
    const routes = [...first === undefined ? [] : [first], ...addresses.map(direct)];
    const relays: Route[] = [];
    const { network, clock, clusterName = "", signal } = this.#options;
    const identify = identifyByHello({ network, clock, clusterName, signal, timeoutMs: roundTripTimeoutMs });
    for (let route = routes.shift(); route !== undefined; route = routes.shift() ?? relays.shift()) {
      const node = await this.#ask(route);
      if (node === null || !await this.#admit(node, identify, node.members)) continue;
      if (node.isLeader) return node;
      if (route.asksForRelay) continue;
      if (node.leaderAddress !== null) {
        routes.unshift(direct(node.leaderAddress));
        relays.push({ address: node.address, asksForRelay: true });
      } else {
        // Other members may know a leader.
        routes.push(...node.voters.map(direct));
        this.failures.push({ address: node.address, reason: describeLeaderless(node) });
      }
    }
    return null;
  }

  async #ask(route: Route): Promise<(Status & Route) | null> {
    const { address } = route;
    const { intended, signal } = this.#options;
    const refusedId = this.#asked.get(keyOf(route));
    // A server that was refused gets another chance once a given address has chosen its cluster.
    const isOpen = refusedId === undefined || this.#hasAdmitted(refusedId);
    // Earlier releases could write an empty address into the log.
    if (address === "" || !isOpen) return null;
    this.#asked.set(keyOf(route), null);
    const status = await this.#probe(route).catch((reason) => {
      this.failures.push({ address, reason });
      return null;
    });
    signal?.throwIfAborted();
    if (status === null) return null;
    intended.observe(address, status.server);
    if (!isStaleHandshake(status.server, status.isInCluster)) return { ...status, ...route };
    this.failures.push({ address, reason: `${address} has only just joined a cluster` });
    return null;
  }

  async #admit(node: Status & Route, identify: Identify, members: readonly string[]): Promise<boolean> {
    const { address, server } = node;
    const { intended, network, clock, signal } = this.#options;
    const isAlreadyAdmitted = this.#hasAdmitted(server.clusterId);
    const inquiry = { network, clock, signal, identify, members, isAlreadyAdmitted };
    const reason = await intended.whyRefused(address, server, inquiry);
    signal?.throwIfAborted();
    if (reason !== null) {
      this.failures.push({ address, reason, isForeign: server.clusterId !== "" });
      this.#asked.set(keyOf(node), server.clusterId);
      return false;
    }
    intended.meet(server.clusterId);
    this.nodes.push(node);
    return true;
  }

  #hasAdmitted(clusterId: string | null): boolean {
    return this.nodes.some(({ server }) => server.clusterId === clusterId);
  }
}

/** Returns the message for a call if a survey has found only other clusters than its client's; otherwise null. */
export function replacementIn(failures: readonly Failure[], intended: IntendedCluster): string | null {
  const isReplaced = intended.isFinal && failures.length > 0 && failures.every(({ isForeign }) => isForeign);
  const addresses = failures.map(({ address }) => address);
  return isReplaced ? replacedMessage(`cluster ${intended.clusterId}`, "another cluster", addresses) : null;
}

function keyOf({ address, asksForRelay }: Route): string {
  return `${address} ${asksForRelay}`;
}

function withLeaderFirst(one: Answer, other: Answer): number {
  const hasLeader = ({ isLeader, leaderAddress }: Answer): boolean => isLeader || leaderAddress !== null;
  return Number(hasLeader(other)) - Number(hasLeader(one));
}

function describeLeaderless({ address, server, waiting }: Answer & Route): string {
  const state = server.clusterId === "" ? "is in no cluster yet" : "follows no leader";
  return waiting === "" ? `${address} ${state}` : `${address} ${state} (${waiting})`;
}
