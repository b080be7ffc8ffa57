/**
 * Checks and changes the addresses of a group's servers in the sharded store's configuration. If a group joined with
 * wrong addresses, its shards would be unavailable. So before a group joins, each server is asked which group and store
 * it belongs to. Afterwards `address_watch.ts` keeps the addresses in sync with the group's membership.
 *
 * @module
 */
import type { Connections } from "../connections.ts";
import {
  clusterNameOf,
  type GroupId,
  maxServersPerGroup,
  type ShardChange,
  type ShardConfiguration,
  type ShardRefusal,
} from "../config.ts";
import { next } from "../config_changes.ts";
import { type GroupStatus, groupStatusFromReply, groupStatusRequest } from "../protocol.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import type { ServerCluster } from "../../../raft/wire/cluster_check.ts";
import { RpcConnectError } from "../../../raft/wire/rpc_client.ts";

/** A server's answer to the query for its identity, or the reason why there is no answer. */
export interface Introduction {
  /** The server's address. */
  readonly address: string;
  /** The server's status, or null if it has not answered. */
  readonly status: GroupStatus | null;
  /** Why the server has not answered. It is empty if the server has answered. */
  readonly reason: string;
  /** Whether the server at this address belongs to another cluster. */
  readonly isOther: boolean;
  /** The highest cluster version that the server supports, if it has answered. */
  readonly version?: number;
  /** The predecessors of the server's cluster, if it has answered. */
  readonly origin?: ServerCluster["origin"];
}

/** Queries all servers of a group concurrently for their identity. */
export async function introductionsOf(
  group: GroupId,
  servers: readonly string[],
  connections: Connections,
  timeoutMs: number,
): Promise<Introduction[]> {
  return await Promise.all(servers.map(async (address): Promise<Introduction> => {
    // The operator has given these addresses, and their answers determine the id.
    const destination = { address, clusterName: clusterNameOf(group), clusterId: "" };
    const unanswered = (reason: string, isOther = false): Introduction => ({ address, status: null, reason, isOther });
    try {
      await connections.open(destination);
      const reply = await connections.ask(destination, groupStatusRequest, timeoutMs);
      if (reply === null) return unanswered(`${address} does not answer`);
      const status = groupStatusFromReply(reply);
      const server = await connections.handshakeOf(destination, status.clusterId);
      return { address, status, reason: "", isOther: false, version: server.version, origin: server.origin };
    } catch (error) {
      if (error instanceof ShapeError) return unanswered(`${address} returned an invalid status: ${error.message}`);
      const reason = error instanceof Error ? error.message : String(error);
      return unanswered(reason, error instanceof RpcConnectError && error.kind === "refused");
    }
  }));
}

/**
 * Checks whether a group can join. There are three conditions: a majority of its servers have answered, they all belong
 * to one cluster, and the group gets its configurations from this store's controller. If all three hold, returns the id
 * of the cluster. Otherwise returns a refusal, which is "silentGroup" if a later attempt may succeed. `store` is the id
 * of this sharded store, or null if the store has not been created yet.
 */
export function identityFrom(
  group: GroupId,
  introductions: readonly Introduction[],
  store: string | null,
): string | ShardRefusal {
  const foreign = (problem: string): ShardRefusal => ({ kind: "foreignGroup", group, problem });
  const silent = (problem: string): ShardRefusal => ({ kind: "silentGroup", group, problem });
  const other = introductions.find(({ isOther }) => isOther);
  if (other !== undefined) return foreign(other.reason);
  const found = introductions.flatMap(({ address, status }) => status === null ? [] : [{ address, ...status }]);
  const [first] = found;
  if (first === undefined || 2 * found.length <= introductions.length) {
    return silent(introductions.map(({ reason }) => reason).filter((reason) => reason !== "").join("; "));
  }
  const outsider = found.find(({ clusterId }) => clusterId !== first.clusterId && clusterId !== "");
  if (outsider !== undefined && first.clusterId !== "") {
    return foreign(`${first.address} and ${outsider.address} belong to different clusters`);
  }
  const elsewhere = found.find((status) => status.store !== "" && status.store !== store);
  if (elsewhere !== undefined) return foreign(`${elsewhere.address} belongs to another sharded store`);
  const unready = found.find(({ clusterId }) => clusterId === "");
  if (unready !== undefined) return silent(`${unready.address} has not formed a cluster with the others yet`);
  if (store === null || found.some((status) => status.store === store)) return first.clusterId;
  const problem = found.find((status) => status.problem !== "")?.problem ?? "";
  return silent(
    `it does not follow this controller; were its servers started with the addresses of another controller?${
      problem && ` (${problem})`
    }`,
  );
}

/**
 * Changes the addresses of a group's servers, provided that the configuration still lists the addresses `before`. The
 * group's shards are unaffected. Refuses if the configuration has no groups. In that case, `copyAfter` in
 * `kv/shards/config.ts` assumes that the shards were taken from their last owners at the current configuration number.
 * Any change other than a join would break that assumption.
 */
export function relocate(
  configuration: ShardConfiguration,
  group: GroupId,
  before: readonly string[],
  servers: readonly string[],
): ShardChange {
  const { groups, known: { [group]: known }, known: all } = configuration;
  if (known === undefined) return { kind: "unknownGroup", group };
  if (Object.keys(groups).length === 0) return { kind: "noGroups" };
  const isSame = (other: readonly string[]): boolean => other.join() === known.servers.join();
  if (known.givenUpAt > 0 || isSame(servers) || !isSame(before) || servers.length > maxServersPerGroup) {
    return { kind: "unchanged", configuration };
  }
  return next(configuration, configuration.shards, {
    groups: Object.hasOwn(groups, group) ? { ...groups, [group]: servers } : groups,
    known: { ...all, [group]: { ...known, servers } },
  });
}

/** Records that the cluster `clusterId` has taken over a group. Like {@link relocate}, refuses if there are no groups. */
export function register(configuration: ShardConfiguration, group: GroupId, clusterId: string): ShardChange {
  const { groups, known: { [group]: known }, known: all } = configuration;
  if (known === undefined) return { kind: "unknownGroup", group };
  if (Object.keys(groups).length === 0) return { kind: "noGroups" };
  if (known.givenUpAt > 0 || known.clusterId === clusterId) return { kind: "unchanged", configuration };
  return next(configuration, configuration.shards, { known: { ...all, [group]: { ...known, clusterId } } });
}
