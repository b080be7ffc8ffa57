/**
 * Collects the status of all groups in a configuration from their servers, and determines which groups are waiting and
 * why.
 *
 * @module
 */
import type { Connections } from "../connections.ts";
import {
  backupGroup,
  clusterNameOf,
  copyAfter,
  type GroupId,
  groupsOf,
  isGivenUp,
  noGroup,
  type ShardConfiguration,
  type ShardCopy,
} from "../config.ts";
import { type ConfigurationAt, type Gain, gainOf } from "./state.ts";
import type { ShardGroupMachine } from "./machine.ts";
import { type GroupStatus, groupStatusFromReply, groupStatusRequest, type ShardStatus } from "../protocol.ts";
import { CborError } from "../../../raft/encoding/cbor.ts";
import { ShapeError } from "../../../raft/encoding/fields.ts";
import type { ReplicatedStatus } from "../../../raft/embed/replicated_state_machine.ts";

/** The report of a group. */
export interface GroupReport {
  /** The group. */
  readonly group: GroupId;
  /** The status of each server, in the order of their addresses. An entry is null if that server has not answered. */
  readonly servers: readonly (GroupStatus | null)[];
  /**
   * The status of the most up-to-date server, preferring the leader. It is null if no server has responded. A server is
   * ignored if its cluster id differs from the one in the configuration, as happens when the group's data directories
   * have been replaced.
   */
  readonly latest: GroupStatus | null;
}

/** Describes what a group is waiting for. */
export interface GroupWait {
  /** The group. */
  readonly group: GroupId;
  /** The group from which the shards must be fetched, or null if the wait is not for shards. */
  readonly for: GroupId | null;
  /** The shards that the group is waiting for, in ascending order. */
  readonly shards: readonly number[];
  /** Bytes of these shards that have arrived. */
  readonly bytes: number;
  /** Total bytes of these shards, as reported by the group that they are fetched from. */
  readonly allBytes: number;
  /** Why the group must wait, as a message for operators. It is empty if the move is making progress. */
  readonly reason: string;
  /** The unreachable group that causes the wait, or null if the wait has another cause. */
  readonly silent: GroupId | null;
}

/**
 * Queries all servers of all groups concurrently, each with the same timeout. Also queries a group that has left if
 * another group is waiting for it.
 */
export async function reportsOf(
  configuration: ShardConfiguration,
  connections: Connections,
  timeoutMs: number,
): Promise<GroupReport[]> {
  const reports = new Map<GroupId, GroupReport>();
  // If all groups have left, query the shards' last owners: they either have the data or are still fetching it.
  const { abandoned } = configuration;
  let groups = abandoned === null
    ? groupsOf(configuration)
    : [...new Set(abandoned)].filter((group) => group !== noGroup);
  while (groups.length > 0) {
    const asked = await Promise.all(
      groups.map((group) => reportOf(configuration, group, connections, timeoutMs)),
    );
    for (const report of asked) reports.set(report.group, report);
    const waitedFor = new Set(asked.flatMap(({ latest }) => gainingOf(latest).map(({ peer }) => peer)));
    groups = [...waitedFor].filter((group) => !reports.has(group) && !isGivenUp(configuration, group));
  }
  return [...reports.values()].sort((left, right) => left.group - right.group);
}

/** Queries all servers of a group for their status. This also works for a group that has left. */
export async function reportOf(
  { known }: Pick<ShardConfiguration, "known">,
  group: GroupId,
  connections: Connections,
  timeoutMs: number,
): Promise<GroupReport> {
  const { servers: addresses = [], clusterId = "" } = known[group] ?? {};
  const servers = await Promise.all(addresses.map((address) => askStatus(group, address, connections, timeoutMs)));
  const [latest = null] = servers
    .filter((status) => status?.group === group && (clusterId === "" || status.clusterId === clusterId))
    .sort((left, right) => rank(right) - rank(left));
  return { group, servers, latest };
}

/**
 * Returns everything that keeps groups from serving their shards: which groups are waiting, for which other group, and
 * why.
 */
export function waitsOf(reports: readonly GroupReport[], configuration: ShardConfiguration): GroupWait[] {
  return reports.flatMap((report): GroupWait[] => {
    const { group, latest } = report;
    if (latest === null) {
      const { groups, abandoned } = configuration;
      const isNeeded = Object.hasOwn(groups, group) || abandoned?.includes(group);
      return isNeeded ? [{ ...waitFor(group, silenceOf(report)), silent: group }] : [];
    }
    const waits = [...Map.groupBy(gainingOf(latest), ({ peer }) => peer)].map(([peer, rows]): GroupWait => {
      const other = reports.find((one) => one.group === peer);
      const reason = silenceOf(other);
      const shards = rows.map(({ shard }) => shard);
      const atSource = other?.latest?.shards.filter(({ shard, state }) =>
        shards.includes(shard) && state !== "gaining"
      );
      return {
        group,
        for: peer,
        shards,
        bytes: bytesOf(rows),
        allBytes: bytesOf(atSource ?? []),
        reason,
        silent: reason === "" ? null : peer,
      };
    });
    const { problem, number, isServing } = latest;
    const lateness = number === configuration.number
      ? ""
      : number < configuration.number
      ? `it is at configuration ${number}, not ${configuration.number}`
      : `it is at configuration ${number}, but the controller is only at ${configuration.number}`;
    const reason = problem || lateness || (isServing ? "" : "it has no leader that is serving requests");
    return reason === "" ? waits : [waitFor(group, reason), ...waits];
  });
}

/** Creates a {@link GroupWait} for a group that is waiting for something other than shards. */
export function waitFor(group: GroupId, reason: string): GroupWait {
  return { group, for: null, shards: [], bytes: 0, allBytes: 0, reason, silent: null };
}

/** Describes a wait as a sentence without a final period. */
export function waitText({ group, for: other, shards, reason }: GroupWait): string {
  if (other === null) return `group ${group}: ${reason}`;
  const [first, second] = shards;
  const which = shards.length === 1
    ? `shard ${first}`
    : `${shards.length} shards (${first}, ${second}${shards.length > 2 ? ", …" : ""})`;
  const owner = other === backupGroup ? "the backup" : `group ${other}`;
  return `group ${group} waits for ${which} of ${owner}${reason === "" ? "" : `: ${reason}`}`;
}

function gainingOf(status: GroupStatus | null): GroupStatus["shards"] {
  return status?.shards.filter(({ state }) => state === "gaining") ?? [];
}

function bytesOf(rows: GroupStatus["shards"]): number {
  return rows.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** Returns why a group's status is unknown; empty if it is known. */
export function silenceOf(report: GroupReport | undefined): string {
  if (report === undefined || report.latest !== null) return "";
  return report.servers.some((status) => status !== null)
    ? "its servers have different data directories than when it joined"
    : "none of its servers answers";
}

/** Returns the status of one server of a group, or null if it does not answer. */
export async function askStatus(
  group: GroupId,
  address: string,
  connections: Connections,
  timeoutMs: number,
): Promise<GroupStatus | null> {
  const reply = await connections.ask({ address, clusterName: clusterNameOf(group) }, groupStatusRequest, timeoutMs);
  if (reply === null) return null;
  try {
    return groupStatusFromReply(reply);
  } catch (error) {
    if (error instanceof ShapeError || error instanceof CborError) return null;
    throw error;
  }
}

/**
 * Ranks a server's status. The criteria, in order of priority: the server has a later configuration; it is the serving
 * leader; it has no shard left to fetch.
 */
function rank(status: GroupStatus | null): number {
  if (status === null) return -1;
  return 4 * status.number + (status.isServing ? 2 : 0) + (gainingOf(status).length === 0 ? 1 : 0);
}

// The code below determines which data is lost when an operator gives up a group, that is, declares it permanently
// dead. Some shards lose all their data, and other shards lose only the writes made
// since the dead group became their owner.
//
// The configurations list the successive owners of a shard, and each owner may still be waiting to fetch the shard from
// its predecessor. So the owners are queried from the newest to the oldest, until one of them has the data. If that
// group became the owner later than the dead group, the shard loses nothing.

/** A shard that loses its newest data if a group is given up. */
export interface ShardLoss {
  /** The shard. */
  readonly shard: number;
  /**
   * The earlier owner that still has an old copy of the shard. The shard continues from that copy, and all later writes
   * are lost. If no group has a copy, this is null and the shard starts empty.
   */
  readonly from: GroupId | null;
  /** Whether the group `from` is unreachable too, so that it is unknown whether it has the data. */
  readonly isUncertain: boolean;
}

/** The input of {@link lossOf}. */
interface LossContext {
  /** The newest configuration. */
  readonly newest: ShardConfiguration;
  /** All configurations. */
  readonly at: ConfigurationAt;
  /** Returns a group's status as reported by its serving leader, or null if the group has no serving leader. */
  readonly statusOf: (group: GroupId) => Promise<GroupStatus | null>;
}

/**
 * Whether a current or former owner of a shard has the shard's data. A former owner keeps the data as a frozen *copy*
 * until the next owner has fetched it.
 */
type CopyState =
  /** The group has the shard, or the copy. */
  | "here"
  /** The group has not yet received the shard from the previous owner. */
  | "coming"
  /** The next owner has fetched the copy. */
  | "gone"
  /** The group does not answer. */
  | "silent"
  /** The group was given up, or is the group whose loss is being assessed. */
  | "lost";

/** Returns what a shard would lose if the group `dead` were given up; null if it would lose nothing. */
export async function lossOf(
  shard: number,
  dead: GroupId,
  { newest, at, statusOf }: LossContext,
): Promise<ShardLoss | null> {
  const owners: { readonly group: GroupId; readonly state: CopyState }[] = [];
  for (let copy = copyAfter(newest, shard); copy !== null;) {
    const { group } = copy;
    const isDead = group === dead || isGivenUp(newest, group);
    const status = isDead ? null : await statusOf(group);
    // The usual case: the owner serves the shard.
    if (owners.length === 0 && status !== null && isServed(status, shard, newest)) return null;
    const gain = await gainOf(shard, copy, at);
    const state = isDead ? "lost" : status === null ? "silent" : stateOf(status, shard, copy, gain);
    owners.push({ group, state });
    if (state === "here" || state === "gone") break;
    copy = gain.source;
  }
  if (!owners.some(({ group }) => group === dead)) return null;
  const holder = owners.find(({ state }) => state === "here" || state === "silent");
  return { shard, from: holder?.group ?? null, isUncertain: holder?.state === "silent" };
}

function isServed({ number, shards }: GroupStatus, shard: number, newest: ShardConfiguration): boolean {
  return number >= newest.number && shards.some((row) => row.shard === shard && row.state === "serving");
}

function stateOf(
  { number, shards }: GroupStatus,
  shard: number,
  { frozenAt }: ShardCopy,
  { gainedAt, source }: Gain,
): CopyState {
  const rows = shards.filter((row) => row.shard === shard);
  if (rows.some((row) => row.state === "lost" && row.frozenAt === frozenAt)) return "here";
  if (number < gainedAt) return "coming";
  const [current] = rows.filter(({ state }) => state !== "lost");
  if (current?.state === "serving" && number < frozenAt) return "here";
  // The group may have owned the shard more than once. It may still be fetching the shard for an earlier period of
  // ownership, and will fetch `source` only afterwards. That case also counts as "coming".
  return current?.state === "gaining" && source !== null && current.frozenAt <= source.frozenAt ? "coming" : "gone";
}

// The status of a shard group, as seen by one of its servers.

/** Returns the group's status. `server` holds the fields that are not part of the replicated state. */
export function groupStatusOf(
  server: Pick<GroupStatus, "id" | "clusterId" | "problem">,
  machine: ShardGroupMachine,
  node: ReplicatedStatus,
): GroupStatus {
  const { group, number, state } = machine;
  const shards: ShardStatus[] = [
    ...[...state.serving].map(([shard, hosted]): ShardStatus => {
      const { keys } = hosted.store.figures();
      const { to: peer = noGroup, frozenAt = 0 } = state.leaving.get(shard) ?? {};
      return { shard, state: frozenAt === 0 ? "serving" : "lost", keys, bytes: hosted.bytesIn(state), peer, frozenAt };
    }),
    ...[...state.gaining].map(([shard, copy]): ShardStatus => (
      { shard, state: "gaining", keys: 0, bytes: copy.bytes, peer: copy.source.group, frozenAt: copy.source.frozenAt }
    )),
    ...[...state.frozen.values()].map(({ shard, hosted, to, frozenAt }): ShardStatus => {
      const { keys } = hosted.store.figures();
      return { shard, state: "lost", keys, bytes: hosted.bytesIn(state), peer: to, frozenAt };
    }),
  ];
  return {
    ...server,
    group,
    store: state.configuration?.store ?? "",
    role: node.role,
    number,
    isServing: node.role === "leader" && machine.isOpenIn(node.currentTerm),
    obligations: state.obligations.size,
    logBytes: node.storage.logBytes,
    snapshotBytes: node.storage.snapshotBytes,
    shards: shards.sort((left, right) => left.shard - right.shard),
  };
}
