/**
 * Makes membership changes on the leader, either automatically or at an operator's request. `next_membership.ts`
 * decides which change to make. This module collects the facts for that decision and proposes the change.
 *
 * @module
 */
import { rejoinAdvice, saveAdvice } from "../common/ports/advice.ts";
import { isJoint, isNonVoter, membersOf } from "../core/configuration.ts";
import { type LogIndex, nameOf, type NodeId } from "../core/types.ts";
import { nonVotersSince } from "../core/version.ts";
import type { KnownCluster } from "./known_cluster.ts";
import { LeaderPreference } from "./leader_preference.ts";
import {
  type CatchUpRound,
  changedMembership,
  delayedText,
  hasNonVoter,
  type LeaderView,
  nextMembership,
  nextRound,
  validateChange,
  withVersion,
} from "./next_membership.ts";
import { hasLeft } from "./own_address.ts";
import {
  type MemberChange,
  type MemberProgress,
  type MemberReply,
  NodeClient,
  portClosed,
  type Refused,
} from "./protocol.ts";
import { StalledLeader } from "./stalled_leader.ts";
import type { Successors } from "./successors.ts";
import type { ManagedNode, VersionObstacle } from "../node/contracts/members_port.ts";
import type { NodeStatus } from "../node/contracts/status.ts";
import type { ProposeOutcome } from "../node/pending/commands.ts";
import { sleep } from "../common/ports/clock.ts";
import type { HelloReply } from "../wire/hello.ts";
import type { TcpTransport } from "../wire/tcp_transport.ts";

/** Changes the membership while its node is the leader. */
export class MembershipManager {
  readonly #cluster: KnownCluster;
  readonly #node: ManagedNode;
  /** Tracks which members are connected, and at which addresses. */
  readonly #transport: TcpTransport;
  readonly #preference: LeaderPreference;
  readonly #successors: Successors;
  readonly #stalledLeader: StalledLeader;
  /** When preferred nodes may next be asked to lead, in monotonic milliseconds; Infinity while they are being asked. */
  #askPreferredAtMs = -Infinity;
  /** Handshake replies, keyed by address. Each came from an unexpected node when this node dialled a member. */
  readonly #found = new Map<string, { readonly reply: HelloReply; readonly atMs: number }>();
  /**
   * The last log index at the previous {@link tick}, or Infinity if this node was not the leader then. A learner that
   * has reached this index has caught up.
   */
  #formerLastIndex: LogIndex = Infinity;
  /** The current round of each learner. Empty unless this node leads. */
  #rounds = new Map<NodeId, CatchUpRound>();
  #isAskingLearners = false;
  /** The current term, and when it was first seen, in monotonic milliseconds. */
  #latestTerm = { term: -1, sinceMs: 0 };

  #versionProblem = "";
  /**
   * For each version above the cluster's: since when all members have supported it, in monotonic milliseconds. Each
   * call of {@link raiseVersion} updates all entries.
   */
  readonly #supportedSinceMs = new Map<number, number>();
  /** The upgrade delay, in milliseconds; 0 until {@link raiseVersion} is called with one. */
  #delayMs = 0;

  /** The node need not be the leader yet. */
  constructor(cluster: KnownCluster, node: ManagedNode, transport: TcpTransport, successors: Successors) {
    this.#cluster = cluster;
    this.#node = node;
    this.#transport = transport;
    this.#successors = successors;
    this.#stalledLeader = new StalledLeader(cluster, node, successors);
    this.#preference = new LeaderPreference(cluster.options.preferredLeaders ?? [], cluster.options.tell);
  }

  /** Records that this node dialled a member at `address`, and a different node sent `reply`. */
  answeredAt(address: string, reply: HelloReply): void {
    this.#found.set(address, { reply, atMs: this.#cluster.options.clock.monotonicMs() });
  }

  /** Starts the next automatic change if this node is the leader. Called once per election timeout. */
  tick(): void {
    const { version } = this.#cluster.options;
    const status = this.#node.status();
    this.#isNewTerm(status);
    if (status.role !== "leader") this.#supportedSinceMs.clear();
    if (status.role === "leader" && status.configuration.version > version) this.#transferToNewer(status);
    void this.#transferToPreferred(status);
    void this.#stalledLeader.tick();
    this.#advanceRounds(status);
    if (isSettled(status)) {
      this.#startNextChange(this.#view(status));
      void this.#promoteLearner(status);
    }
    this.#formerLastIndex = status.role === "leader" ? status.last.index : Infinity;
  }

  /** Asks the learners that have the log whether they can serve, and promotes one that can. */
  async #promoteLearner(asked: NodeStatus): Promise<void> {
    const candidates = this.#learnersWithLog(asked);
    if (candidates.length === 0 || this.#isAskingLearners) return;
    this.#isAskingLearners = true;
    const able = await this.#successors.find(candidates, ["older"]);
    this.#isAskingLearners = false;
    const status = this.#node.status();
    if (able !== null && isSettled(status)) this.#startNextChange(this.#view(status, able));
  }

  /** Returns the learners that await a vote, and whose log is at most one election timeout behind or keeps up. */
  #learnersWithLog({ configuration, progress }: NodeStatus): NodeId[] {
    return progress
      .filter(({ id }) => configuration.learners.includes(id) && !isNonVoter(configuration, id) && this.#isHeard(id))
      .filter(({ id, matchIndex }) => matchIndex >= this.#formerLastIndex || this.#rounds.get(id)?.keepsUp === true)
      .map(({ id }) => id);
  }

  #startNextChange(view: LeaderView): void {
    const { tell } = this.#cluster.options;
    const node = this.#node;
    const next = nextMembership(view);
    if (next === null) return;
    // If the change removes this leader, transfer leadership first, so that clients need not wait for an election.
    const isRemoved = !next.membership.voters.includes(node.id);
    const remaining = next.membership.voters.filter((id) => view.configuration.voters.includes(id));
    if (isRemoved && remaining.some(view.isHeard)) return void node.handOver();
    node.changeConfiguration(next.membership, ({ kind }) => {
      if (kind === "accepted") tell?.("membersChanged", next.reason);
    });
  }

  #advanceRounds({ configuration, progress, last }: NodeStatus): void {
    const { electionTimeoutMs } = this.#cluster.options;
    const learners = progress.filter(({ id }) => configuration.learners.includes(id));
    this.#rounds = new Map(
      learners.map((
        { id, matchIndex },
      ) => [id, nextRound(this.#rounds.get(id), matchIndex, last.index, electionTimeoutMs)]),
    );
  }

  /**
   * A message saying that a change is pending. It is empty unless this node leads and its latest configuration is
   * uncommitted or joint.
   */
  get pendingChange(): string {
    const status = this.#node.status();
    return status.role === "leader" && !isSettled(status) ? "a change of members is not committed yet" : "";
  }

  /** Returns the replication progress of the other members; empty if this node is not the leader. */
  progress(): MemberProgress[] {
    return this.#node.status().progress.map(({ id, matchIndex }) => ({
      id,
      matchIndex,
      isHeard: this.#isHeard(id),
    }));
  }

  /**
   * Makes a change requested by an operator or by the member `requester`. The reply "done" means that the change has
   * started. For the action "lead", it means that the transfer is complete.
   */
  async change(change: MemberChange, requester: NodeId): Promise<MemberReply> {
    const node = this.#node;
    const status = node.status();
    if (status.role !== "leader") return this.#notLeader(status.leader);
    const isOwn = change.name === nameOf(node.id);
    if (change.action === "lead") return await this.#lead(change.name, status);
    // Transfer leadership before this node is removed, so that clients need not wait for an election.
    if (change.action === "remove" && isOwn && status.configuration.voters.length > 1) {
      await node.handOver();
      const { leader } = node.status();
      return leader === node.id ? busy("leadership could not be transferred") : this.#notLeader(leader);
    }
    let found: NodeId = "";
    if (change.action === "add" || change.action === "addNonVoter" || change.action === "move") {
      // Validate only against a committed configuration. Otherwise the change could be refused with "already a member"
      // because of an entry that is later lost.
      if (!isSettled(status)) return anotherChange;
      const invalid = validateChange(status.configuration, change);
      if (invalid !== null) return refused(invalid.refused);
      const answer = await this.#probe(change);
      if (typeof answer !== "string") return answer;
      found = answer;
    }
    // This comes last, because a request that is refused for another reason must not raise the version.
    const obstacle = change.action === "addNonVoter" ? await this.#requireNonVoterSupport() : null;
    return obstacle ?? await this.#propose(change, found, requester);
  }

  /** Returns null if a non-voter may be added now. Otherwise returns the reply, and raises the version if it can. */
  async #requireNonVoterSupport(): Promise<MemberReply | null> {
    const { configuration } = this.#node.status();
    if (configuration.version < nonVotersSince) {
      const delayMs = this.#cluster.options.featureDelayMs?.(nonVotersSince) ?? 0;
      const reply = await this.finishUpgrade(nonVotersSince, delayMs);
      return reply.kind === "done" ? busy(`the cluster is switching to version ${nonVotersSince}`) : reply;
    }
    // A member that went back to an older release after the switch still votes, but could not decode the mark.
    const older = membersOf(configuration).find((id) => (this.#cluster.versionOf(id) ?? Infinity) < nonVotersSince);
    if (older === undefined) return null;
    return refused(
      `this operation requires all members to support version ${nonVotersSince}; ` +
        `${nameOf(older)} runs version ${this.#versionOf(older)}: start it with a newer Balsa`,
    );
  }

  /** See `MembersPort.raiseVersion`. Retries temporary failures for two election timeouts. */
  async raiseVersion(version: number, understoodForMs = 0): Promise<VersionObstacle | null> {
    const { clock, electionTimeoutMs, tell } = this.#cluster.options;
    const node = this.#node;
    const deadlineMs = clock.monotonicMs() + 2 * electionTimeoutMs;
    let failure: VersionObstacle = "configurationChangeInProgress";
    if (understoodForMs > 0) this.#delayMs = understoodForMs;
    do {
      const status = node.status();
      if (status.role !== "leader") return "notLeader";
      if (status.configuration.version >= version) return null;
      if (isSettled(status)) {
        const view = this.#view(status);
        this.#recordSupport(view);
        const next = withVersion(view, version);
        if (!("refused" in next)) {
          if (this.#supportedForMs(version) < understoodForMs) {
            this.#versionProblem = delayedText(version, status.configuration);
            return "notUnderstood";
          }
          const { membership, reason } = next;
          const { kind } = await new Promise<ProposeOutcome>((resolve) =>
            node.changeConfiguration(membership, resolve)
          );
          if (kind === "accepted") {
            tell?.("membersChanged", reason);
            return null;
          }
        } else {
          failure = "notUnderstood";
          this.#versionProblem = next.refused;
          if (next.isUnreachable !== true) return failure;
        }
      }
      await sleep(clock, retryMs);
    } while (clock.monotonicMs() < deadlineMs);
    return failure;
  }

  /** Raises the cluster version at an operator's request. "done" means that the change has started. */
  async finishUpgrade(version: number, understoodForMs = 0): Promise<MemberReply> {
    const failure = await this.raiseVersion(version, understoodForMs);
    if (failure === null) return { kind: "done" };
    if (failure === "notLeader") return this.#notLeader(this.#node.status().leader);
    return failure === "notUnderstood" ? refused(this.#versionProblem) : anotherChange;
  }

  /** Returns when this leader will switch to the newest version that it supports. */
  upgradeDelay(): MemberReply {
    const { version } = this.#cluster.options;
    const isManual = this.#delayMs === Infinity;
    const isRunning = !isManual && this.#supportedSinceMs.has(version);
    const remainingMs = Math.max(0, Math.ceil(this.#delayMs - this.#supportedForMs(version)));
    return { kind: "delay", isManual, remainingMs: isRunning ? Math.min(remainingMs, Number.MAX_SAFE_INTEGER) : null };
  }

  #recordSupport(view: LeaderView): void {
    const { clock, version: newest } = this.#cluster.options;
    for (let version = view.configuration.version + 1; version <= newest; version++) {
      if ("refused" in withVersion(view, version)) this.#supportedSinceMs.delete(version);
      else if (!this.#supportedSinceMs.has(version)) this.#supportedSinceMs.set(version, clock.monotonicMs());
    }
  }

  #supportedForMs(version: number): number {
    const nowMs = this.#cluster.options.clock.monotonicMs();
    return nowMs - (this.#supportedSinceMs.get(version) ?? nowMs);
  }

  /** A human-readable reason why the last {@link raiseVersion} was refused. */
  get versionProblem(): string {
    return this.#versionProblem;
  }

  /** Transfers leadership to a member that supports the cluster version, because this node does not support it. */
  #transferToNewer({ configuration: { voters, version } }: NodeStatus): void {
    const successor = voters.find((id) => this.#isHeard(id) && this.#versionOf(id) >= version);
    if (successor !== undefined) this.#node.transferLeadership(successor);
  }

  async #transferToPreferred(status: NodeStatus): Promise<void> {
    const { clock } = this.#cluster.options;
    const runOf = (id: NodeId): number | undefined =>
      this.#mayTransferTo(id, status) ? this.#transport.connected(id)?.hello.run : undefined;
    const due = this.#preference.tick(status, clock.monotonicMs(), runOf);
    if (due.length === 0 || clock.monotonicMs() < this.#askPreferredAtMs) return;
    this.#askPreferredAtMs = Infinity;
    const successor = await this.#successors.find(due, ["older"]);
    this.#askPreferredAtMs = clock.monotonicMs() + askPreferredMs;
    if (successor === null || !this.#mayTransferTo(successor, this.#node.status())) return;
    this.#preference.recordTransfer(successor);
    this.#node.transferLeadership(successor);
  }

  #mayTransferTo(id: NodeId, status: NodeStatus): boolean {
    const { voters, version } = status.configuration;
    const isIdle = isSettled(status) && status.transferTarget === null;
    return isIdle && voters.includes(id) && this.#isHeard(id) && this.#versionOf(id) >= version;
  }

  /**
   * Checks whether the cluster has a quorum without the requesting node. The check is a ReadIndex, in which a majority
   * must confirm this leader. The requesting node follows no leader, so it cannot be part of that majority. Success
   * therefore proves that the other members form a majority on their own.
   */
  async spare(): Promise<MemberReply> {
    const status = this.#node.status();
    if (status.role !== "leader") return this.#notLeader(status.leader);
    const isConfirmed = await new Promise<boolean>((resolve) =>
      this.#node.readIndex(({ kind }) => resolve(kind === "ready"), 2 * this.#cluster.options.electionTimeoutMs)
    );
    return isConfirmed ? { kind: "done" } : refused("no majority confirms this leader");
  }

  async #propose(change: MemberChange, found: NodeId, requester: NodeId): Promise<MemberReply> {
    const node = this.#node;
    const status = node.status();
    if (status.role !== "leader") return this.#notLeader(status.leader);
    if (!isSettled(status)) return anotherChange;
    const next = changedMembership(this.#view(status), change, found);
    if ("refused" in next) {
      return next.isUnreachable === true && this.#isNewTerm(status) ? busy(next.refused) : refused(next.refused);
    }
    const outcome = await new Promise<ProposeOutcome>((resolve) => node.changeConfiguration(next.membership, resolve));
    if (outcome.kind !== "accepted") return busy("another change is in progress, or leadership has changed");
    this.#cluster.options.tell?.(
      "membersChanged",
      `${next.reason}, requested by ${requester === "" ? "an operator" : nameOf(requester)}`,
    );
    return { kind: "done" };
  }

  /**
   * Dials `address` and returns the member id of the node there. If that node cannot become a member, returns a
   * refusal.
   */
  async #probe({ action, name, address }: MemberChange): Promise<NodeId | MemberReply> {
    const cluster = this.#cluster;
    const asked = await cluster.dial(address);
    if (!(asked instanceof NodeClient)) {
      const start = `balsa node --id ${name} --listen ${address} --join ${cluster.address || "HOST:PORT"} --data DIR`;
      const refusal = refused(`no node answers at ${address} (${asked.reason}). Start it first: ${start}`);
      return asked.kind === "unreachable" && asked.isPortClosed ? { ...refusal, round: portClosed } : refusal;
    }
    using _asked = asked;
    const { nodeId, clusterId: theirs, clusterName, version } = asked.hello;
    const { configuration } = this.#node.status();
    if (version < configuration.version) {
      return refused(
        `${nameOf(nodeId)} runs version ${version}, and the cluster uses version ${configuration.version}: ` +
          "start the node with a newer Balsa",
      );
    }
    if (action === "addNonVoter" && version < nonVotersSince) {
      return refused(
        `${nameOf(nodeId)} runs version ${version}, and a non-voter needs version ${nonVotersSince}: ` +
          "start the node with a newer Balsa",
      );
    }
    if (nodeId === cluster.id && name !== nameOf(cluster.id)) {
      return refused(`${address} is the address of the leader, ${nameOf(cluster.id)}`);
    }
    if (nameOf(nodeId) !== name) return refused(`the node at ${address} is ${nameOf(nodeId)}, not ${name}`);
    if (theirs === "" || theirs === cluster.clusterId) return nodeId;
    const advised = { name, clusterId: theirs };
    return refused(
      `${name} at ${address} is in another cluster called ${clusterName}. Start it with an empty directory only if that ` +
        `cluster can do without it. ${saveAdvice(advised)}. To add it here, ${
          rejoinAdvice(advised, cluster.address)
        }. ` +
        "Then repeat this command",
    );
  }

  async #lead(name: string, status: NodeStatus): Promise<MemberReply> {
    const { electionTimeoutMs, clock } = this.#cluster.options;
    const node = this.#node;
    if (name === nameOf(node.id)) return { kind: "done" };
    if (hasNonVoter(status.configuration, name)) {
      return refused(`${name} is a non-voter; to give it a vote: balsa member promote ${name}`);
    }
    const { voters } = status.configuration;
    const candidates = voters.filter((id) => id !== node.id && (name === "" ? this.#isHeard(id) : nameOf(id) === name));
    const hasChoice = candidates.length > 1;
    const found = hasChoice ? await this.#successors.find(candidates, ["older", "silent"], electionTimeoutMs) : null;
    const successor = found ?? candidates[0];
    if (successor === undefined) {
      const who = name === ""
        ? "no other voter answers"
        : `${name} is not a voter; the voters are ${voters.map(nameOf).join(", ")}`;
      return refused(who);
    }
    if (!this.#isHeard(successor)) {
      return (this.#isNewTerm(status) ? busy : refused)(`${nameOf(successor)} does not answer`);
    }
    node.transferLeadership(successor);
    const startedMs = clock.monotonicMs();
    for (;; await sleep(clock, retryMs)) {
      const { leader, transferTarget, currentTerm } = node.status();
      if (leader === successor) return { kind: "done" };
      // A transfer and its election take three round trips, each of up to two election timeouts.
      const timeoutMs = (leader === null || transferTarget !== null ? 8 : 2) * electionTimeoutMs;
      if (clock.monotonicMs() - startedMs < timeoutMs) continue;
      const hasLost = leader !== null && currentTerm > status.currentTerm;
      const winner = hasLost ? `; ${nameOf(leader)} was elected first. A distant voter may need several attempts` : "";
      return refused(`${nameOf(successor)} has not taken over within ${timeoutMs} ms${winner}`);
    }
  }

  /**
   * Returns whether the term has just started. If so, a silent member is not necessarily down. The new leader has heard
   * from the members that voted for it, but the others may not have had time to reply.
   */
  #isNewTerm({ currentTerm: term }: NodeStatus): boolean {
    const { clock, electionTimeoutMs } = this.#cluster.options;
    const nowMs = clock.monotonicMs();
    if (term !== this.#latestTerm.term) this.#latestTerm = { term, sinceMs: nowMs };
    return nowMs - this.#latestTerm.sinceMs < electionTimeoutMs;
  }

  #notLeader(leader: NodeId | null): MemberReply {
    if (leader === null) return busy("the cluster has no leader");
    const address = this.#cluster.addressOf(leader) ?? "";
    return { kind: "refused", reason: `the leader is ${nameOf(leader)}`, round: 0, leader: address };
  }

  #isHeard(id: NodeId): boolean {
    const { clock, electionTimeoutMs } = this.#cluster.options;
    if (id === this.#cluster.id) return true;
    const peer = this.#transport.connected(id);
    return peer !== undefined && clock.monotonicMs() - peer.heardMs < electionTimeoutMs;
  }

  #versionOf(id: NodeId): number {
    return this.#cluster.versionOf(id) ?? 0;
  }

  #view({ configuration }: NodeStatus, ableLearner: NodeId | null = null): LeaderView {
    const cluster = this.#cluster;
    const transport = this.#transport;
    const members = membersOf(configuration);
    return {
      self: cluster.id,
      configuration,
      isHeard: (id) => this.#isHeard(id),
      versionOf: (id) => id === cluster.id ? cluster.options.version : this.#versionOf(id),
      hasCaughtUp: (id) => id === ableLearner,
      configuredAddress: (name) => cluster.options.peers?.[name] ?? "",
      // Use the address at which this node dials the member. It may differ from the address in the configuration.
      newcomerInPlaceOf: (id) => this.#newcomerAt(cluster.addressOf(id) ?? "", members, configuration.version),
      confirmedAddress: (id) => {
        // Only other nodes can verify that the leader's own address works. So the leader updates its own address only
        // if it is the only member, apart from non-voters that do not answer.
        if (id === cluster.id) {
          const logged = configuration.addresses.get(id) ?? "";
          const isAlone = members.every((other) =>
            other === id || (isNonVoter(configuration, other) && !this.#isHeard(other))
          );
          return isAlone && hasLeft(logged, cluster.options.addressSources()) ? cluster.address : null;
        }
        const announced = transport.connected(id)?.hello.address ?? "";
        return announced !== "" && transport.reachedAt(id) === announced ? announced : null;
      },
    };
  }

  /**
   * Returns the member id of the node at `address` if that node is in no cluster, or was removed from this cluster.
   * Such a node can safely be added as a learner, because the cluster relies on none of its votes or acknowledgements.
   */
  #newcomerAt(address: string, members: readonly NodeId[], clusterVersion: number): NodeId | null {
    const { clusterId, options: { clock, electionTimeoutMs } } = this.#cluster;
    const found = this.#found.get(address);
    // Members are dialled at least once per election timeout, so a much older reply means that the node no longer
    // answers there.
    if (found === undefined || clock.monotonicMs() - found.atMs > 3 * electionTimeoutMs) return null;
    const { nodeId, clusterId: theirs, version } = found.reply;
    if (version < clusterVersion) return null;
    const isFree = theirs === "" || (theirs === clusterId && !members.includes(nodeId));
    return isFree ? nodeId : null;
  }
}

/** Pause before a leader retries a change of the configuration, in milliseconds. */
const retryMs = 5;

/** Pause before a preferred node that could not serve is asked again, in milliseconds. */
const askPreferredMs = 1_000;

const anotherChange = busy("another change of members is in progress");

/** Returns whether this node leads and no change of members is in progress. */
function isSettled({ role, configuration, configurationIndex, commitIndex }: NodeStatus): boolean {
  return role === "leader" && !isJoint(configuration) && configurationIndex <= commitIndex;
}

function busy(reason: string): MemberReply {
  return { kind: "busy", reason };
}

function refused(reason: string): Refused {
  return { kind: "refused", reason, round: 0, leader: "" };
}
