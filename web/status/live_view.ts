/**
 * Pure functions that turn a cluster status into the text of the status page.
 *
 * @module
 */
import { linkName, type NodeFrame } from "../common/tape.ts";
import type { ClusterStatus, MemberReport, ServiceStatus } from "../../raft/server/status.ts";

/** A summary of the cluster's health. */
export interface Verdict {
  /** The text of the summary. */
  readonly text: string;
  /**
   * `good` if all members are healthy, `bad` if the cluster is unavailable or refuses writes, and otherwise `warning`.
   */
  readonly kind: "good" | "warning" | "bad";
}

const number = new Intl.NumberFormat("en");

/**
 * The shares of its quota at which a store is nearly full, as in the alert for Prometheus, and full. It stops short of
 * its quota, by less than the size of the write that it refuses.
 */
const usage = { nearlyFull: 0.9, full: 0.99 };

/** Returns a member's status if it is running, otherwise null. */
function running(report: MemberReport): ServiceStatus | null {
  return report.kind === "up" && report.status.state === "running" ? report.status : null;
}

/**
 * Returns the leader with the highest term. Any leader with a lower term has been deposed, but does not know it yet.
 */
export function leaderOf({ members }: ClusterStatus): ServiceStatus | null {
  const leaders = members.map(running).filter((status) => status?.role === "leader");
  return leaders.reduce((one, other) => (one?.term ?? -1) > (other?.term ?? -1) ? one : other, null) ?? null;
}

/** Converts a member's report into the node state that the drawing of the cluster (`stage.ts`) needs. */
export function frameOf(report: MemberReport): NodeFrame {
  const status = report.kind === "up" ? report.status : null;
  const { state = "", role = "", term = 0, commitIndex = 0, snapshotIndex = 0 } = status ?? {};
  return {
    atMs: 0,
    power: status === null ? "silent" : state === "running" || state === "waiting" ? "on" : "stopped",
    role: role === "leader" || role === "candidate" || role === "preCandidate" ? role : "follower",
    term,
    votedFor: null,
    votes: {},
    runs: [],
    last: commitIndex,
    commit: commitIndex,
    snapshot: snapshotIndex,
    timeout: null,
  };
}

/**
 * Returns the links to show as down. The state of most links cannot be observed, because followers connect to each
 * other only on demand. So this function infers the result from what the *reporting node* sees, which is the node that
 * serves the page.
 *
 * For each member that does not answer the reporting node, there are two cases. If the leader is still connected to the
 * member, only the link between the member and the reporting node is shown as down. Otherwise all of the member's links
 * are shown as down.
 */
export function cutLinks(cluster: ClusterStatus): string[] {
  const { self, members } = cluster;
  const leader = leaderOf(cluster);
  const isLost = (id: string): boolean => leader?.peers.some((peer) => peer.id === id && !peer.connected) ?? true;
  return members.filter(({ kind }) => kind === "down").flatMap(({ id }) => {
    const others = isLost(id) ? members.map((member) => member.id) : [self];
    return others.filter((other) => other !== id).map((other) => linkName(id, other));
  });
}

/** Joins words: "a", "a and b", "a, b and c". */
function listed(words: readonly string[]): string {
  return words.length < 2 ? words.join("") : `${words.slice(0, -1).join(", ")} and ${words.at(-1)}`;
}

/** Returns the status of a member that follows a leader which does not answer the reporting node. */
function witnessOf({ members }: ClusterStatus): ServiceStatus | null {
  const isSilent = (name: string): boolean => members.some(({ id, kind }) => id === name && kind === "down");
  return members.map(running).find((status) =>
    status?.peers.some(({ id, connected }) => id === status.leader && connected && isSilent(id))
  ) ?? null;
}

/** Returns the leader's name, even if the leader does not answer the reporting node. */
export function leaderNameOf(cluster: ClusterStatus): string | null {
  return leaderOf(cluster)?.id ?? witnessOf(cluster)?.leader ?? null;
}

/** Returns the members that run, including those that only other members reach. */
function runningMembers(cluster: ClusterStatus): MemberReport[] {
  const followers = leaderOf(cluster)?.peers.filter(({ connected }) => connected) ?? [];
  const reached = [leaderNameOf(cluster), ...followers.map(({ id }) => id)];
  return cluster.members.filter((member) =>
    member.kind === "up" ? running(member) !== null : reached.includes(member.id)
  );
}

/** Returns the page title, which states how many members are running. */
export function summaryOf(cluster: ClusterStatus): string {
  return `${runningMembers(cluster).length} of ${cluster.members.length} running`;
}

/** Describes the cluster's health in a sentence or two. */
export function verdictOf(cluster: ClusterStatus): Verdict {
  const verdicts = [...quotaVerdicts(cluster), ...memberVerdicts(cluster), availabilityOf(cluster)];
  const worst = (["bad", "warning"] as const).find((kind) => verdicts.some((verdict) => verdict.kind === kind));
  return { text: verdicts.map(({ text }) => text).join(" "), kind: worst ?? "good" };
}

function quotaVerdicts(cluster: ClusterStatus): Verdict[] {
  const { storeBytes, quotaBytes } = latestFiguresOf(cluster);
  const share = Number(quotaBytes) > 0 ? Number(storeBytes) / Number(quotaBytes) : 0;
  if (!(share >= usage.nearlyFull)) return [];
  const isFull = share >= usage.full;
  const text = `The store is ${isFull ? "full" : "nearly full"}: it uses ${bytes(Number(storeBytes))} of ` +
    `${bytes(Number(quotaBytes))}, and refuses writes that do not fit. Delete data, or raise the quota.`;
  return [{ text, kind: isFull ? "bad" : "warning" }];
}

/** Reports the members that run and answer, but do not work as they should. */
function memberVerdicts({ members }: ClusterStatus): Verdict[] {
  return members.flatMap((member): Verdict[] => {
    const status = running(member);
    if (status === null || problemOf(member) === "") return [];
    if (!status.isDiskFull) return [{ text: `${member.id} needs attention; see below.`, kind: "warning" }];
    return [{ text: `${member.id} has a full disk.`, kind: status.role === "leader" ? "bad" : "warning" }];
  });
}

function availabilityOf(cluster: ClusterStatus): Verdict {
  const { self, voters, nonVoters = [], members } = cluster;
  const own = members.find(({ id }) => id === self);
  if (own?.kind === "up" && own.status.state === "waiting") return { text: own.status.waiting, kind: "bad" };
  const present = runningMembers(cluster);
  const votes = present.filter(({ id }) => voters.includes(id)).length;
  const majority = Math.floor(voters.length / 2) + 1;
  const label = ({ id }: MemberReport): string => nonVoters.includes(id) ? `${id} (non-voter)` : id;
  const silent = members.filter(({ kind }) => kind === "down").map(label);
  const idle = members.flatMap((member) => member.kind === "up" && running(member) === null ? [member] : []);
  const stopped = idle.filter(({ status }) => status.state !== "waiting").map(label);
  const waiting = idle.filter(({ status }) => status.state === "waiting");
  const absent = listed([
    ...(silent.length === 0 ? [] : [`${listed(silent)} ${silent.length === 1 ? "does" : "do"} not answer ${self}`]),
    ...(stopped.length === 0 ? [] : [`${listed(stopped)} ${stopped.length === 1 ? "has" : "have"} stopped`]),
    ...waiting.map((member) => `${label(member)} runs but is waiting`),
  ]);
  const leader = leaderOf(cluster);
  const witness = witnessOf(cluster);
  if (leader === null && witness !== null) {
    return {
      text: `${absent}. ${witness.id} reports that ${witness.leader} leads term ${witness.term}.`,
      kind: "warning",
    };
  }
  if (votes < majority) {
    const needed = `${majority} of its ${voters.length} voters are running and can reach each other`;
    return { text: `No majority: ${absent}. The cluster accepts no writes until ${needed}.`, kind: "bad" };
  }
  if (leader === null) {
    const why = absent === "" ? "" : `${absent}. `;
    return { text: `${why}The cluster has no leader at the moment; the members are electing one.`, kind: "bad" };
  }
  const leads = `${leader.id} leads term ${leader.term}`;
  const unreached = present.filter(({ kind }) => kind === "down").map(label);
  if (unreached.length > 0) {
    return { text: `${absent}. ${leads}, and is connected to ${listed(unreached)}.`, kind: "warning" };
  }
  if (absent !== "" && votes === voters.length && nonVoters.length > 0) {
    return { text: `${absent}. All voters answer: ${leads}.`, kind: "warning" };
  }
  if (absent !== "") return { text: `${absent}. The others still form a majority: ${leads}.`, kind: "warning" };
  const all = members.length === 1 ? "The only member answers" : `All ${members.length} members answer`;
  return { text: `${all}; ${leads}.`, kind: "good" };
}

/** Describes the changes between two statuses. */
export function changesBetween(before: ClusterStatus, now: ClusterStatus): string[] {
  const found: string[] = [];
  for (const member of now.members) {
    const earlier = before.members.find(({ id }) => id === member.id);
    if (earlier === undefined) found.push(`${member.id} is a member`);
    else if (earlier.kind !== member.kind) {
      found.push(member.kind === "up" ? `${member.id} answers again` : `${member.id} does not answer`);
    }
  }
  for (const { id } of before.members) {
    if (!now.members.some((member) => member.id === id)) found.push(`${id} is no longer a member`);
  }
  const old = leaderOf(before);
  const leader = leaderOf(now);
  if (leaderNameOf(now) === null && leaderNameOf(before) !== null) found.push("No leader");
  if (leader !== null && (leader.id !== old?.id || leader.term !== old.term)) {
    found.push(`${leader.id} leads term ${leader.term}`);
  }
  return found;
}

/** Returns the reason a member needs attention, or an empty string. */
export function problemOf(report: MemberReport): string {
  if (report.kind === "down") return report.reason;
  const { state, waiting, leader, isDiskFull, notReady, figures } = report.status;
  if (state === "waiting") return waiting;
  if (state !== "running") return `The node has ${state}; see its log for the reason`;
  if (isDiskFull) return "The disk is full: the node accepts no writes until space is freed";
  // The page reports a missing leader once, not for each member.
  return notReady && leader !== null ? `Not ready: ${notReady}` : String(figures.moveProblem ?? "");
}

/**
 * Returns the number of keys as the most up-to-date member reports it; null if the state machine is not a key-value
 * store.
 */
export function keyCountOf(cluster: ClusterStatus): number | null {
  const { keys, openKvKeys = 0 } = latestFiguresOf(cluster);
  return keys === undefined ? null : Number(keys) + Number(openKvKeys);
}

function latestFiguresOf({ members }: ClusterStatus): ServiceStatus["figures"] {
  const statuses = members.flatMap((member) => running(member) ?? []);
  return statuses.sort((one, other) => other.lastApplied - one.lastApplied)[0]?.figures ?? {};
}

/**
 * Returns how many calls per second the members answered between two statuses. Returns null if `now` is not later than
 * `before`.
 */
export function callRateBetween(before: ClusterStatus, now: ClusterStatus): number | null {
  if (now.atMs <= before.atMs) return null;
  const earlier = new Map(before.members.map((member) => [member.id, running(member)?.calls]));
  let calls = 0;
  for (const member of now.members) {
    const from = earlier.get(member.id);
    const to = running(member)?.calls;
    // A member that has restarted counts from 0 again.
    if (from !== undefined && to !== undefined) calls += to < from ? to : to - from;
  }
  return 1_000 * calls / (now.atMs - before.atMs);
}

/** Returns a member's statistics as pairs of label and formatted value. */
export function statisticsOf(status: ServiceStatus, cluster: ClusterStatus): [name: string, value: string][] {
  const committed = Math.max(...cluster.members.map((member) => running(member)?.commitIndex ?? 0));
  const { storeBytes, quotaBytes } = status.figures;
  const share = Number(quotaBytes) > 0 ? `, ${(100 * Number(storeBytes) / Number(quotaBytes)).toFixed(1)} %` : "";
  const store: [string, string][] = storeBytes === undefined ? [] : [["Store", bytes(Number(storeBytes)) + share]];
  const slots = status.maxConnections === 0 ? "" : ` of ${number.format(status.maxConnections)}`;
  return [
    ["Committed", `entry ${number.format(status.commitIndex)}`],
    ["Commit lag", entries(committed - status.commitIndex)],
    ["Apply lag", entries(status.commitIndex - status.lastApplied)],
    ["Log", bytes(status.logBytes)],
    ["Snapshot", status.snapshotIndex === 0 ? "none" : bytes(status.snapshotBytes)],
    ...store,
    ["Client connections", number.format(status.connections) + slots],
    ["fsync p99", status.syncP99Ms === 0 ? "none recently" : milliseconds(status.syncP99Ms)],
  ];
}

function entries(count: number): string {
  return count === 0 ? "none" : `${number.format(count)} ${count === 1 ? "entry" : "entries"}`;
}

function milliseconds(ms: number): string {
  return `${ms.toFixed(ms < 10 ? 2 : 0)} ms`;
}

function bytes(count: number): string {
  const power = count < 1024 ? 0 : Math.min(4, Math.floor(Math.log2(count) / 10));
  return `${(count / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}
