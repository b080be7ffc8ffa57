/**
 * Follows the status of a node's peers. Each has one connection, so that a poll costs one round trip.
 *
 * @module
 */
import { sleep } from "../common/ports/clock.ts";
import { inCluster } from "../wire/cluster_check.ts";
import { RpcClient } from "../wire/rpc_client.ts";
import type { OpenedRaft } from "./open.ts";
import { type AskStatusOptions, requestStatus, type ServiceStatus } from "./status.ts";

/** In effect no timeout: a peer that computes is silent, and one that exits closes its connection. */
const answerTimeoutMs = 24 * 60 * 60 * 1000;

/** The options of {@link followPeers}. `timeoutMs` limits a dial. */
export interface FollowOptions extends Pick<AskStatusOptions, "clusterName" | "timeoutMs"> {
  /** The pause between an answer and the next request, in milliseconds. */
  readonly intervalMs: number;
  /** Ends the polls, and closes their connections. */
  readonly signal: AbortSignal;
  /** Called after each poll. `status` is null if the peer is not connected. */
  onStatus(peer: string, status: ServiceStatus | null): void;
}

/** Polls the nodes that are the other members now, with or without a vote. */
export function followPeers(
  { network, clock, members }: Pick<OpenedRaft, "network" | "clock" | "members">,
  { intervalMs, onStatus, ...limits }: FollowOptions,
): void {
  const options = { ...limits, clock, cluster: inCluster(members.clusterId) };
  const { signal } = limits;
  const pause = (): Promise<void> => sleep(clock, intervalMs, signal).catch(() => {});

  async function pollConnection(peer: string, address: string): Promise<void> {
    const client = await RpcClient.connect(network, address, options);
    try {
      while (!signal.aborted) {
        onStatus(peer, await requestStatus(client, { ...options, timeoutMs: answerTimeoutMs }));
        await pause();
      }
    } finally {
      client.close();
    }
  }

  async function follow(peer: string, address: string): Promise<void> {
    while (!signal.aborted) {
      await pollConnection(peer, address).catch(() => onStatus(peer, null));
      await pause();
    }
  }

  for (const { id, address } of members.peers()) void follow(id, address);
}
