/**
 * Checks every invariant against every observed event, and counts the rare events that runs should reach, such as split
 * votes.
 *
 * An *incarnation* is one run of a node's process, from start to exit. Its *label* consists of the member id and the
 * incarnation number. A *step* is the handling of one input by a node's Raft core. A *machine* is a state machine.
 *
 * @module
 */
import type { Outcome } from "../../../kv/state/store.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { KvMachine } from "../../../kv/machine/machine.ts";
import { leaseIndex } from "../../../raft/core/lease.ts";
import type { Message } from "../../../raft/core/message.ts";
import type { Raft } from "../../../raft/core/raft.ts";
import { nameOf, type NodeId } from "../../../raft/core/types.ts";
import type { MemberChange } from "../../../raft/members/shared/protocol.ts";
import type { ApplyContext } from "../../../raft/rsm/machine/state_machine.ts";
import type { CommandContext } from "../../../raft/rsm/service/served_machine.ts";
import type { FileStorage } from "../../../raft/storage/file_storage.ts";
import type { WriteBatch } from "../../../raft/storage/storage.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { CommittedLog } from "./committed_log.ts";
import { capture } from "../invariants/core_invariants.ts";
import type { Counters } from "../reports/counters.ts";
import { allInvariants } from "../invariants/all.ts";
import type { Invariant } from "../invariants/invariant.ts";
import { NodePromises, NodeView } from "./node_view.ts";
import type { CoreEvent, KvCommand, KvReplica, KvResult, Observer } from "./observation.ts";
import { isOutsider } from "../faults/outsiders.ts";
import { RareEvents } from "./rare_events.ts";
import { StormGuard } from "./storm_guard.ts";
import { Violation } from "./violation.ts";

interface MachineView {
  replica: string;
  /**
   * Whether the machine has executed a command. Until then it is unknown which incarnation the machine belongs to, so
   * the label in `replica` may be wrong.
   */
  hasExecuted: boolean;
  previousIndex: number | null;
  /** Hash of the state after the last command. It is null after a start or after a snapshot was restored. */
  hash: string | null;
  /** Number of times the state was restored from a snapshot. */
  restores: number;
}

/** Settings of a {@link Monitor}. */
export interface MonitorOptions {
  /** Whether clock drift stays within the bound that leader leases rely on. */
  readonly hasLeases: boolean;
  /** The nodes' snapshot threshold, in bytes; see `MachineOptions`. */
  readonly maxRaftState: number;
  /** Whether that is the minimum of the default threshold. */
  readonly hasProportionalSnapshots?: boolean | undefined;
  /** Returns the highest cluster version that an incarnation supports, given its label. */
  readonly versionOf: (label: string) => number;
  /** Whether nodes may be downgraded to an older release. */
  readonly allowsDowngrades: boolean;
}

/** Called after each step of a live node. Used by faults that wait for a specific moment. */
export type StepListener = (node: NodeView, event: CoreEvent) => void;

/** An operation that a store has just executed. */
export interface Operated {
  readonly store: KvMachine;
  readonly operation: Operation;
  /** The operation's sequence number and cluster time (the clock formed by the log's timestamps). */
  readonly context: CommandContext;
  /** The operation's result. */
  readonly outcome: Outcome;
  /** Cluster time of the store's previous command, plus any jumps of cluster time since then. */
  readonly previousMs: number;
}

/** Called when a store has executed an operation. */
export type OperationListener = (operated: Operated) => void;

export class Monitor implements Observer {
  readonly committed = new CommittedLog();
  /** Called after each step. */
  stepListener: StepListener | null = null;
  /** Called after each operation that a store has executed. */
  readonly operationListeners: OperationListener[] = [];
  readonly #simulation: Simulation;
  readonly #rare: RareEvents;
  readonly #storm: StormGuard;
  readonly #invariants: readonly Invariant[];
  readonly #stepped: readonly Invariant[];
  readonly #received: readonly Invariant[];
  readonly #logChanged: readonly Invariant[];
  readonly #onViolation: (violation: Violation) => void;
  readonly #viewOfRaft = new WeakMap<Raft, NodeView>();
  /** The latest incarnation of each node, by name. */
  readonly #latest = new Map<string, NodeView>();
  /** The latest incarnation for each member id. */
  readonly #views = new Map<NodeId, NodeView>();
  readonly #promises = new Map<NodeId, NodePromises>();
  readonly #machines = new WeakMap<KvReplica, MachineView>();
  /** The machine of each node's latest incarnation. */
  readonly #machineOf = new Map<NodeId, KvReplica>();
  /** Machines and nodes that were corrupted on purpose, and that the checks therefore ignore. */
  readonly #disregarded = new Set<KvReplica | NodeId>();
  /** The requests for a change of members that nodes are handling. */
  readonly #requests = new Set<MemberChange>();
  /** The id of the bootstrapped cluster. Null until one of its nodes has written something. */
  #clusterId: string | null = null;
  /** The label of the node incarnation that is currently executing. */
  #current = "";

  /** `onViolation` is called for each violation, and must not throw. */
  constructor(
    simulation: Simulation,
    counters: Counters,
    onViolation: (violation: Violation) => void,
    options: MonitorOptions,
  ) {
    this.#simulation = simulation;
    this.#rare = new RareEvents(counters, this.committed);
    this.#storm = new StormGuard(simulation, onViolation);
    this.#onViolation = onViolation;
    this.#invariants = allInvariants({
      ...options,
      committed: this.committed,
      viewOf: (id) => this.#views.get(id),
      holdsLease: (view) => options.hasLeases && this.#holdsLease(view),
      leaseHolders: () => [...this.#latest.values()].filter((view) => options.hasLeases && this.#holdsLease(view)),
      isRequested: (action, name) => [...this.#requests].some((one) => one.action === action && one.name === name),
      onRepeat: () => counters.add("repeated write answered from the session table"),
    });
    this.#stepped = this.#invariants.filter((one) => one.stepped !== undefined);
    this.#received = this.#invariants.filter((one) => one.received !== undefined);
    this.#logChanged = this.#invariants.filter((one) => one.logChanged !== undefined);
  }

  /** Returns the latest incarnation of a node, whatever its member id, or undefined if the node has never started. */
  viewOf(name: string): NodeView | undefined {
    return this.#latest.get(name);
  }

  /** The member id that a node uses, or last used. */
  identityOf(name: string): NodeId {
    return this.#latest.get(name)?.id ?? name;
  }

  /** Returns the state machine of a node, or undefined until the node has executed a command. */
  machineOf(id: NodeId): KvReplica | undefined {
    return this.#machineOf.get(id);
  }

  /** Excludes a state machine from all further checks. */
  disregard(machine: KvReplica): void {
    this.#disregarded.add(machine);
  }

  /** Number of times a state machine was restored from a snapshot. */
  restoresOf(machine: KvReplica): number {
    return this.#machines.get(machine)?.restores ?? 0;
  }

  /** Excludes all state machines of a node, including future ones, from all further checks. */
  disregardNext(id: NodeId): void {
    this.#disregarded.add(id);
  }

  /** Counts the events that can be determined only at the end of the run. */
  finish(): void {
    this.#rare.finish();
  }

  /** See {@link Observer.beforeStep}. */
  beforeStep(raft: Raft): void {
    if (this.#isOutside(raft)) return;
    const view = this.#viewOfRaft.get(raft) ?? this.#begin(raft);
    view.before = capture(view.state);
    view.hadReads = view.state.leadership?.reads.hasUnconfirmed === true;
    this.#current = view.label;
  }

  /** See {@link Observer.afterStep}. */
  afterStep(raft: Raft, event: CoreEvent): void {
    const view = this.#viewOfRaft.get(raft);
    if (view === undefined || !this.#isAlive(view)) return;
    const { before, state } = view;
    this.#checkLog(view);
    for (const invariant of this.#stepped) {
      const problem = invariant.stepped?.(view, before) ?? null;
      if (problem !== null) this.#violated(invariant, problem);
    }
    if (event.type === "message") {
      for (const invariant of this.#received) {
        const problem = invariant.received?.(view, event.message) ?? null;
        if (problem !== null) this.#violated(invariant, problem);
      }
    }
    if (state.log.commitIndex > before.committed.index) this.#noteCommitted(view);
    this.#rare.stepped(view, event);
    this.#storm.check();
    if (this.#simulation.trace.recording) this.#trace(view);
    this.stepListener?.(view, event);
  }

  /**
   * See {@link Observer.asked}. Records which node is executing. `beforeStep` alone is not enough for that, because
   * entries that were queued during a snapshot restore are applied without a preceding step.
   */
  asked(raft: Raft): void {
    if (this.#isOutside(raft)) return;
    const view = this.#viewOfRaft.get(raft);
    if (view !== undefined) this.#current = view.label;
  }

  /** See {@link Observer.readByLease}. */
  readByLease(id: NodeId, isAnswered: boolean): void {
    const view = this.#views.get(id);
    if (view === undefined || !this.#isAlive(view)) return;
    this.#rare.readByLease(view, isAnswered);
    for (const invariant of isAnswered ? this.#invariants : []) {
      const problem = invariant.readByLease?.(view) ?? null;
      if (problem !== null) this.#violated(invariant, problem);
    }
  }

  /** See {@link Observer.requested}. */
  requested(change: MemberChange): () => void {
    this.#requests.add(change);
    return () => void this.#requests.delete(change);
  }

  /** See {@link Observer.sent}. */
  sent(message: Message): void {
    const view = this.#views.get(message.from);
    if (view === undefined || !this.#isAlive(view)) return;
    for (const invariant of this.#invariants) {
      const problem = invariant.sent?.(view, message) ?? null;
      if (problem !== null) this.#violated(invariant, problem);
    }
    this.#rare.sent(message);
  }

  /** See {@link Observer.written}. */
  written(storage: FileStorage, batch: WriteBatch): void {
    const { memberId, clusterId } = storage.meta.meta;
    const view = this.#views.get(memberId);
    if (view === undefined) return;
    this.#clusterId ??= clusterId;
    if (clusterId !== this.#clusterId) {
      const problem = `${view.label} takes part in cluster ${clusterId}, but the other nodes are in ${this.#clusterId}`;
      this.#onViolation(new Violation("members", problem));
    }
    view.disk.written(batch);
    view.storage = storage;
  }

  /** See {@link Observer.executed}. */
  executed(machine: KvReplica, command: KvCommand, context: ApplyContext, result: KvResult): void {
    if (this.#disregarded.has(machine) || isOutsider(this.#current)) return;
    const view = this.#machineView(machine);
    if (view.hasExecuted && view.replica !== this.#current) {
      const problem = `the machine of ${view.replica} executes a command attributed to ${this.#current}`;
      this.#onViolation(new Violation("harness", problem));
    }
    view.hasExecuted = true;
    this.#machineOf.set(nameOf(this.#current), machine);
    // A machine restores its snapshot before its core takes a step, so only now is it known which incarnation it
    // belongs to.
    view.replica = this.#current;
    if (this.#disregarded.has(nameOf(view.replica))) return;
    const { replica, previousIndex, hash: hashBefore } = view;
    const { hash: hashAfter } = machine.inner.statistics();
    view.previousIndex = context.index;
    view.hash = hashAfter;
    const execution = { replica, previousIndex, command, context, result, hashBefore, hashAfter };
    for (const invariant of this.#invariants) {
      const problem = invariant.executed?.(execution) ?? null;
      if (problem !== null) this.#violated(invariant, problem);
    }
    this.#rare.executed(execution);
    const { trace, nowMs } = this.#simulation;
    if (!trace.recording) return;
    const what = command.kind === "batch" ? `${command.session}.${serialsOf(command)}` : "";
    trace.line(
      nowMs,
      `${replica} applies ${context.index}: ${command.kind} ${what} ${result.kind}, state ${hashAfter}`,
    );
  }

  /** See {@link Observer.operated}. */
  operated(
    store: KvMachine,
    operation: Operation,
    context: CommandContext,
    outcome: Outcome,
    previousMs: number,
  ): void {
    // The harness applies a stray command from outside, so the store need not be that of the current node.
    const isDisregarded = this.#machineOf.values().some((one) => one.inner === store && this.#disregarded.has(one));
    if (isDisregarded || this.#disregarded.has(nameOf(this.#current)) || isOutsider(this.#current)) return;
    for (const listener of this.operationListeners) listener({ store, operation, context, outcome, previousMs });
  }

  /** See {@link Observer.restoring}. */
  restoring(machine: KvReplica): void {
    const view = this.#machineView(machine);
    view.previousIndex = null;
    view.hash = null;
    view.restores++;
  }

  /**
   * Whether the core belongs to a node outside the cluster. If so, also records that node as the one that is executing,
   * so that its commands are not attributed to a member.
   */
  #isOutside({ state: { config: { id } } }: Raft): boolean {
    if (!isOutsider(id)) return false;
    this.#current = id;
    return true;
  }

  /**
   * Whether a node holds a leader lease according to its own clock. This includes a paused node: it cannot answer reads
   * now, but could resume at any moment. Its clock keeps running during the pause, so its lease expires as usual.
   */
  #holdsLease(view: NodeView): boolean {
    const { time } = this.#simulation.process(view.name);
    return this.#isAlive(view) && leaseIndex(view.state, time.monotonicMs()) !== null;
  }

  #machineView(machine: KvReplica): MachineView {
    let view = this.#machines.get(machine);
    if (view === undefined) {
      view = { replica: this.#current, hasExecuted: false, previousIndex: null, hash: null, restores: 0 };
      this.#machines.set(machine, view);
    }
    return view;
  }

  /** Registers a core seen for the first time, which means that a node has started. */
  #begin(raft: Raft): NodeView {
    const { id } = raft.state.config;
    const promises = this.#promises.get(id) ?? new NodePromises();
    this.#promises.set(id, promises);
    const former = this.#views.get(id);
    const label = `${id}#${this.#simulation.process(nameOf(id)).lives}`;
    const view = new NodeView(id, label, raft.state, promises);
    this.#viewOfRaft.set(raft, view);
    this.#views.set(id, view);
    const predecessor = this.#latest.get(view.name);
    this.#latest.set(view.name, view);
    for (const invariant of this.#invariants) {
      const problem = invariant.started?.(view) ?? null;
      if (problem !== null) this.#violated(invariant, problem);
    }
    this.#checkLog(view);
    this.#rare.started(view, former);
    if (predecessor !== undefined && predecessor.id !== id) this.#rare.replaced();
    return view;
  }

  #checkLog(view: NodeView): void {
    const change = view.takeLogChange();
    if (change === null) return;
    for (const invariant of this.#logChanged) {
      const problem = invariant.logChanged?.(view, change.removed, change.added) ?? null;
      if (problem !== null) this.#violated(invariant, problem);
    }
    this.#rare.logChanged(view, change);
  }

  #noteCommitted({ state, before }: NodeView): void {
    const { log } = state;
    const first = Math.max(before.committed.index + 1, log.snapshot.last.index);
    for (let index = first; index <= log.commitIndex; index++) {
      const term = log.termAt(index);
      if (term !== undefined) this.committed.add({ index, term }, state.currentTerm);
    }
  }

  /**
   * Whether this incarnation is still running. The code of a killed process keeps running until its next await. It has
   * no effect on the simulation, so its events must be ignored.
   */
  #isAlive(view: NodeView): boolean {
    const process = this.#simulation.process(view.name);
    return process.isAlive && this.#latest.get(view.name) === view;
  }

  #violated(invariant: Invariant, problem: string): void {
    this.#onViolation(new Violation(invariant.name, problem));
  }

  #trace({ label, state, before }: NodeView): void {
    const { log, role, currentTerm } = state;
    const { trace, nowMs } = this.#simulation;
    if (role !== before.role || currentTerm !== before.currentTerm) {
      trace.line(
        nowMs,
        `${label} ${role} in term ${currentTerm}, log up to ${log.last.index} of term ${log.last.term}`,
      );
    }
    if (log.commitIndex !== before.committed.index) trace.line(nowMs, `${label} commitIndex ${log.commitIndex}`);
  }
}

function serialsOf({ firstSerial, commands }: Extract<KvCommand, { readonly kind: "batch" }>): string {
  return commands.length === 1 ? `${firstSerial}` : `${firstSerial}-${firstSerial + commands.length - 1}`;
}
