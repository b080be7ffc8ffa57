/**
 * Faults that depose or replace the leader in unusual ways.
 *
 * @module
 */
import type { NodeId } from "../../../raft/core/types.ts";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import type { DiskProfile } from "../../../raft/testing/mod.ts";
import type { StepListener } from "../checks/monitor.ts";
import type { NemesisContext } from "./nemesis_context.ts";
import type { Link } from "./partitions.ts";
import type { Recovery } from "./recovery.ts";

/**
 * The leader transfers leadership, and its inbound messages are delayed from the moment it sends TimeoutNow. For an
 * election timeout or two, the old leader believes that it still leads although a new one has been elected. During
 * that time it receives the replies that its followers sent before the election.
 *
 * Sometimes the TimeoutNow is delayed instead. It then arrives after the leader has aborted the transfer and really
 * does still lead. In this case the transferee's messages to the leader are delayed as long as the TimeoutNow.
 *
 * Sometimes the leader keeps a *companion*: a follower that stays in touch with it, and hears the others late. If they
 * are a quorum without it, it hears them as late as the leader does. Otherwise it lags by less than a heartbeat, so that
 * it follows the new leader before the old one finds out.
 */
export function deposeUnnoticed(context: NemesisContext, recovery: Recovery): void {
  const { simulation, plan, cluster, monitor, readers, counters, random } = context;
  const leader = cluster.leader();
  if (leader === undefined) return;
  const others = cluster.ids.filter((id) => id !== leader);
  const transferees = others.filter((id) => cluster.process(id).state === "running");
  if (transferees.length === 0) return;
  const timeoutMs = electionTimeoutMs(plan.timing);
  const transferee = random.pick(transferees);
  const isTimeoutNowLate = random.chance(0.3);
  const minMs = timeoutMs * (isTimeoutNowLate ? random.between(1.1, 1.6) : random.between(0.3, 1.5));
  const late = { minMs, maxMs: isTimeoutNowLate ? minMs : minMs + timeoutMs * random.next() };
  const hasCompanion = !isTimeoutNowLate && others.length >= 2 && random.chance(0.4);
  const companion = hasCompanion ? random.pick(others.filter((id) => id !== transferee)) : null;
  const majority = others.filter((id) => id !== companion);
  const lagMs = plan.timing.heartbeatTicks * plan.timing.tickMs * random.between(0.05, 0.3);
  const companionLate = 2 * majority.length > cluster.ids.length ? late : { minMs: lagMs, maxMs: lagMs };
  const companionLinks = companion === null ? [] : majority.map((other): Link => [other, companion]);
  const links: readonly Link[] = isTimeoutNowLate
    ? [[leader, transferee], [transferee, leader]]
    : majority.map((other) => [other, leader]);
  const listener: StepListener = ({ name, state }) => {
    if (name !== leader || state.leadership?.transfer?.timeoutNowSent !== true) return;
    monitor.stepListener = null;
    for (const [from, to] of links) simulation.network.setLinkLatency(from, to, late);
    for (const [from, to] of companionLinks) simulation.network.setLinkLatency(from, to, companionLate);
    counters.add(isTimeoutNowLate ? "TimeoutNow delayed" : "leader deposed without noticing");
    if (hasCompanion) counters.add("follower left with a deposed leader");
    readers.doubt(companion ?? leader);
    recovery.later(2 * timeoutMs, 4 * timeoutMs, () => {
      for (const [from, to] of [...links, ...companionLinks]) simulation.network.setLinkLatency(from, to, null);
    });
  };
  monitor.stepListener = listener;
  cluster.server(leader)?.service.node.transferLeadership(cluster.memberOf(transferee) ?? "");
  recovery.later(timeoutMs, timeoutMs, () => forget(context, listener));
}

/**
 * The leader is cut off before it has replicated its latest commands. Each new candidate is muted (its outbound
 * messages are blocked) as it starts to campaign, and is unmuted too late to win. So terms grow while logs do not.
 *
 * A candidate that is two terms ahead of the old leader stays muted until the fault ends. The old leader's PreVote
 * carries its own term plus one, so even that term is then stale. The old leader can learn the current term only from a
 * rejection.
 */
export function disruptElections(context: NemesisContext, recovery: Recovery): void {
  const { simulation: { network }, plan, cluster, monitor, counters } = context;
  const leader = cluster.leader();
  if (leader === undefined) return;
  const others = cluster.ids.filter((id) => id !== leader);
  const timeoutMs = electionTimeoutMs(plan.timing);
  const setLeaderCut = (isCut: boolean): void => setCutOff(context, leader, others, isCut);
  const term = monitor.viewOf(leader)?.state.currentTerm ?? 0;
  const setSilent = (id: NodeId, isSilent: boolean): void => {
    for (const other of others.filter((other) => other !== id)) {
      if (isSilent) network.block(id, other);
      else network.unblock(id, other);
    }
  };
  // A candidate repeats its vote request, so it is certain to lose only if it stays muted for its whole candidacy.
  const shortestMs = context.random.pick([timeoutMs / 4, 2 * timeoutMs]);
  const listener: StepListener = ({ name, state, before }) => {
    if (name === leader || state.role !== "candidate" || before.role === "candidate") return;
    counters.add("candidate muted");
    setSilent(name, true);
    if (state.currentTerm >= term + 2) return;
    recovery.later(shortestMs, 2 * timeoutMs, () => setSilent(name, false));
  };
  monitor.stepListener = listener;
  setLeaderCut(true);
  recovery.later(8 * timeoutMs, 60 * timeoutMs, () => {
    forget(context, listener);
    setLeaderCut(false);
    for (const other of others) setSilent(other, false);
  });
}

/**
 * The followers' replies to the leader are delayed, and a little later all of the leader's outbound messages are lost.
 * The delayed replies keep arriving, so the old leader still hears from all followers, and still commits, after they
 * have elected a new leader. As soon as the new leader is elected, the disks of all nodes except the old leader stall.
 */
export function muteLeader(context: NemesisContext, recovery: Recovery): void {
  const { simulation: { network }, plan, cluster, monitor, readers, counters, random } = context;
  const leader = cluster.leader();
  if (leader === undefined) return;
  const others = cluster.ids.filter((id) => id !== leader);
  const timeoutMs = electionTimeoutMs(plan.timing);
  const minMs = timeoutMs * random.between(0.8, 1.6);
  const stalling = { ...plan.disk, sync: { minMs: timeoutMs / 8, maxMs: timeoutMs / 2 } };
  const setDisks = (profile: DiskProfile): void => {
    for (const other of others) cluster.process(other).disk.profile = profile;
  };
  const listener: StepListener = ({ name, state, before }) => {
    if (name === leader || state.role !== "leader" || before.role === "leader") return;
    monitor.stepListener = null;
    setDisks(stalling);
    recovery.later(timeoutMs / 2, timeoutMs, () => setDisks(plan.disk));
  };
  for (const other of others) network.setLinkLatency(other, leader, { minMs, maxMs: 1.1 * minMs });
  recovery.later(minMs / 4, minMs, () => {
    counters.add("leader muted");
    monitor.stepListener = listener;
    for (const other of others) network.block(leader, other);
    readers.doubt(leader);
    recovery.later(2 * timeoutMs, 4 * timeoutMs, () => {
      forget(context, listener);
      for (const other of others) {
        network.unblock(leader, other);
        network.setLinkLatency(other, leader, null);
      }
    });
  });
}

/**
 * The leader is cut off from its peers while clients keep writing to it. Its log thus grows a tail of uncommitted
 * entries. It is reconnected as soon as a new leader has a snapshot whose last index lies within that tail. The old
 * leader then has an entry at the snapshot's last index, but not the entry that the snapshot covers.
 */
export function leaveStaleTail(context: NemesisContext, recovery: Recovery): void {
  const { plan, cluster, monitor, counters } = context;
  const leader = cluster.leader();
  if (leader === undefined) return;
  const others = cluster.ids.filter((id) => id !== leader);
  const timeoutMs = electionTimeoutMs(plan.timing);
  const setLeaderCut = (isCut: boolean): void => setCutOff(context, leader, others, isCut);
  const listener: StepListener = ({ name, state }) => {
    const stale = monitor.viewOf(leader)?.state.log;
    const { index } = state.log.snapshot.last;
    if (name === leader || state.role !== "leader" || stale === undefined) return;
    if (index <= stale.commitIndex || index > stale.last.index) return;
    monitor.stepListener = null;
    counters.add("snapshot overlapping a stale tail");
    setLeaderCut(false);
  };
  monitor.stepListener = listener;
  setLeaderCut(true);
  recovery.later(4 * timeoutMs, 30 * timeoutMs, () => {
    forget(context, listener);
    setLeaderCut(false);
  });
}

/**
 * For a while, only some followers hear the leader: either just enough for a quorum, or a single follower. When one of
 * the other followers is about to campaign, the followers that still hear the leader are all restarted and cut off from
 * it. The leader's lease still relies on their acknowledgements. So if a restarted node granted its vote immediately, a
 * new leader could be elected during that lease.
 */
export function restartConnectedFollowers(context: NemesisContext, recovery: Recovery): void {
  const { simulation: { network }, plan, cluster, monitor, readers, counters, random } = context;
  const leader = cluster.leader();
  if (leader === undefined) return;
  const others = random.shuffle(cluster.ids.filter((id) => id !== leader));
  const hearers = others.slice(0, random.pick([1, Math.floor(cluster.ids.length / 2)]));
  const deaf = others.slice(hearers.length);
  if (deaf.length === 0) return;
  const setCut = (ids: readonly NodeId[], isCut: boolean): void => {
    for (const id of ids) {
      if (isCut) network.block(leader, id);
      else network.unblock(leader, id);
    }
  };
  const listener: StepListener = ({ name, state }) => {
    const leftTicks = state.electionTimer.deadlineTicks - state.electionTimer.elapsedTicks;
    if (!deaf.includes(name) || state.leadership !== null || leftTicks > 3) return;
    monitor.stepListener = null;
    counters.add("all connected followers restarted");
    readers.doubt(leader);
    setCut(hearers, true);
    for (const id of hearers) {
      cluster.kill(id, { kind: "process" });
      recovery.later(1, 20, () => cluster.start(id));
    }
  };
  monitor.stepListener = listener;
  setCut(deaf, true);
  const timeoutMs = electionTimeoutMs(plan.timing);
  recovery.later(4 * timeoutMs, 5 * timeoutMs, () => {
    forget(context, listener);
    setCut(others, false);
  });
}

/** Cuts a node off from others in both directions, or reconnects it. */
function setCutOff(
  { simulation: { network } }: NemesisContext,
  node: NodeId,
  others: readonly NodeId[],
  isCut: boolean,
): void {
  for (const other of others) {
    for (const [from, to] of [[node, other], [other, node]] as const) {
      if (isCut) network.block(from, to);
      else network.unblock(from, to);
    }
  }
}

function forget({ monitor }: NemesisContext, listener: StepListener): void {
  if (monitor.stepListener === listener) monitor.stepListener = null;
}
