/**
 * The changes of a configuration. Each is a pure function that returns a new configuration with the next number, or the
 * reason for refusing the change. Changes are deterministic: groups and shards are processed in numerical order.
 *
 * After a join, a leave or a rebalance, the groups' shard counts differ by at most one. As few shards as possible are
 * moved: if the shards do not divide evenly, the groups that had the most shards keep one more than the others. A
 * manual move ({@link move}) assigns a single shard, even if the counts become uneven. The next change to the set of
 * groups balances the counts again.
 *
 * @module
 */
import {
  type GroupId,
  type Groups,
  groupsOf,
  isSameStore,
  type KnownGroup,
  maxAddressLength,
  maxGroupId,
  maxGroups,
  maxServersPerGroup,
  noGroup,
  type Placement,
  type ShardChange,
  type ShardConfiguration,
  type ShardRefusal,
} from "./config.ts";
import { configurationToCbor } from "./config_codec.ts";
import type { CborValue } from "../../raft/common/encoding/cbor.ts";
import { type TokenCommand, TokenTable } from "../../raft/rsm/service/tokens.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";
import { isSameOrSuccessor, type ServerCluster } from "../../raft/wire/cluster_check.ts";

/** Adds groups. `clusterIds` holds the ids of their clusters, where known, and `origins` their predecessors. */
export function join(
  configuration: ShardConfiguration,
  joining: Groups,
  clusterIds: Readonly<Record<GroupId, string>> = {},
  origins: Readonly<Record<GroupId, ServerCluster["origin"]>> = {},
): ShardChange {
  const ids = groupsOf({ groups: joining });
  if (ids.length === 0) return { kind: "noGroups" };
  const known: Record<GroupId, KnownGroup> = { ...configuration.known };
  for (const group of ids) {
    const servers = joining[group] ?? [];
    const clusterId = clusterIds[group] ?? "";
    const problem = joinProblem(configuration, group, servers) ??
      identityProblem(configuration, group, { clusterId, origin: origins[group] });
    if (problem !== null) return problem;
    known[group] = { clusterId: clusterId || (known[group]?.clusterId ?? ""), servers, givenUpAt: 0 };
  }
  const groups = { ...configuration.groups, ...joining };
  const count = Object.keys(groups).length;
  if (count > maxGroups) {
    return {
      kind: "invalidGroup",
      group: ids[0] ?? noGroup,
      problem: `there would be ${count} groups; ${maxGroups} is the limit`,
    };
  }
  return next(configuration, balanced(configuration.shards, groups), { groups, known });
}

/** Removes groups, and gives their shards to the remaining groups. */
export function leave(configuration: ShardConfiguration, leaving: readonly GroupId[]): ShardChange {
  if (leaving.length === 0) return { kind: "noGroups" };
  for (const group of leaving) {
    if (!Object.hasOwn(configuration.groups, group)) return { kind: "unknownGroup", group };
  }
  const groups = without(configuration.groups, leaving);
  return next(configuration, balanced(configuration.shards, groups), { groups });
}

/**
 * Gives up a group that has failed permanently. The group may already have left. Afterwards no group tries to fetch
 * shards from the failed group, and the failed group's data is never used again. At least one other group must exist to
 * take over the shards.
 */
export function giveUp(configuration: ShardConfiguration, group: GroupId): ShardChange {
  const lost = configuration.known[group];
  if (lost === undefined) return { kind: "unknownGroup", group };
  if (lost.givenUpAt > 0) return { kind: "unchanged", configuration };
  const groups = without(configuration.groups, [group]);
  if (Object.keys(groups).length === 0) return { kind: "noGroups" };
  const known = { ...configuration.known, [group]: { ...lost, givenUpAt: configuration.number + 1 } };
  return next(configuration, balanced(configuration.shards, groups), { groups, known });
}

/** Assigns one shard to a group. */
export function move(configuration: ShardConfiguration, shard: number, group: GroupId): ShardChange {
  if (!Number.isInteger(shard) || configuration.shards[shard] === undefined) return { kind: "unknownShard", shard };
  if (!Object.hasOwn(configuration.groups, group)) return { kind: "unknownGroup", group };
  if (configuration.shards[shard] === group) return { kind: "unchanged", configuration };
  return next(configuration, configuration.shards.with(shard, group));
}

/** Distributes the shards evenly again after manual moves. */
export function rebalance(configuration: ShardConfiguration): ShardChange {
  if (Object.keys(configuration.groups).length === 0) return { kind: "noGroups" };
  const shards = balanced(configuration.shards, configuration.groups);
  const isSame = shards.every((group, shard) => group === configuration.shards[shard]);
  return isSame ? { kind: "unchanged", configuration } : next(configuration, shards);
}

/**
 * Changes the access tokens. Refuses if the configuration has no groups. In that case, `copyAfter` assumes that
 * the shards were frozen at the current configuration number. Any change other than a join would break that assumption.
 */
export function changeTokens(configuration: ShardConfiguration, command: TokenCommand): ShardChange {
  if (Object.keys(configuration.groups).length === 0) return { kind: "noGroups" };
  const table = new TokenTable(configuration.tokens);
  const { problem } = table.apply(command);
  if (problem !== null) return { kind: "invalidToken", problem };
  const { tokens } = table;
  const isSame = tokens.length === configuration.tokens.length;
  return isSame ? { kind: "unchanged", configuration } : next(configuration, configuration.shards, { tokens });
}

/** Returns why a group cannot join; null if it can. */
function joinProblem({ groups }: Placement, group: GroupId, servers: readonly string[]): ShardRefusal | null {
  if (!Number.isInteger(group) || group < 1 || group > maxGroupId) {
    return { kind: "invalidGroup", group, problem: `its number must be from 1 to ${maxGroupId}` };
  }
  if (Object.hasOwn(groups, group)) return { kind: "alreadyJoined", group };
  if (servers.length === 0) return { kind: "noServers", group };
  if (servers.length > maxServersPerGroup) {
    return {
      kind: "invalidGroup",
      group,
      problem: `it has ${servers.length} servers; ${maxServersPerGroup} is the limit`,
    };
  }
  const bad = servers.find((server) => server.length === 0 || server.length > maxAddressLength);
  return bad === undefined ? null : { kind: "invalidGroup", group, problem: `${quote(bad)} is not an address` };
}

/** Returns why a group cannot rejoin under a number that was used before; null if it can. */
function identityProblem({ known }: ShardConfiguration, group: GroupId, cluster: ServerCluster): ShardRefusal | null {
  const before = known[group];
  if (before === undefined) return null;
  if (before.givenUpAt > 0) return { kind: "givenUp", group };
  const isOther = cluster.clusterId !== "" && !isSameOrSuccessor(cluster, before.clusterId);
  return isOther ? { kind: "usedNumber", group } : null;
}

function without(groups: Groups, leaving: readonly GroupId[]): Groups {
  return Object.fromEntries(Object.entries(groups).filter(([group]) => !leaving.includes(Number(group))));
}

/**
 * Returns the configuration that follows `from`. `shards` holds the new owner of each shard, and `changes` holds the
 * other fields that change.
 */
export function next(
  from: ShardConfiguration,
  shards: readonly GroupId[],
  changes: Partial<Pick<ShardConfiguration, "groups" | "known" | "tokens">> = {},
): ShardChange {
  const { groups } = { ...from, ...changes };
  const abandoned = Object.keys(groups).length === 0 ? from.shards : null;
  return { kind: "changed", configuration: { ...from, ...changes, number: from.number + 1, shards, abandoned } };
}

/**
 * Maximum number of CBOR items in a configuration. A CBOR value may have at most 65,536 items, and log entries and
 * snapshots add their own items around the configuration.
 */
const maxConfigurationItems = 60_000;

/**
 * Returns why the groups could not apply `next` after `previous`, or null if they can. `previous` is null if it is
 * unknown. An invalid configuration would stop all servers of the groups, or keep the groups from following the
 * controller.
 */
export function transitionProblem(previous: ShardConfiguration | null, next: ShardConfiguration): string | null {
  const { number, shards, groups, abandoned } = next;
  const items = itemsOf(configurationToCbor(next));
  if (items > maxConfigurationItems) {
    return `configuration ${number} has ${items} items, and ${maxConfigurationItems} is the limit: too many groups have joined`;
  }
  const hasGroups = Object.keys(groups).length > 0;
  if (number === 0) return hasGroups || abandoned !== null ? "configuration 0 must have no groups" : null;
  if (previous === null) return null;
  if (!isSameStore(previous, next)) {
    return `configuration ${number} belongs to another sharded store`;
  }
  if (hasGroups) {
    if (abandoned === null && !shards.includes(noGroup)) return null;
    return `configuration ${number} has groups, so every shard must have an owner and none may be abandoned`;
  }
  if (previous.abandoned === null && abandoned?.join() === previous.shards.join()) return null;
  return `configuration ${number} has no groups, so it must follow one that has groups, and list the shards' last owners`;
}

function itemsOf(value: CborValue): number {
  return Array.isArray(value) ? value.reduce((sum: number, item) => sum + itemsOf(item), 1) : 1;
}

/** Distributes the shards evenly over the groups, with as few moves as possible. */
function balanced(shards: readonly GroupId[], groups: Groups): readonly GroupId[] {
  const ids = groupsOf({ groups });
  if (ids.length === 0) return shards.map(() => noGroup);
  const owned = new Map<GroupId, number>(ids.map((group) => [group, 0]));
  for (const group of shards) {
    const count = owned.get(group);
    if (count !== undefined) owned.set(group, count + 1);
  }
  // The groups with the most shards may keep one more than the others. The order is total, so the result is
  // deterministic.
  const byLoad = ids.toSorted((left, right) => (owned.get(right) ?? 0) - (owned.get(left) ?? 0) || left - right);
  const share = Math.floor(shards.length / ids.length);
  const extra = shards.length % ids.length;
  const capacity = new Map<GroupId, number>(byLoad.map((group, place) => [group, share + (place < extra ? 1 : 0)]));
  const kept = shards.map((group) => {
    const left = capacity.get(group) ?? 0;
    if (left === 0) return noGroup;
    capacity.set(group, left - 1);
    return group;
  });
  const free = ids.flatMap((group) => new Array<GroupId>(capacity.get(group) ?? 0).fill(group));
  return kept.map((group) => group === noGroup ? free.shift() ?? noGroup : group);
}
