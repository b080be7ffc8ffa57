/**
 * The driver of one Raft member. It feeds events to the core and carries out the effects that the core returns, in the
 * order that `core/ready.ts` demands.
 *
 *     messages, ticks, reads ─> inbox ─> step ────┐
 *                                 ^               ├─> takeReady ─> send | persist | apply | serve reads
 *     commands ─────────────────────────> propose ┘                         │
 *                                 └───────────── persisted, applied, chunks ┘
 *
 * The inbox collects events, and `commands.ts` commands. One *turn*, a microtask, passes them all on to the core, so that what
 * arrives together costs one write and one message per follower. A turn is synchronous. Disk writes and snapshots report back through the inbox.
 *
 * A failure is final (fail-stop). When the disk refuses a write, an invariant is broken or the state machine throws,
 * the node answers all waiting callers, closes its transport and does nothing more.
 *
 * @module
 */
import type { Membership } from "../core/configuration.ts";
import type { PeerMessage, ProposalOutcome, RaftEvent } from "../core/message.ts";
import { Raft } from "../core/raft.ts";
import type { Ready } from "../core/ready.ts";
import type { Configuration, ConfigurationEntry, LogIndex, NodeId, SnapshotMeta, Term } from "../core/types.ts";
import { currentVersion } from "../core/version.ts";
import { ApplyQueue } from "./apply.ts";
import { Commands, type CommandTaker, type NodeCommands, type ProposeCallback } from "./commands.ts";
import { LostDataError } from "./errors.ts";
import { LeaderContact, successorIn } from "./leader_contact.ts";
import { LogWriter } from "./log_writer.ts";
import type { NodeContext } from "./context.ts";
import type { ManagedNode, ReadableState } from "./members_port.ts";
import { defaultLimits, type RaftNodeOptions } from "./options.ts";
import type { NodeState, NodeStatus } from "./status.ts";
import { defaultTiming, electionTimeoutMs, type Timing } from "./timing.ts";
import { type ReadIndexCallback, Reads } from "./reads.ts";
import { DivergenceError, ReplicaCheck } from "./replica_check.ts";
import { SnapshotExchange } from "./snapshots.ts";
import { Ticker } from "./ticker.ts";
import type { Timer } from "../ports/clock.ts";
import type { StorageStatus } from "../storage/storage.ts";

/** How long the state machine may run before the event loop gets its turn, in milliseconds. */
const applySliceMs = 5;

/** When to retry commands for which the log had no room, in milliseconds. */
const paceMs = 5;

/**
 * A message whose term is further ahead than this is refused. No cluster holds that many elections, and one such
 * message could use up all terms.
 */
const maxTermStep = 2 ** 32;

/** One running member of a cluster. */
export class RaftNode implements ManagedNode, AsyncDisposable {
  /** This node's member id. */
  readonly id: NodeId;
  /** The latest version that this node understands; see `core/version.ts`. */
  readonly version: number;
  readonly #options: RaftNodeOptions;
  readonly #timing: Timing;
  readonly #raft: Raft;
  readonly #contact: LeaderContact;
  readonly #ticker: Ticker;
  readonly #commands: NodeCommands;
  readonly #reads: Reads;
  readonly #applyQueue: ApplyQueue;
  readonly #exchange: SnapshotExchange;
  readonly #replicaCheck: ReplicaCheck;
  readonly #writer: LogWriter;
  #inbox: RaftEvent[] = [];
  #isTurnDue = false;
  /** Runs a turn after the event loop has served timers and sockets. */
  #turnTimer: Timer | null = null;
  /** Runs a turn for commands that found no room in the log. */
  #paceTimer: Timer | null = null;
  /** The last index reported to the core as applied; <= appliedIndex. */
  #reportedIndex: LogIndex;
  #state: NodeState = "running";
  #failure: Error | null = null;
  #transportClosed: Promise<void> | null = null;
  #ticks = 0;
  /** Set by {@link #begin}. Before, ticks only end the patience of callers. */
  #isParticipating = false;
  /** What `members` was last told. */
  #lastView: { readonly leader: NodeId | null; readonly configuration: Configuration } | null = null;
  /** Resolves {@link handOver}. */
  #onSucceeded: (() => void) | null = null;
  /** What `onStatus` was last told. */
  #lastStatus: { readonly role: string; readonly term: Term; readonly leader: NodeId | null };

  /** Makes a node that does nothing until {@link run}. Call no other method before. */
  constructor(options: RaftNodeOptions) {
    const { id, storage, transport, clock, random, version = currentVersion } = options;
    this.id = id;
    this.version = version;
    this.#options = options;
    this.#timing = { ...defaultTiming, ...options.timing };
    const config = { id, ...this.#timing, ...defaultLimits, ...options.limits, random: () => random.next() };
    this.#raft = new Raft(config, storage.initial);
    const context: NodeContext = {
      ...options,
      version,
      timing: this.#timing,
      raft: this.#raft,
      send: (message) => transport.send(message),
      enqueue: (event) => this.#enqueue(event),
      wake: () => this.wake(),
      fail: (error) => this.fail(error),
    };
    this.#contact = new LeaderContact(context);
    this.#applyQueue = new ApplyQueue(context);
    this.#writer = new LogWriter(context);
    this.#exchange = new SnapshotExchange(context);
    this.#replicaCheck = new ReplicaCheck(context);
    this.#commands = options.commands ?? new Commands(clock);
    this.#commands.attach(this);
    options.members?.attach(this);
    this.#reportedIndex = storage.initial.snapshot.last.index;
    this.#lastStatus = { role: "follower", term: storage.initial.hardState.currentTerm, leader: null };
    this.#ticker = new Ticker(clock, this.#timing.tickMs, () => this.#tick(), context.wake);
    this.#reads = new Reads(random, 2 * electionTimeoutMs(this.#timing), (askedMs) => {
      const nowMs = clock.monotonicMs();
      for (const startedMs of askedMs) options.metrics?.instruments.reads.record(nowMs - startedMs);
    });
  }

  /** Makes a node and runs it. */
  static async start(options: RaftNodeOptions): Promise<RaftNode> {
    const node = new RaftNode(options);
    await node.run();
    return node;
  }

  /**
   * Restores the stored snapshot, if there is one, then takes part in the cluster. Call it once. Rejects when the
   * snapshot cannot be restored; the transport is then not started.
   */
  async run(): Promise<void> {
    const { storage, applier } = this.#options;
    const { snapshot } = storage.initial;
    if (snapshot.last.index > 0 && snapshot.configuration.version <= this.version) {
      await applier.restore(snapshot, storage.readSnapshot());
    }
    if (this.#state !== "running") return;
    this.#ticker.start();
    const { members } = this.#options;
    if (members === undefined) this.#begin(null);
    else members.entered.then((entry) => this.#begin(entry), (error) => this.fail(error));
  }

  /** Takes part from here on. Before, the node receives and sends nothing. */
  #begin(firstEntry: ConfigurationEntry | null): void {
    if (this.#state !== "running") return;
    this.#options.transport.start(
      (message) => this.#deliver(message),
      (peer) => this.#enqueue({ type: "peerGone", peer }),
    );
    // Ticks that are due already must not count as silence of a leader.
    this.#ticker.stop();
    this.#ticker.start();
    this.#isParticipating = true;
    if (firstEntry !== null) this.#raft.step({ type: "begin", entry: firstEntry });
    this.#campaignIfAlone();
    this.wake();
  }

  /** Whether the node takes part. */
  get state(): NodeState {
    return this.#state;
  }

  /** Why the node failed; null if it did not. */
  get failure(): Error | null {
    return this.#failure;
  }

  /** Index of the last applied entry. */
  get appliedIndex(): LogIndex {
    return this.#applyQueue.appliedIndex;
  }

  /** The known leader of the current term; may be this node. */
  get leader(): NodeId | null {
    return this.#lastStatus.leader;
  }

  /** The leader, or null when there is none or it has been silent for too long. */
  get activeLeader(): NodeId | null {
    return this.#contact.leader;
  }

  /** Whether callers should wait, because this node will soon lead or know the leader. */
  get isElecting(): boolean {
    return this.#contact.isElecting;
  }

  /** See {@link ManagedNode.readableState}. */
  get readableState(): ReadableState {
    return this.#raft;
  }

  /**
   * Whether this node's state is recent enough to read without asking a leader. The node must be a member, and must
   * have applied all that was committed when it first heard from a leader after its start.
   */
  get hasCaughtUp(): boolean {
    return this.#contact.hasCaughtUp(this.#applyQueue.readable) && (this.#options.members?.waiting ?? "") === "";
  }

  /** The version that the cluster uses: no entry after this point is of a later one. */
  get clusterVersion(): number {
    return this.#raft.log.configuration.version;
  }

  /** Proposes a command. Commands of one turn of the event loop are proposed as one batch. */
  propose(command: Uint8Array, callback: ProposeCallback): void {
    this.#commands.add({ encoded: command, onProposed: callback });
  }

  /**
   * Why the node takes no commands; null if it does.
   *
   * @internal
   */
  get refusal(): CommandTaker["refusal"] {
    if (this.#state !== "running") return { reason: "stopped", leader: null };
    if (this.#writer.isFull && this.#raft.role === "leader") return { reason: "diskFull", leader: this.id };
    return this.isOutdated ? { reason: "notLeader", leader: this.#otherLeader } : null;
  }

  /**
   * Calls back when reading the state machine is linearizable. The callback must read at once. Works on every node that
   * knows a leader. Asks again until `timeoutMs` when no answer comes.
   */
  readIndex(callback: ReadIndexCallback, timeoutMs: number): void {
    if (this.#state !== "running") return callback({ kind: "refused", reason: "stopped", leader: null });
    if (this.isOutdated) return callback({ kind: "refused", reason: "notLeader", leader: this.#otherLeader });
    this.#reads.add(callback, this.#options.clock.monotonicMs(), timeoutMs);
    this.wake();
  }

  /**
   * Like {@link readIndex}, but calls back at once on a leader whose lease holds and which has applied all committed
   * entries (thesis section 6.4.1).
   */
  readLease(callback: ReadIndexCallback, timeoutMs: number): void {
    const index = this.#state === "running" && !this.isOutdated
      ? this.#raft.leaseIndex(this.#options.clock.monotonicMs())
      : null;
    // A snapshot that is being restored covers committed entries that are not applied yet.
    if (index === null || index > this.#applyQueue.appliedIndex) return this.readIndex(callback, timeoutMs);
    callback({ kind: "ready", index });
  }

  /** Changes the members through joint consensus; `accepted` means that the change has begun. */
  changeConfiguration(membership: Membership, callback: ProposeCallback): void {
    if (this.#state !== "running") return callback({ kind: "refused", reason: "stopped", leader: null });
    let outcome: ProposalOutcome;
    try {
      outcome = this.#raft.changeConfiguration(membership, this.#options.clock.wallMs());
    } catch (error) {
      this.fail(error);
      return callback({ kind: "unknown" });
    }
    this.wake();
    if (typeof outcome === "string") callback({ kind: "refused", reason: outcome, leader: this.activeLeader });
    else callback({ kind: "accepted", entry: outcome });
  }

  /** Transfers leadership to another voter, if this node leads; `onStatus` tells whether it worked. */
  transferLeadership(to: NodeId): void {
    this.#enqueue({ type: "transferLeader", to });
  }

  /**
   * Transfers leadership to the voter with the longest log, before this node stops. Callers then wait for a moment
   * instead of an election timeout. Resolves when another node leads, when no node can, or after an election timeout.
   */
  async handOver(): Promise<void> {
    const successor = successorIn(this.#raft.status(), this.#timing.electionTimeoutTicks);
    const timeoutMs = electionTimeoutMs(this.#timing);
    if (successor === null || this.#state !== "running") return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#onSucceeded = resolve;
    this.transferLeadership(successor);
    const timer = this.#options.clock.after(timeoutMs, resolve);
    await promise;
    timer.cancel();
  }

  /** The metadata of a snapshot taken now. `appliedIndex` is the index that the caller believes to be applied. */
  snapshotMetaAt(appliedIndex: LogIndex): SnapshotMeta {
    return this.#applyQueue.appliedAt(appliedIndex);
  }

  /**
   * Stores a snapshot of the applier. Once it is durable, the log drops the entries that it covers. One call at a time.
   * Resolves to false when the disk has no room for it or the node has stopped.
   */
  async saveSnapshot(snapshot: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<boolean> {
    return this.#state === "running" && await this.#exchange.save(snapshot, chunks);
  }

  /**
   * Reports the state's digest at `index`, an integer in [0, 2^32) that is equal for equal states. The applier calls
   * this while it applies that entry. The node compares digests with the other replicas, and stops with a
   * {@link DivergenceError} if its own is wrong.
   */
  reachedDigest(index: LogIndex, digest: number): void {
    if (this.#state === "running") this.#replicaCheck.reached(index, digest);
  }

  /** Asks the other replicas for their states' digests at `index`. */
  askDigests(index: LogIndex): void {
    if (this.#state === "running") this.#replicaCheck.ask(index);
  }

  /** The node's status. */
  status(): NodeStatus {
    const status = this.#raft.status();
    const { agreedIndex } = this.#replicaCheck;
    const storage = this.#options.storage.status();
    const { isFull: isDiskFull } = this.#writer;
    const waiting = this.#options.members?.waiting ?? "";
    return { ...status, state: this.#state, waiting, agreedIndex, isDiskFull, storage };
  }

  /** What the disk stores. */
  storageStatus(): StorageStatus {
    return this.#options.storage.status();
  }

  /** Bytes of log that a snapshot at `index` would free. */
  logBytesThrough(index: LogIndex): number {
    return this.#options.storage.logBytesThrough(index);
  }

  /** Stops the node and answers all waiting callers. Resolves when transport and storage are no longer in use. */
  async stop(): Promise<void> {
    this.#halt("stopped", null);
    await Promise.allSettled([
      this.#writer.writing,
      this.#applyQueue.idle(),
      this.#exchange.stop(),
      this.#transportClosed,
    ]);
  }

  /** See {@link stop}. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  /** Stops the node for good, because a part of it is broken. */
  fail(error: unknown): void {
    const state = error instanceof DivergenceError ? "diverged" : "failed";
    this.#halt(state, error instanceof Error ? error : new Error(String(error)));
  }

  #deliver(message: PeerMessage): void {
    if (message.type === "StateDigest") {
      if (this.#state === "running") this.#replicaCheck.receive(message);
      return;
    }
    if (message.term > this.#raft.currentTerm + maxTermStep) {
      const found = `its term is ${message.term}, this node's is ${this.#raft.currentTerm}`;
      return this.#options.tell?.("messageRefused", `Refused ${message.type} from ${message.from}: ${found}`);
    }
    if (message.type === "AppendEntries" && message.term >= this.#raft.currentTerm) {
      this.#contact.heard(message.leaderCommit, message.term);
    }
    // Drops the message. The leader notices at its next heartbeat and sends the entries again.
    const isOverQuota = message.type === "AppendEntries" && message.entries.length > 0 &&
      this.#options.logQuota?.isExceeded === true;
    if (!isOverQuota) this.#enqueue({ type: "message", message });
  }

  #tick(): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.#reads.expire(nowMs);
    this.#contact.tick();
    if (!this.#isParticipating) return;
    if (++this.#ticks % this.#timing.electionTimeoutTicks === 0) {
      this.#options.members?.tick();
      this.#replicaCheck.tick();
      this.#tickWriter();
      if (this.#raft.role === "leader") this.#commands.refuseOverdue();
    }
    this.#raft.step({ type: "tick", nowMs });
  }

  /** Ticks until the next one that can have an effect. */
  get #idleTicks(): number {
    const { leader, ticksToHeartbeat, ticksSinceLeader } = this.#raft;
    const isAsked = this.#commands.hasWaiting || this.#reads.isBusy;
    if (!this.#isParticipating && !isAsked) return this.#timing.electionTimeoutTicks;
    if (leader === null || isAsked) return 1;
    return ticksToHeartbeat ?? Math.max(1, this.#contact.silenceTicks + 1 - ticksSinceLeader);
  }

  /** A node that is the only voter campaigns at once, without waiting for an election timeout. */
  #campaignIfAlone(): void {
    const { voters, outgoing } = this.#raft.status().configuration;
    if (voters.length !== 1 || voters[0] !== this.id || outgoing.length > 0) return;
    const nowMs = this.#options.clock.monotonicMs();
    for (let tick = 0; tick < 2 * this.#timing.electionTimeoutTicks; tick++) {
      if (this.#raft.role !== "follower") break;
      this.#raft.step({ type: "tick", nowMs });
    }
    this.wake();
  }

  #enqueue(event: RaftEvent): void {
    if (this.#state !== "running") return;
    this.#inbox.push(event);
    this.wake();
  }

  /**
   * Asks for a turn.
   *
   * @internal
   */
  wake(): void {
    if (this.#isTurnDue || this.#state !== "running") return;
    this.#isTurnDue = true;
    // Callers that continue in microtasks would keep timers and sockets waiting. Let those run first.
    if (this.#ticker.isOverdue()) this.#turnLater();
    else queueMicrotask(() => this.#turn());
  }

  #turnLater(): void {
    this.#turnTimer ??= this.#options.clock.after(0, () => {
      this.#turnTimer = null;
      this.#turn();
    });
  }

  #turn(): void {
    this.#isTurnDue = false;
    if (this.#state !== "running") return;
    try {
      this.#ticker.catchUp();
      this.#stepInbox();
      const { clock } = this.#options;
      const writingBefore = this.#writer.writing;
      let isDeferred = false;
      let deadlineMs: number | null = null;
      do {
        while (this.#raft.hasReady()) this.#processReady(this.#raft.takeReady());
        // A follower acknowledges new entries first, because callers wait for that, and applies older ones later: in
        // the turn after the write, or in an earlier one when the disk is slow.
        const { writing } = this.#writer;
        isDeferred = this.#raft.role !== "leader" && writing !== null && writing !== writingBefore;
        // Most turns apply nothing, and reading the clock costs as much as such a turn.
        if (this.#applyQueue.hasWork && !isDeferred) {
          this.#applyQueue.run(deadlineMs ??= clock.monotonicMs() + applySliceMs);
        }
      } while (this.#reportApplied());
      if (!this.#applyQueue.isRestoring) this.#reads.serve(this.#applyQueue.appliedIndex);
      this.#exchange.setPaused(this.#applyQueue.isRestoring);
      this.#publishStatus();
      if (this.#applyQueue.hasWork && !isDeferred) this.#turnLater();
      this.#ticker.wakeIn(this.#idleTicks);
    } catch (error) {
      this.fail(error);
    }
  }

  #stepInbox(): void {
    const events = this.#inbox;
    this.#inbox = [];
    const step = (event: RaftEvent): void => this.#raft.step(event);
    for (const event of events) step(event);
    if (this.isElecting) return;
    if (this.#commands.hasWaiting) this.#propose();
    if (this.#reads.hasWaiting) this.#reads.stepAll(step, this.#options.clock.monotonicMs());
  }

  /**
   * Whether the log may contain entries that this node does not understand (`core/version.ts`), or another cluster continues this
   * one (`members/continued.ts`). It then serves no clients.
   */
  get isOutdated(): boolean {
    return this.clusterVersion > this.version || this.#options.members?.isContinued === true;
  }

  get #otherLeader(): NodeId | null {
    return this.activeLeader === this.id ? null : this.activeLeader;
  }

  /**
   * Proposes waiting commands, as far as the log has room. A node that is not the leader passes all on, and the core
   * refuses them.
   */
  #propose(): void {
    const { logQuota, clock } = this.#options;
    const { role, log } = this.#raft;
    const room = role === "leader" ? logQuota : undefined;
    const taken = this.#commands.append(this.#raft, clock.wallMs(), room?.bytes(log.unpersistedBytes) ?? Infinity);
    room?.fill(taken);
    if (!this.#commands.hasWaiting) return;
    this.#paceTimer ??= clock.after(paceMs, () => {
      this.#paceTimer = null;
      this.wake();
    });
  }

  /** Carries out the effects in the order that `core/ready.ts` demands; {@link #turn} applies entries. */
  #processReady(ready: Ready): void {
    const { transport } = this.#options;
    if (ready.lostEntries !== null) {
      const { leader, matchIndex, last } = ready.lostEntries;
      throw new LostDataError(
        this.id,
        `${leader} knows that entry ${matchIndex} was acknowledged, but the log ends at ${last}`,
      );
    }
    for (const message of ready.messages) transport.send(message);
    if (ready.persist !== null) this.#writer.write(ready.persist);
    if (ready.restoreSnapshot !== null) this.#replicaCheck.restored();
    this.#applyQueue.add(ready.restoreSnapshot, ready.committedEntries);
    for (const state of ready.readStates) {
      this.#reads.answer(state, state.kind === "refused" ? this.activeLeader : null);
    }
    for (const chunk of ready.snapshotChunks) this.#exchange.receive(chunk);
    for (const request of ready.snapshotSends) this.#exchange.send(request);
  }

  /**
   * Called once per election timeout. Retries a write that found no room, and transfers leadership to a voter with a
   * better disk.
   */
  #tickWriter(): void {
    const successor = this.#writer.tick(this.#raft.status());
    if (successor !== null) this.#enqueue({ type: "transferLeader", to: successor });
  }

  /** Tells the core what is applied. Returns whether the core has new effects. */
  #reportApplied(): boolean {
    const index = this.#applyQueue.appliedIndex;
    if (index <= this.#reportedIndex) return false;
    this.#reportedIndex = index;
    this.#raft.step({ type: "applied", index });
    return this.#raft.hasReady();
  }

  #publishStatus(): void {
    const { role, currentTerm: term, leader, log: { configuration } } = this.#raft;
    if (leader !== this.#lastView?.leader || configuration !== this.#lastView.configuration) {
      this.#lastView = { leader, configuration };
      this.#options.members?.changed(this.#lastView);
    }
    if (role !== "leader" && leader !== null) this.#onSucceeded?.();
    const last = this.#lastStatus;
    if (role === last.role && term === last.term && leader === last.leader) return;
    this.#lastStatus = { role, term, leader };
    if (role === "leader") this.#contact.heard(this.#raft.firstIndexOfTerm ?? 0, term);
    if (leader !== null && leader !== last.leader) {
      this.#reads.restart();
      if (this.#reads.hasWaiting) this.wake();
    }
    this.#options.onStatus?.(this.status());
  }

  #halt(state: Exclude<NodeState, "running">, reason: Error | null): void {
    if (this.#state !== "running") return;
    this.#state = state;
    this.#failure = reason;
    this.#ticker.stop();
    this.#writer.stop();
    this.#turnTimer?.cancel();
    this.#paceTimer?.cancel();
    this.#inbox = [];
    this.#transportClosed = this.#options.transport[Symbol.asyncDispose]().catch(() => {});
    this.#commands.abandon();
    this.#reads.abandon();
    this.#onSucceeded?.();
    this.#options.onStopped?.(reason);
  }
}
