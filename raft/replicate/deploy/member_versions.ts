/**
 * What the members' statuses say about their programs during a deploy.
 *
 * @module
 */
import type { ClusterStatus, ServiceStatus } from "../../server/status.ts";
import type { Trial } from "./rollout.ts";

/** A running voter, and its program. */
export interface Voter extends Pick<ServiceStatus, "id" | "memberId" | "role" | "lastApplied"> {
  /** The version of its program; 0 if it has none. */
  readonly version: number;
  /** Whether its program can run commands on its state. */
  readonly canRun: boolean;
  /** Its trial of the migration that its state still needs. */
  readonly trial: Trial;
}

/** Decodes the statistics that `ObjectMachine.statistics` writes. Other releases read them too, so their names stay. */
function voterOf({ id, memberId, role, lastApplied, figures }: ServiceStatus): Voter {
  const version = Number(figures.programVersion ?? 0);
  const canRun = figures.programProblem === undefined;
  return { id, memberId, role, lastApplied, version, canRun, trial: trialOf(figures.migrationTrial) };
}

/** A state that this release does not know counts as failed: the trial may have run, and proves nothing. */
function trialOf(value: number | string | undefined): Trial {
  if (value === undefined) return null;
  return value === "pending" || value === "passed" ? value : "failed";
}

function runningVoters({ voters, members }: ClusterStatus): Voter[] {
  return members.flatMap((member) => member.kind === "up" && voters.includes(member.id) ? [member.status] : [])
    .filter(({ state }) => state === "running")
    .map(voterOf);
}

/** Whether a majority of the voters run `version` of the program, or a later one. */
export function hasMajority(cluster: ClusterStatus, version: number): boolean {
  return runningVoters(cluster).filter((voter) => voter.version >= version).length > cluster.voters.length / 2;
}

/**
 * Whether a leader with a program before `version` is likely to stay. One that cannot run commands gives way as soon
 * as a majority runs `version`.
 */
export function keepsOlderLeader(cluster: ClusterStatus, version: number): boolean {
  const leader = runningVoters(cluster).find((voter) => voter.role === "leader" && voter.version < version);
  if (leader === undefined) return false;
  return leader.canRun || !hasMajority(cluster, version);
}

/** Returns the other voters that run exactly `version` of the program. */
export function peersWith(cluster: ClusterStatus, version: number): Voter[] {
  return runningVoters(cluster).filter((voter) => voter.id !== cluster.self && voter.version === version);
}

/** Returns the member id of another voter that can migrate to `version`, and has made no trial. */
export function untriedPeerIn(cluster: ClusterStatus, version: number): string | undefined {
  return peersWith(cluster, version)
    .filter(({ canRun }) => canRun)
    .filter(({ trial }) => trial === null || trial === "pending")
    .sort((one, other) => other.lastApplied - one.lastApplied)[0]?.memberId;
}

/**
 * Returns the member id of another voter that can run commands on a state that requires the version `required`. It
 * prefers a voter whose program has that version, so that no migration is needed, and then the voter that has applied
 * the most entries. A voter that would migrate must have a version less than `below`.
 */
export function transfereeIn(
  cluster: ClusterStatus,
  required: number,
  below = Infinity,
): string | undefined {
  const canServe = (version: number): boolean => {
    if (version === required) return true;
    return version > required && version < below && hasMajority(cluster, version);
  };
  return runningVoters(cluster)
    .filter((voter) => voter.id !== cluster.self && voter.canRun)
    .filter((voter) => canServe(voter.version))
    .sort((one, other) => one.version - other.version || other.lastApplied - one.lastApplied)[0]?.memberId;
}
