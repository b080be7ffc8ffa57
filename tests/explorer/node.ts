/**
 * The model of a node: the production core, a disk, and a driver that carries out each Ready as `ready.ts` specifies.
 *
 * There is no clock. Campaigns, heartbeats and stepping down are events that may happen at any moment. What else a timer
 * would trigger never happens: a PreVote, a heartbeat round without a read, a snapshot that is sent again. The driver
 * takes a Ready after each event, and applies committed entries at once.
 *
 * @module
 */
import type { RaftConfig } from "../../raft/core/config.ts";
import { emptyConfiguration, simpleConfiguration } from "../../raft/core/configuration.ts";
import type { InstallSnapshot, Message } from "../../raft/core/message.ts";
import type { Raft } from "../../raft/core/raft.ts";
import type { PersistBatch, ReadState, Ready } from "../../raft/core/ready.ts";
import type { Configuration, EntryId, NodeId } from "../../raft/core/types.ts";
import { currentVersion } from "../../raft/core/version.ts";
import { type Bounds, type Feature, ids } from "./bounds.ts";
import type { Core } from "./core_copy.ts";
import { type Disk, diskWith, withSnapshot, withWrite } from "./disk.ts";
import { copyOf } from "./identity.ts";

/** The state of a node. */
export interface Node {
  readonly id: NodeId;
  readonly raft: Raft;
  disk: Disk;
  /** The write in flight, which a crash loses. */
  write: PersistBatch | null;
  /** A leader's snapshot that is being stored. It arrives in one chunk. */
  incoming: InstallSnapshot | null;
}

/** What can happen to a node. */
export type NodeEvent =
  | { readonly type: "receive"; readonly message: Message }
  | { readonly type: "campaign" | "repeatVoteRequests" | "stepDown" | "crash" }
  | { readonly type: "finishWrite" | "takeSnapshot" | "storeSnapshot" }
  | { readonly type: "propose" | "read" }
  | { readonly type: "heartbeat" | "transfer" | "abandonTransfer"; readonly to: NodeId }
  | { readonly type: "changeVoters"; readonly voters: readonly NodeId[] };

/** One event at one node, and all that came of it. */
export interface Step {
  readonly before: Node;
  readonly event: NodeEvent;
  readonly after: Node;
  readonly sent: Message[];
  /** The core's answer to the read, if it gave one. */
  read: ReadState | null;
  /** Whether the core reported that its disk has lost entries. */
  hasLostEntries: boolean;
  /** What the core threw, if anything. */
  error: string | null;
}

/** The entry with which every node starts. */
export const firstEntry: EntryId = { index: 1, term: 1 };

/** No limit is ever reached, and a snapshot replaces all the entries that it covers. */
const settings: Omit<RaftConfig, "id" | "maxAppendEntries"> = {
  electionTimeoutTicks: 10,
  heartbeatTicks: 1,
  tickMs: 1,
  clockDriftBound: 1,
  maxAppendBytes: 100,
  maxInflightAppends: 100,
  maxUncommittedBytes: 100,
  maxApplyBytes: 100,
  maxRetainedBytes: 0,
  random: () => 0,
};

/** The behaviour of the nodes within some bounds. */
export class NodeModel {
  readonly #core: Core;
  readonly #bounds: Bounds;

  constructor(core: Core, bounds: Bounds) {
    this.#core = core;
    this.#bounds = bounds;
  }

  /** Returns a node of a cluster that has not had an election yet. */
  initial(id: NodeId): Node {
    const snapshot = { last: firstEntry, configuration: this.#configuration([...this.#bounds.voters]) };
    return this.#start(id, diskWith({ currentTerm: firstEntry.term, votedFor: null }, snapshot, []));
  }

  /** Returns what can happen to a node, other than the arrival of a message. */
  eventsOf({ id, raft, write, incoming }: Node): NodeEvent[] {
    const { role, log, isPromotable } = raft.state;
    const events: NodeEvent[] = role === "leader" ? this.#leaderEventsOf(id, raft) : [];
    if (role !== "leader" && isPromotable) events.push({ type: "campaign" });
    if (role === "candidate" && this.#has("repeated vote requests")) events.push({ type: "repeatVoteRequests" });
    if (raft.leader !== null && this.#has("reads")) events.push({ type: "read" });
    if (this.#has("crashes")) events.push({ type: "crash" });
    if (write !== null) events.push({ type: "finishWrite" });
    if (incoming !== null) events.push({ type: "storeSnapshot" });
    if (log.lastApplied > log.snapshot.last.index && this.#has("snapshots")) events.push({ type: "takeSnapshot" });
    return events;
  }

  #leaderEventsOf(id: NodeId, raft: Raft): NodeEvent[] {
    const { maxIndex, changes = [] } = this.#bounds;
    const followers = ids.filter((other) => other !== id);
    const freeIndexes = maxIndex - raft.log.last.index;
    const events: NodeEvent[] = followers.map((to) => ({ type: "heartbeat", to }));
    if (this.#has("stepping down")) events.push({ type: "stepDown" });
    if (freeIndexes >= 1 && this.#has("proposals")) events.push({ type: "propose" });
    // A change takes two entries: C_old,new and C_new.
    for (const voters of freeIndexes >= 2 ? changes : []) events.push({ type: "changeVoters", voters: [...voters] });
    if (this.#has("transfers")) {
      for (const to of followers) events.push({ type: "transfer", to }, { type: "abandonTransfer", to });
    }
    return events;
  }

  /** Runs an event on a copy of a node. Returns null if that takes the node beyond the last term. */
  run(before: Node, event: NodeEvent): Step | null {
    const after = event.type === "crash" ? this.#start(before.id, before.disk) : copyOf(before);
    const step: Step = { before, event, after, sent: [], read: null, hasLostEntries: false, error: null };
    try {
      this.#handle(step);
      while (after.raft.hasReady()) this.#carryOut(step, after.raft.takeReady());
      letTimePass(after.raft);
    } catch (error) {
      // A core that has thrown must not be used.
      return { ...step, after: before, error: error instanceof Error ? error.message : String(error) };
    }
    return after.raft.currentTerm > firstEntry.term + this.#bounds.terms ? null : step;
  }

  #handle(step: Step): void {
    const { event, after: node } = step;
    const { raft } = node;
    switch (event.type) {
      case "receive":
        return raft.step({ type: "message", message: event.message });
      case "campaign":
        return this.#core.startElection(raft.state, false);
      case "repeatVoteRequests":
        // A candidate repeats its requests one tick after its timer has started.
        raft.state.electionTimer.reset();
        raft.state.electionTimer.tick();
        return this.#core.tickCampaign(raft.state);
      case "stepDown":
        return raft.state.becomeFollower(raft.currentTerm, null);
      case "crash":
        return;
      case "finishWrite":
        return finishWrite(step);
      case "takeSnapshot":
        return takeSnapshot(node);
      case "storeSnapshot":
        return storeSnapshot(node);
      case "propose":
        return void raft.propose(new Uint8Array(1), 0);
      case "read":
        return raft.step({ type: "readIndex", context: 1 });
      case "heartbeat":
        return raft.sendHeartbeat(event.to);
      case "transfer":
        return raft.step({ type: "transferLeader", to: event.to });
      case "abandonTransfer":
        return raft.step({ type: "peerGone", peer: event.to });
      case "changeVoters":
        return void raft.changeConfiguration(this.#configuration(event.voters), 0);
    }
  }

  #carryOut(step: Step, ready: Ready): void {
    const { after: node, sent } = step;
    if (ready.entryLoads.length > 0) throw new Error("Cannot load entries: the model neither evicts nor pins any");
    if (ready.lostEntries !== null) step.hasLostEntries = true;
    sent.push(...ready.messages);
    if (node.write !== null && ready.persist !== null) throw new Error("Cannot start a write: another is in flight");
    node.write ??= ready.persist;
    const applied = ready.committedEntries.at(-1) ?? ready.restoreSnapshot?.last;
    if (applied !== undefined) node.raft.step({ type: "applied", index: applied.index });
    step.read ??= ready.readStates[0] ?? null;
    node.incoming ??= ready.snapshotChunks[0] ?? null;
    for (const send of ready.snapshotSends) {
      sent.push({ ...send, type: "InstallSnapshot", from: node.id, data: new Uint8Array(), checksum: 0, done: true });
    }
    if (!this.#has("slow disks")) finishWrite(step);
  }

  #start(id: NodeId, { hardState, snapshot, entries }: Disk): Node {
    const disk = diskWith(hardState, snapshot, entries);
    const raft = new this.#core.Raft({ ...settings, id, maxAppendEntries: this.#has("batches") ? 100 : 1 }, disk);
    letTimePass(raft);
    return { id, raft, disk, write: null, incoming: null };
  }

  #configuration(voters: readonly NodeId[]): Configuration {
    const nonVoters = this.#has("non-voters") ? ids.filter((id) => !voters.includes(id)) : [];
    return simpleConfiguration(voters, ids, { ...emptyConfiguration, nonVoters, version: currentVersion });
  }

  #has(feature: Feature): boolean {
    return this.#bounds.features.includes(feature);
  }
}

function finishWrite({ after: node, sent }: Step): void {
  const { write } = node;
  if (write === null) return;
  node.write = null;
  node.disk = withWrite(node.disk, write);
  sent.push(...write.messagesAfterPersist);
  node.raft.step({ type: "persisted", last: write.last });
}

function takeSnapshot(node: Node): void {
  const { log } = node.raft;
  const index = log.lastApplied;
  const snapshot = { last: { index, term: log.termAt(index)! }, configuration: log.configurationAt(index) };
  node.disk = withSnapshot(node.disk, snapshot);
  node.raft.step({ type: "snapshotSaved", snapshot });
}

function storeSnapshot(node: Node): void {
  const { from, snapshot } = node.incoming!;
  node.incoming = null;
  node.disk = withSnapshot(node.disk, snapshot);
  node.raft.step({ type: "snapshotReceived", from, snapshot });
}

/**
 * Any time may pass between two steps. So a follower's promise not to vote has always expired, and a leader can always
 * afford a commit notice. Less time would only withhold votes and notices, as the loss of a message does.
 */
function letTimePass({ state }: Raft): void {
  state.ticksSinceLeader = settings.electionTimeoutTicks;
  state.ticksSincePromise = settings.electionTimeoutTicks;
  for (const { commitNotices } of state.leadership?.progress.values() ?? []) commitNotices.tick();
}
