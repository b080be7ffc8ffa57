/**
 * A running cluster as its clients see it.
 *
 * @module
 */
import {
  Clerk,
  type ClerkOptions,
  realPlatform,
  type ServiceStatus,
  ShardClerk,
  type TlsOptions,
  TokensClient,
} from "../../../mod.ts";
import { ShardTokens } from "../../../kv/shards/client/tokens.ts";
import { networkWith } from "../../../raft/common/platform/tls_network.ts";
import { askStatus } from "../../../raft/server/status.ts";

export const layers = ["plain", "sharded", "replicate"] as const;
export type Layer = typeof layers[number];

/** What a client needs in order to connect. */
export interface Access {
  readonly layer: Layer;
  /** The nodes, or the controller of a sharded store. */
  readonly servers: readonly string[];
  readonly token?: string | undefined;
  readonly tls?: TlsOptions | undefined;
}

/** The addresses of a node, named after their flags. */
export interface NodeAddresses {
  readonly listen: string;
  readonly api: string;
  readonly http: string;
}

/** It is passed to a trial's process as JSON. */
export interface Target extends Access {
  /** A limit of one node is tried at the leader, where it can do the most harm. */
  readonly leader: NodeAddresses;
  readonly leaderPid: number;
  /** See `--small` in `main.ts`. */
  readonly isSmall: boolean;
}

/** Returns a number of clients, keys or milliseconds, or with `--small` a fiftieth of it. */
export function scaled({ isSmall }: Target, full: number): number {
  return isSmall ? Math.ceil(full / 50) : full;
}

export function clerkOf(
  { layer, servers, token, tls }: Access,
  timeouts: Pick<ClerkOptions, "timeoutMs" | "attemptTimeoutMs"> = {},
): Clerk | ShardClerk {
  return new (layer === "sharded" ? ShardClerk : Clerk)(servers, { token, tls, ...timeouts });
}

/** Adds an access token with all rights, and returns it. */
export async function addToken({ layer, servers, token }: Access, name: string): Promise<string> {
  await using tokens = layer === "sharded" ? new ShardTokens(servers, { token }) : new TokensClient(servers, { token });
  return await tokens.add({ name, read: true, write: true, admin: true, prefix: null });
}

export function statusOf({ listen }: NodeAddresses, tls?: TlsOptions): Promise<ServiceStatus> {
  const { network, clock } = realPlatform;
  const { signal } = new AbortController();
  return askStatus(listen, {
    network: networkWith(tls, network),
    clock,
    clusterName: "",
    cluster: null,
    timeoutMs: 10_000,
    signal,
  });
}
