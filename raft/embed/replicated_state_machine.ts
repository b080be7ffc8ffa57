/**
 * Replicates a state machine: commands go through the log, every node applies them in the same order, and the caller of
 * each command gets its result.
 *
 * @module
 */
import type { LogIndex, NodeId } from "../core/types.ts";
import { setStateGauges } from "../monitoring/state_metrics.ts";
import { Commands, type SubmitCallback } from "../node/commands.ts";
import { NotDoneError, type ReadOutcome, UnknownOutcomeError } from "../node/errors.ts";
import { isCutOff } from "../node/leader_contact.ts";
import { RaftNode } from "../node/node.ts";
import type { MembersPort, VersionObstacle } from "../node/members_port.ts";
import type { MachineOptions, NodePorts } from "../node/options.ts";
import type { NodeStatus } from "../node/status.ts";
import { slowestBytesPerMs } from "../node/timing.ts";
import type { ReadIndexOutcome } from "../node/reads.ts";
import type { SnapshotView } from "../node/snapshots.ts";
import { cborCodec, type CommandCodec } from "../node/state_machine.ts";
import { StateMachineDriver } from "../node/state_machine_driver.ts";
import { type NodeOptions, openRaft } from "./open.ts";
import { type Clock, sleep } from "../ports/clock.ts";

/** How fresh a read must be. */
export type Consistency =
  /** Sees every command that completed on any node before the read started. Costs one round of messages. */
  | "linearizable"
  /**
   * Like "linearizable", but skips the round of messages if the leader has recently heard from a quorum. Relies on
   * bounded clock drift; see `Timing.clockDriftBound`.
   */
  | "lease"
  /** Sees what this node has applied, however old. Sends no messages. */
  | "stale";

/** Options of {@link ReplicatedStateMachine.submit}. */
export interface SubmitOptions {
  /** How long to wait for the outcome, in milliseconds. */
  readonly timeoutMs?: number;
  /** Aborts the wait. A command that has already been proposed may still take effect. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of {@link ReplicatedStateMachine.read}. */
export interface ReadOptions extends SubmitOptions {
  /** How fresh the read must be. Defaults to "linearizable". */
  readonly consistency?: Consistency;
}

/** The status of a node and its state machine. */
export interface ReplicatedStatus extends NodeStatus {
  /**
   * Cluster time as of the last applied entry, in milliseconds since the Unix epoch. It is 0 until an entry is applied.
   */
  readonly clusterTimeMs: number;
  /** Number of commands submitted on this node whose outcome is still pending. */
  readonly pendingCommands: number;
  /** Whether a snapshot is being written. */
  readonly isTakingSnapshot: boolean;
}

/** A replicated state machine. Each instance is one member of the cluster. */
export class ReplicatedStateMachine<Command, Result, Query = never, Answer = never> implements AsyncDisposable {
  /** The underlying Raft node, for configuration changes and leadership transfer. */
  readonly node: RaftNode;
  readonly #clock: Clock;
  readonly #settings: ReturnType<typeof machineSettings>;
  readonly #codec: CommandCodec<Command>;
  readonly #commands: Commands<Result, Command>;
  readonly #driver: StateMachineDriver<Command, Result, Query, Answer>;
  readonly #leaderWatch: LeaderWatch;
  readonly #raiseVersion: MembersPort["raiseVersion"];
  readonly #featureDelayMs: (version: number) => number;
  /** The resources that {@link start} opened. They are closed when this object is disposed of. */
  #opened: AsyncDisposable | null = null;

  private constructor(ports: NodePorts, options: MachineOptions<Command, Result, Query, Answer>) {
    this.#clock = ports.clock;
    this.#settings = machineSettings(ports.id, options);
    this.#codec = options.machine.commandCodec ?? cborCodec();
    this.#leaderWatch = new LeaderWatch(ports.clock);
    this.#raiseVersion = async (version, forMs) => await ports.members?.raiseVersion(version, forMs) ?? null;
    this.#featureDelayMs = options.featureDelayMs ?? (() => 0);
    this.#commands = new Commands(ports.clock, ports.metrics?.instruments.commands);
    this.#driver = new StateMachineDriver({
      machine: options.machine,
      codec: this.#codec,
      commands: this.#commands,
      maxRaftStateBytes: this.#settings.maxRaftStateBytes,
      clock: ports.clock,
      node: () => this.node,
    });
    ports.metrics?.onRead((instruments) => {
      instruments.pendingCommands.set(this.#commands.size);
      setStateGauges(instruments, options.machine.figures?.());
    });
    this.node = new RaftNode({
      ...ports,
      // After a snapshot, keep the newest compacted entries in memory, up to a quarter of `maxRaftState` (the log size
      // that triggers a snapshot). A follower that lags briefly can then catch up without a snapshot, and the cost in
      // memory is small.
      limits: { maxRetainedBytes: Math.max(0, this.#settings.maxRaftStateBytes / 4), ...ports.limits },
      applier: this.#driver,
      commands: this.#commands,
      logQuota: this.#driver.logQuota,
      onStatus: (status) => {
        if (status.leader !== null) this.#leaderWatch.wake();
        if (isCutOff(status)) this.#commands.cutOff();
        options.onStatus?.(status);
      },
      onStopped: (reason) => {
        this.#driver.stop();
        this.#leaderWatch.wake();
        options.onStopped?.(reason);
      },
    });
  }

  /**
   * Starts one member of a cluster: opens its data directory and port, restores its state, and connects to the others.
   * Resolves once the node is running, which may be before the cluster has a leader; {@link submit} waits for a leader.
   */
  static async start<Command, Result, Query = never, Answer = never>(
    options: NodeOptions & MachineOptions<Command, Result, Query, Answer>,
  ): Promise<ReplicatedStateMachine<Command, Result, Query, Answer>> {
    machineSettings(options.id, options);
    const opened = await openRaft(options);
    try {
      const machine = await ReplicatedStateMachine.attach(opened, options);
      machine.#opened = opened;
      return machine;
    } catch (error) {
      await opened[Symbol.asyncDispose]();
      throw error;
    }
  }

  /**
   * Starts a member with the caller's storage, transport and clock. The caller opens and closes these resources.
   * Servers and tests use this instead of {@link start}.
   */
  static async attach<Command, Result, Query = never, Answer = never>(
    ports: NodePorts,
    options: MachineOptions<Command, Result, Query, Answer>,
  ): Promise<ReplicatedStateMachine<Command, Result, Query, Answer>> {
    const machine = new ReplicatedStateMachine(ports, options);
    await machine.node.run();
    return machine;
  }

  /** This node's member id. Pass it to `nameOf` to get the node's name. */
  get id(): NodeId {
    return this.node.id;
  }

  /** The leader if known, otherwise null. May be this node. */
  get leader(): NodeId | null {
    return this.node.leader;
  }

  /** Index of the last entry applied to the machine. */
  get appliedIndex(): LogIndex {
    return this.node.appliedIndex;
  }

  /**
   * Like {@link appliedIndex}, but in the callback of an executed command it is the index of that command.
   *
   * @internal
   */
  get currentIndex(): LogIndex {
    return this.#driver.currentIndex;
  }

  /**
   * Cluster time as of the last applied entry, in milliseconds since the Unix epoch. It is 0 until an entry is applied.
   */
  get clusterTimeMs(): number {
    return this.#driver.clusterTimeMs;
  }

  /** Whether a snapshot is being written. */
  get isTakingSnapshot(): boolean {
    return this.#driver.isTakingSnapshot;
  }

  /**
   * Executes a command on every node, and resolves with its result on this node. Works only on the leader. If no leader
   * is known, it first waits for an election.
   *
   * Rejects with {@link NotDoneError} if the command was not executed and never will be, and with
   * {@link UnknownOutcomeError} if the outcome is unknown.
   */
  async submit(command: Command, options: SubmitOptions = {}): Promise<Result> {
    const { signal, timeoutMs = this.#settings.timeoutMs } = options;
    const bytes = this.#codec.encode(command);
    const deadlineMs = this.#clock.monotonicMs() + timeoutMs;
    await this.#waitForLeader(timeoutMs, signal);
    return await new Promise((resolve, reject) => {
      const onAbort = (): void => reject(new UnknownOutcomeError("aborted", { cause: signal?.reason }));
      signal?.addEventListener("abort", onAbort);
      this.submitWith(bytes, (outcome) => {
        signal?.removeEventListener("abort", onAbort);
        if (outcome.kind === "done") resolve(outcome.result);
        else if (outcome.kind === "notDone") reject(new NotDoneError(outcome.reason, outcome.leader));
        else reject(new UnknownOutcomeError(outcome.reason));
      }, deadlineMs - this.#clock.monotonicMs());
    });
  }

  /**
   * A variant of {@link submit} for high throughput, on the order of 100,000 commands a second. It takes encoded bytes,
   * creates no promise, and does not wait for a leader. The caller must not modify the bytes afterwards. The callback
   * must not throw.
   */
  submitWith(
    command: Uint8Array,
    callback: SubmitCallback<Result>,
    timeoutMs: number = this.#settings.timeoutMs,
  ): void {
    this.#submit(command, undefined, callback, timeoutMs);
  }

  /**
   * A variant of {@link submitWith} for servers that have already decoded the command. It avoids decoding the command
   * again. `command` must equal the result of decoding `encoded`, and must not change afterwards. The outcome is
   * reported as unknown as soon as this node loses its quorum, so that clients can retry on another node. The timeout
   * grows with the command's size, because a premature timeout would make the client resend the whole command.
   */
  submitDecoded(command: Command, encoded: Uint8Array, callback: SubmitCallback<Result>): void {
    this.#submit(encoded, command, callback, this.#settings.timeoutMs + encoded.length / slowestBytesPerMs);
  }

  /**
   * Raises the cluster version to `version` (see `core/version.ts`). All members must support that version. In
   * addition, at least `understoodForMs` milliseconds must have passed since this node first saw that they all support
   * it. Resolves to null on success, or to the reason for the failure. Works only on the leader.
   */
  async raiseVersion(version: number, understoodForMs = 0): Promise<VersionObstacle | null> {
    return version <= this.node.clusterVersion ? null : await this.#raiseVersion(version, understoodForMs);
  }

  /**
   * Like {@link raiseVersion}, for a command that needs `version`; see `MachineOptions.featureDelayMs`.
   *
   * @internal
   */
  raiseVersionForCommand(version: number): Promise<VersionObstacle | null> {
    return this.#raiseVersion(version, this.#featureDelayMs(version));
  }

  /**
   * Checks whether this node's state at `index` matches the state of a majority, by comparing digests (checksums of the
   * state). Returns true if a match is already known. Also returns true if no comparison is possible, because this node
   * has no digest or the cluster has only one voter. Otherwise requests the other members' digests and returns false;
   * call it again later.
   */
  isAgreed(index: LogIndex): boolean {
    const { agreedIndex, configuration: { voters, outgoing } } = this.node.status();
    if (agreedIndex >= index || !this.#driver.isComparable) return true;
    if (voters.length === 1 && outgoing.length === 0) return true;
    this.node.askDigests(index);
    return false;
  }

  #submit(
    encoded: Uint8Array,
    command: Command | undefined,
    callback: SubmitCallback<Result>,
    timeoutMs: number,
  ): void {
    if (encoded.length > this.#settings.maxCommandBytes) {
      return callback({ kind: "notDone", reason: "tooLarge", leader: this.node.leader });
    }
    const since = command === undefined ? 0 : this.#codec.sinceOf?.(command) ?? 0;
    if (since > this.node.clusterVersion) {
      return void this.raiseVersionForCommand(since).then((reason) => {
        if (reason === null) this.#submit(encoded, command, callback, timeoutMs);
        else callback({ kind: "notDone", reason: reason, leader: this.node.leader });
      });
    }
    const startedMs = this.#clock.monotonicMs();
    this.#commands.add({ encoded, command, startedMs, deadlineMs: startedMs + timeoutMs, callback });
  }

  /**
   * Queries the machine. Works on every node that knows a leader. Rejects with {@link NotDoneError} if no leader
   * confirmed the read in time. If the machine's `query` throws, rejects with that error.
   */
  async read(query: Query, options: ReadOptions = {}): Promise<Answer> {
    const { consistency = "linearizable", signal, timeoutMs = this.#settings.timeoutMs } = options;
    const deadlineMs = this.#clock.monotonicMs() + timeoutMs;
    for (;;) {
      const remainingMs = deadlineMs - this.#clock.monotonicMs();
      if (consistency !== "stale") await this.#waitForLeader(remainingMs, signal);
      const outcome = await this.#readOnce(query, consistency, remainingMs, signal);
      if (outcome.kind === "done") return outcome.answer;
      if (outcome.kind === "failed") throw outcome.error;
      const shouldRetry = outcome.reason === "notLeader" && this.#clock.monotonicMs() < deadlineMs;
      if (!shouldRetry) throw new NotDoneError(outcome.reason, outcome.leader);
      // Leadership has just changed. Reads are safe to retry.
      await sleep(this.#clock, retryDelayMs);
    }
  }

  /** Like {@link read}, but creates no promise and does not wait for a leader. The callback must not throw. */
  readWith(
    query: Query,
    consistency: Consistency,
    callback: (outcome: ReadOutcome<Answer>) => void,
    timeoutMs: number = this.#settings.timeoutMs,
  ): void {
    if (consistency === "stale") {
      return this.#driver.whenReadable(() => {
        if (this.node.state !== "running") callback({ kind: "notDone", reason: "stopped", leader: null });
        else if (this.node.hasCaughtUp) callback(this.#query(query));
        else callback({ kind: "notDone", reason: "notCaughtUp", leader: this.node.leader });
      });
    }
    const onIndex = (outcome: ReadIndexOutcome): void => {
      switch (outcome.kind) {
        case "ready":
          return callback(this.#query(query));
        case "refused":
          return callback({ kind: "notDone", reason: outcome.reason, leader: outcome.leader });
        case "timeout":
          return callback({ kind: "notDone", reason: "timeout", leader: this.node.leader });
      }
    };
    if (consistency === "lease") this.node.readLease(onIndex, timeoutMs);
    else this.node.readIndex(onIndex, timeoutMs);
  }

  /**
   * Returns a view of the current state in the snapshot format, for use as a backup. The caller must release the view.
   *
   * @internal
   */
  view(): SnapshotView {
    return this.#driver.view();
  }

  /** Returns the status of this member. */
  status(): ReplicatedStatus {
    return {
      ...this.node.status(),
      clusterTimeMs: this.#driver.clusterTimeMs,
      pendingCommands: this.#commands.size,
      isTakingSnapshot: this.#driver.isTakingSnapshot,
    };
  }

  /**
   * Stops this member: transfers leadership, waits briefly for pending commands, stops the node, settles all pending
   * calls, and closes the resources that `start` opened.
   */
  async close(): Promise<void> {
    await this.node.handOver();
    const deadlineMs = this.#clock.monotonicMs() + drainMs;
    while (this.#commands.size > 0 && this.#clock.monotonicMs() < deadlineMs) await sleep(this.#clock, drainPollMs);
    await this.node.stop();
    await this.#opened?.[Symbol.asyncDispose]();
  }

  /** Same as {@link close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Waits until a leader is known, the timeout expires or the node stops. Rejects if the signal is aborted. */
  async #waitForLeader(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    if (signal?.aborted !== true && (this.node.leader !== null || this.node.state !== "running")) return;
    if (signal?.aborted !== true) await this.#leaderWatch.wait(timeoutMs, signal);
    if (signal?.aborted === true) throw new NotDoneError("aborted", this.node.leader, { cause: signal.reason });
  }

  #readOnce(
    query: Query,
    consistency: Consistency,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<ReadOutcome<Answer>> {
    return new Promise((resolve, reject) => {
      const onAbort = (): void => reject(new NotDoneError("aborted", this.node.leader, { cause: signal?.reason }));
      signal?.addEventListener("abort", onAbort);
      this.readWith(query, consistency, (outcome) => {
        signal?.removeEventListener("abort", onAbort);
        resolve(outcome);
      }, timeoutMs);
    });
  }

  #query(query: Query): ReadOutcome<Answer> {
    try {
      return { kind: "done", answer: this.#driver.query(query) };
    } catch (error) {
      return { kind: "failed", error };
    }
  }
}

/**
 * Upper limit for `maxCommandBytes`. A frame between peers has at most 4 MiB, and must hold the command as well as the
 * other fields of its message.
 */
const commandBytesLimit = 3 * 1024 * 1024;

/** Fills in defaults. Throws a RangeError on invalid settings. */
function machineSettings(
  id: NodeId,
  options: Pick<MachineOptions<never, unknown>, "maxRaftState" | "maxCommandBytes" | "timeoutMs">,
) {
  const { maxRaftState = 32 * 1024 * 1024, maxCommandBytes = 1.5 * 1024 * 1024, timeoutMs = 10_000 } = options;
  if (maxRaftState !== -1 && !(maxRaftState >= 1)) {
    throw new RangeError(
      `Cannot start node ${id}: maxRaftState is ${maxRaftState}; set it to a number of bytes, or to -1 for no snapshots`,
    );
  }
  if (!(maxCommandBytes >= 1 && maxCommandBytes <= commandBytesLimit)) {
    throw new RangeError(
      `Cannot start node ${id}: maxCommandBytes is ${maxCommandBytes}; it must be from 1 to ${commandBytesLimit}`,
    );
  }
  if (!(timeoutMs > 0)) throw new RangeError(`Cannot start node ${id}: timeoutMs is ${timeoutMs}; it must be positive`);
  return { maxRaftStateBytes: maxRaftState, maxCommandBytes, timeoutMs };
}

/** How long a stopping node waits for pending commands, and how often it checks them, in milliseconds. */
const drainMs = 200;
const drainPollMs = 5;

/** Delay before a refused read is retried, in milliseconds. */
const retryDelayMs = 20;

/** Lets callers wait until a leader is known. */
class LeaderWatch {
  readonly #clock: Clock;
  readonly #waiting = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Wakes all waiters. Call it when a leader becomes known, or when the node stops. */
  wake(): void {
    for (const resolve of [...this.#waiting]) resolve();
  }

  /** Resolves when {@link wake} is called, `timeoutMs` has passed or the signal is aborted, whichever happens first. */
  wait(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        signal?.removeEventListener("abort", end);
        this.#waiting.delete(end);
        resolve();
      };
      const timer = this.#clock.after(timeoutMs, end);
      signal?.addEventListener("abort", end);
      this.#waiting.add(end);
    });
  }
}
