/**
 * Configurations: which group owns which shards. Pure functions derive each configuration from the previous one.
 *
 * The hash of a key determines its shard, and the configuration determines the shard's group. The number of shards is
 * fixed in the first configuration. Each function that makes a change returns a new configuration with the next number,
 * or the reason for refusing the change. Changes are deterministic: groups and shards are processed in numerical order.
 *
 * After a join, a leave or a rebalance, the groups' shard counts differ by at most one. As few shards as possible are
 * moved: if the shards do not divide evenly, the groups that had the most shards keep one more than the others. A
 * manual move ({@link move}) assigns a single shard, even if the counts become uneven. The next change to the set of
 * groups balances the counts again.
 *
 * When the last group leaves, its shards have no owner, but the data stays where it was. A configuration without groups
 * records the last owners, so that the next group to join can fetch the shards from them.
 *
 * Group numbers are never reused. The configuration records the cluster id of every group that has ever joined. A group
 * that has left may rejoin with the same cluster id. But if its servers start again with empty data directories, they
 * get a new cluster id, and so need a new group number. An operator can *give up* a group, which declares it
 * permanently dead. Such a group can never rejoin.
 *
 * The access tokens are part of the configuration too. So all groups have the same tokens. A group starts serving only
 * after checking that it has the newest configuration, so it cannot start with outdated tokens.
 *
 * @module
 */
import { maxShardCount } from "../limits.ts";
import { continueHash, emptyHash } from "../values.ts";
import { tagOf } from "./hash_tags.ts";
import type { CborValue } from "../../raft/encoding/cbor.ts";
import { ShapeError } from "../../raft/encoding/fields.ts";
import {
  anyValue,
  boolean,
  checked,
  converted,
  fromValue,
  integer,
  type Layout,
  list,
  nullable,
  optional,
  struct,
  text,
  toValue,
} from "../../raft/encoding/layout.ts";
import { type KeptToken, type TokenCommand, TokenTable } from "../../raft/service/tokens.ts";
import { quote } from "../../raft/encoding/truncate.ts";
import { isSameOrSuccessor, type ServerCluster } from "../../raft/service/client/cluster_scope.ts";

/** Number of a group: 1 to 2^31; 0 means no group. */
export type GroupId = number;

/** The addresses of each group's servers, `HOST:PORT`. */
export type Groups = Readonly<Record<GroupId, readonly string[]>>;

/** The owner of a shard that belongs to no group. */
export const noGroup: GroupId = 0;

/** The largest valid group number. */
export const maxGroupId = 2 ** 31;

/**
 * The group number that is reserved for a backup. During a restore, the backup acts as a group, and the groups of the
 * new store fetch their shards from it; see `shards/client/backup.ts`.
 */
export const backupGroup: GroupId = maxGroupId;

/** Default number of shards. */
export const defaultShardCount = 256;

export { maxShardCount };

/** Limits on the number of groups, the servers per group, and the characters in a server's address. */
const maxGroups = 1024;
export const maxServersPerGroup = 16;
export const maxAddressLength = 256;

/** The owners of the shards, and their addresses. */
export interface Placement {
  /** The owner of each shard: a group in `groups`, or {@link noGroup}. */
  readonly shards: readonly GroupId[];
  /** The groups. */
  readonly groups: Groups;
}

/** A current or former group of the store. */
export interface KnownGroup {
  /**
   * The id of the group's cluster. It is empty if the group's servers were not asked for their identity when the group
   * joined. A recovered or adopted group replaces it.
   */
  readonly clusterId: string;
  /** The addresses of the group's servers. For a group that has left, these are the addresses at the time it left. */
  readonly servers: readonly string[];
  /** The number of the configuration in which the group was given up, or 0 if the group was not given up. */
  readonly givenUpAt: number;
}

/** A configuration. */
export interface ShardConfiguration extends Placement {
  /** 0 for the first configuration, which has no groups; each change adds 1. */
  readonly number: number;
  /**
   * The id of the sharded store, which is the same in all of its configurations. If the store was restored from a
   * backup, the id also names the earlier stores; see `store_identity.ts`.
   */
  readonly store: string;
  /** Present if the `{tag}` in a key selects its shard. The same in all configurations of a store. */
  readonly hashTags?: true;
  /** All groups that have ever joined, including those in `groups`. */
  readonly known: Readonly<Record<GroupId, KnownGroup>>;
  /** The access tokens. If the list is empty, all clients have all rights. */
  readonly tokens: readonly KeptToken[];
  /**
   * In a configuration without groups, this holds the last owner of each shard. It is null if the configuration has
   * groups, or if no group has ever joined.
   */
  readonly abandoned: readonly GroupId[] | null;
}

/**
 * Identifies a *copy*: the frozen data of a reassigned shard. The former owner keeps the copy until the new owner has
 * fetched it.
 */
export interface ShardCopy {
  /** The group that has the copy. */
  readonly group: GroupId;
  /** The number of the configuration that took the shard from that group. */
  readonly frozenAt: number;
}

/** The result of a change. */
export type ShardChange =
  /** A new configuration with the next number. */
  | { readonly kind: "changed"; readonly configuration: ShardConfiguration }
  /** The configuration is already as requested. */
  | { readonly kind: "unchanged"; readonly configuration: ShardConfiguration }
  | ShardRefusal;

/** Why a change is impossible. */
export type ShardRefusal =
  /** The request names no group, or the configuration has no groups, or the change would leave it without groups. */
  | { readonly kind: "noGroups" }
  /** The group has already joined. */
  | { readonly kind: "alreadyJoined"; readonly group: GroupId }
  /** The group is not in the configuration. */
  | { readonly kind: "unknownGroup"; readonly group: GroupId }
  /** A group must have servers. */
  | { readonly kind: "noServers"; readonly group: GroupId }
  /** The group's number or its list of servers is invalid, or there would be too many groups. */
  | { readonly kind: "invalidGroup"; readonly group: GroupId; readonly problem: string }
  /** A group with a different cluster id has used that group number. */
  | { readonly kind: "usedNumber"; readonly group: GroupId }
  /** The group was given up. */
  | { readonly kind: "givenUp"; readonly group: GroupId }
  /** A majority of the group's servers are unreachable or not ready. */
  | { readonly kind: "silentGroup"; readonly group: GroupId; readonly problem: string }
  /** A server does not belong to the group, or the group belongs to another store. */
  | { readonly kind: "foreignGroup"; readonly group: GroupId; readonly problem: string }
  /** The group cannot be given up, because a majority of its servers still answer. */
  | { readonly kind: "livingGroup"; readonly group: GroupId }
  /** A group that would receive shards does not answer, or has no leader that serves. */
  | { readonly kind: "silentReceiver"; readonly group: GroupId; readonly problem: string }
  /** The shards that a group would own exceed its quota. */
  | { readonly kind: "fullReceiver"; readonly group: GroupId; readonly bytes: number; readonly quotaBytes: number }
  /** A group that would receive shards may need cluster `version` for them, and only its operator may switch to it. */
  | { readonly kind: "outdatedReceiver"; readonly group: GroupId; readonly version: number }
  /** There is no shard with that number. */
  | { readonly kind: "unknownShard"; readonly shard: number }
  /** The requested change to the access tokens is invalid. */
  | { readonly kind: "invalidToken"; readonly problem: string };

/**
 * The error message for a client that tries to manage access tokens as in an unsharded cluster. The controller and the
 * groups both refuse such commands.
 */
export const tokensElsewhere =
  "a sharded store keeps its tokens in its configuration; use balsa shards token, or ShardTokens";

/** The name of the controller's cluster. */
export const controllerClusterName = "shard-controller";

/** Returns the name of a group's cluster. */
export function clusterNameOf(group: GroupId): string {
  return `shard-group-${group}`;
}

/** Returns the group whose cluster has this name, or null if it is not a group's name. */
export function groupOfCluster(clusterName: string): GroupId | null {
  const group = Number(/\d+$/.exec(clusterName)?.[0]);
  return clusterName === clusterNameOf(group) ? group : null;
}

/** Returns configuration 0. */
export function firstConfiguration(shardCount: number, store = "", hashTags = false): ShardConfiguration {
  const shards = new Array<GroupId>(shardCount).fill(noGroup);
  return { number: 0, store, shards, groups: {}, known: {}, tokens: [], abandoned: null, ...hashTags && { hashTags } };
}

/**
 * Returns the shard of a key: FNV-1a over its UTF-16 code units, modulo the number of shards. For a store that may have
 * hash tags, use {@link shardIn}.
 */
export function shardOf(key: string, shardCount: number): number {
  return (continueHash(emptyHash, key) >>> 0) % shardCount;
}

/** Returns the shard of a key in the store with this configuration. */
export function shardIn(configuration: ShardConfiguration, key: string): number {
  const { shards, hashTags } = configuration;
  return shardOf(hashTags ? tagOf(key) ?? key : key, shards.length);
}

/** Returns the shards that can have keys with this prefix, ascending. */
export function shardsWithPrefix(configuration: ShardConfiguration, prefix: string): number[] {
  const hasTag = configuration.hashTags && typeof prefix === "string" && tagOf(prefix) !== null;
  return hasTag ? [shardIn(configuration, prefix)] : [...configuration.shards.keys()];
}

/** Returns whether two configurations have the same store id and the same mapping from keys to shards. */
export function isSameStore(left: ShardConfiguration, right: ShardConfiguration): boolean {
  return left.store === right.store && left.shards.length === right.shards.length && left.hashTags === right.hashTags;
}

/** Returns the numbers of all groups, ascending. */
export function groupsOf({ groups }: Pick<Placement, "groups">): GroupId[] {
  return Object.keys(groups).map(Number).sort((left, right) => left - right);
}

/**
 * Assumes that the next configuration reassigns the shard, and returns the copy that the new owner must then fetch.
 * Returns null if the shard never had an owner.
 */
export function copyAfter({ number, shards, abandoned }: ShardConfiguration, shard: number): ShardCopy | null {
  const owner = shards[shard] ?? noGroup;
  if (owner !== noGroup) return { group: owner, frozenAt: number + 1 };
  // This configuration has no groups. Only a join can follow such a configuration, so there are never two in a row. If
  // the shard ever had an owner, this configuration is therefore the one that took the shard away.
  const last = abandoned?.[shard] ?? noGroup;
  return last === noGroup ? null : { group: last, frozenAt: number };
}

/** Returns whether a group owns the same shards in two configurations. */
export function ownsSame(group: GroupId, left: Placement, right: Placement): boolean {
  return left.shards.every((owner, shard) => (owner === group) === (right.shards[shard] === group));
}

/** Returns whether a group was given up, as of this configuration. */
export function isGivenUp({ known }: Pick<ShardConfiguration, "known">, group: GroupId): boolean {
  return (known[group]?.givenUpAt ?? 0) > 0;
}

/** Returns the number of the latest configuration that gave up a group, or 0 if no group was given up. */
export function lastGivenUpAt({ known }: Pick<ShardConfiguration, "known">): number {
  return Math.max(0, ...Object.values(known).map(({ givenUpAt }) => givenUpAt));
}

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
 * Changes the access tokens. Refuses if the configuration has no groups. In that case, {@link copyAfter} assumes that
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
export function successorProblem(previous: ShardConfiguration | null, next: ShardConfiguration): string | null {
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
  const isValid = hasGroups
    ? abandoned === null && !shards.includes(noGroup)
    : previous.abandoned === null && abandoned?.join() === previous.shards.join();
  if (isValid) return null;
  return hasGroups
    ? `configuration ${number} has groups, so every shard must have an owner and none may be abandoned`
    : `configuration ${number} has no groups, so it must follow one that has groups, and list the shards' last owners`;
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
  const [share, extra] = [Math.floor(shards.length / ids.length), shards.length % ids.length];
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

// The encoding of a configuration, at the controller and in a group's log.
//
// ```text
// configuration = [number, store, shards, groups, tokens, abandoned]
//   number     unsigned
//   store      a string that identifies the sharded store; the same in all its configurations
//   shards     an array of group numbers, one for each shard, 0 for none
//   groups     every group that has ever joined, ascending: [group, [address, …], clusterId, isActive, givenUpAt]
//                clusterId  a string, empty if it is not known
//                isActive   whether the group is in the configuration; only then can it own shards
//                givenUpAt  the number of the configuration that gave the group up; 0 for none
//   tokens     the access tokens, as in a snapshot: [name, hash in hexadecimal, read, write, admin, prefix | null]
//   abandoned  in a configuration without groups, the last owner of each shard, encoded like `shards`;
//              null if the configuration has groups, or if no group has ever joined
// In a store with hash tags, `true` is appended.
// ```

/** The number of a group. */
export const groupLayout: Layout<GroupId> = integer("a group's number", 1, maxGroupId);
/** The number of a group, or {@link noGroup}. */
export const ownerLayout: Layout<GroupId> = integer("a group's number", noGroup, maxGroupId);

const owners = checked(list(ownerLayout), ({ length }) => {
  const isValid = length > 0 && length <= maxShardCount;
  return !isValid && `a configuration must have 1 to ${maxShardCount} shards; it has ${length}`;
});

const storedConfiguration = struct({
  number: integer("a configuration's number"),
  store: text,
  shards: owners,
  rows: list(
    struct({
      group: groupLayout,
      servers: list(text),
      clusterId: text,
      isActive: boolean,
      givenUpAt: integer("givenUpAt"),
    }),
  ),
  tokens: converted(
    anyValue,
    (tokens: readonly KeptToken[]) => new TokenTable(tokens).toCbor(),
    (cbor) => TokenTable.fromCbor(cbor).tokens,
  ),
  abandoned: nullable(owners),
  hashTags: optional(checked(boolean, (flag) => !flag && "the flag for hash tags must be true or omitted"), false),
});

/** Encodes a configuration. */
export function configurationToCbor(configuration: ShardConfiguration): CborValue {
  const { groups, known, hashTags = false } = configuration;
  const rows = Object.entries(known).map(([id, row]) => ({
    ...row,
    group: Number(id),
    isActive: Object.hasOwn(groups, id),
  }));
  return toValue(storedConfiguration, { ...configuration, rows, hashTags });
}

/** Decodes a configuration; throws a `ShapeError` if it is invalid. */
export function configurationFromCbor(cbor: CborValue | undefined): ShardConfiguration {
  const { number, store, shards, rows, tokens, abandoned, hashTags } = fromValue(storedConfiguration, cbor);
  const groups: Record<GroupId, readonly string[]> = {};
  const known: Record<GroupId, KnownGroup> = {};
  for (const { group, isActive, ...row } of rows) {
    if (isActive) groups[group] = row.servers;
    known[group] = row;
  }
  checkOwners(shards, groups);
  checkOwners(abandoned ?? [], known);
  return { number, store, shards, groups, known, tokens, abandoned, ...hashTags && { hashTags } };
}

/** A configuration inside another format. It is read as one value, so the limit on a value's items applies to it. */
export const configurationLayout: Layout<ShardConfiguration> = converted(
  anyValue,
  configurationToCbor,
  configurationFromCbor,
);

/** Throws unless every owner is a key of `among`. */
function checkOwners(shards: readonly GroupId[], among: Readonly<Record<GroupId, unknown>>): void {
  const stray = shards.find((group) => group !== noGroup && !Object.hasOwn(among, group));
  if (stray !== undefined) throw new ShapeError(`group ${stray} owns a shard, but is not in the configuration`);
}
