/**
 * Lets a survey (`members/shared/server_survey.ts`) ask servers for the status that clients see.
 *
 * @module
 */
import { IntendedCluster } from "../members/shared/intended_cluster.ts";
import { type Answer, type Route, ServerSurvey } from "../members/shared/server_survey.ts";
import type { HelloReply } from "../wire/hello.ts";
import { RpcClient } from "../wire/rpc_client.ts";
import { type AskStatusOptions, requestStatus, type ServiceStatus } from "./status.ts";

/** A server's status in a survey. */
export interface StatusAnswer extends Answer {
  readonly status: ServiceStatus;
}

/** Asks a server on a new connection. */
export async function probeStatus(
  { address, asksForRelay }: Route,
  options: Omit<AskStatusOptions, "cluster">,
): Promise<StatusAnswer> {
  // The survey checks the cluster.
  const client = await RpcClient.connect(options.network, address, { ...options, asksForRelay, cluster: null });
  try {
    return statusAnswerOf(client.server, await requestStatus(client, options));
  } finally {
    client.close();
  }
}

/** Finds the leader of the cluster `clusterId` through the servers at `addresses`; null if it is out of reach. */
export async function askLeader(
  addresses: readonly string[],
  clusterId: string,
  options: Omit<AskStatusOptions, "cluster">,
): Promise<(StatusAnswer & Route) | null> {
  const intended = new IntendedCluster([], { clusterId });
  return await new ServerSurvey((route) => probeStatus(route, options), { ...options, intended }).findLeader(addresses);
}

/** Returns what a survey needs to know of a status. */
export function statusAnswerOf(server: HelloReply, status: ServiceStatus): StatusAnswer {
  const { state, role, leader, peers, waiting } = status;
  const isRunning = state === "running";
  const followed = peers.find(({ id, connected }) => id === leader && connected);
  return {
    server,
    status,
    isInCluster: status.clusterId !== "",
    isLeader: isRunning && role === "leader",
    leaderAddress: isRunning ? followed?.address ?? null : null,
    voters: peers.filter(({ isNonVoter }) => !isNonVoter).map(({ address }) => address),
    members: server.addresses,
    waiting,
  };
}
