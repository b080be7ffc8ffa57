/**
 * A cluster of Raft cores without clocks, disks or sockets. A *core* is the Raft algorithm without any I/O, like etcd's
 * RawNode. Messages and writes are kept in lists, so that a test can process them in any order.
 *
 * @module
 */
import type { RaftConfig } from "../../../raft/core/config.ts";
import { type Membership, simpleConfiguration } from "../../../raft/core/configuration.ts";
import { entryBytes } from "../../../raft/core/log.ts";
import { LogOutline } from "../../../raft/core/log_outline.ts";
import type { Message, RaftEvent } from "../../../raft/core/message.ts";
import { Raft } from "../../../raft/core/raft.ts";
import type { EntryLoad, PersistBatch, ReadState, Ready } from "../../../raft/core/ready.ts";
import type { InitialState } from "../../../raft/core/state.ts";
import type { Configuration, Entry, HardState, NodeId, SnapshotMeta } from "../../../raft/core/types.ts";
import { capture, checkBasic, checkDelta } from "../../simulation/invariants/core_invariants.ts";

/**
 * Returns settings that make elections predictable. In a {@link TestCluster}, the node at position k (counting from 0)
 * times out after electionTimeoutTicks + k ticks.
 */
export function testConfig(id: NodeId, overrides: Partial<RaftConfig> = {}): RaftConfig {
  return {
    id,
    electionTimeoutTicks: 10,
    tickMs: 10,
    clockDriftBound: 2,
    heartbeatTicks: 1,
    maxAppendBytes: 1 << 20,
    maxAppendEntries: 64,
    maxInflightAppends: 16,
    maxUncommittedBytes: 1 << 25,
    maxApplyBytes: 1 << 20,
    maxRetainedBytes: 0,
    random: () => 0,
    ...overrides,
  };
}

/** One core, with in-memory stand-ins for the stable storage and the state machine. */
export class TestNode {
  readonly config: RaftConfig;
  raft: Raft;
  /** The durable state, which survives a crash. */
  hardState: HardState = { currentTerm: 0, votedFor: null };
  stored: Entry[] = [];
  snapshot: SnapshotMeta;
  /** The entries applied since the last restart or snapshot restore, in order. */
  applied: Entry[] = [];
  readStates: ReadState[] = [];
  /** The write in flight. */
  writing: PersistBatch | null = null;
  /** The loads in flight. */
  loads: EntryLoad[] = [];

  constructor(config: RaftConfig, initial: InitialState) {
    this.config = config;
    this.snapshot = initial.snapshot;
    this.hardState = initial.hardState;
    this.stored = [...initial.entries];
    this.raft = this.#start(initial);
  }

  /** Passes an event to the core and checks all invariants. */
  step(event: RaftEvent): void {
    this.#checked(() => this.raft.step(event));
  }

  /** Proposes commands, and checks all invariants after each command. */
  propose(commands: readonly Uint8Array[], clusterTimeMs = 0): void {
    for (const command of commands) this.#checked(() => this.raft.propose(command, clusterTimeMs));
  }

  /** Proposes a membership change and checks all invariants. */
  changeConfiguration(membership: Membership): void {
    this.#checked(() => this.raft.changeConfiguration(membership, 0));
  }

  #checked(act: () => void): void {
    const before = capture(this.raft.state);
    act();
    const problems = [...checkBasic(this.raft.state), ...checkDelta(before, this.raft.state)];
    if (problems.length > 0) throw new Error(problems.join("\n"));
  }

  /** Carries out a Ready, except for its write and its messages, which the caller controls. */
  takeReady(): Ready {
    const ready = this.raft.takeReady();
    this.readStates.push(...ready.readStates);
    this.loads.push(...ready.entryLoads);
    if (ready.persist !== null) this.writing = ready.persist;
    if (ready.restoreSnapshot !== null) this.applied = [];
    this.applied.push(...ready.committedEntries);
    const last = ready.committedEntries.at(-1)?.index ?? ready.restoreSnapshot?.last.index;
    if (last !== undefined) this.step({ type: "applied", index: last });
    return ready;
  }

  /** Answers the loads in flight. */
  finishLoads(): void {
    for (const { to, from, last } of this.loads.splice(0)) {
      const found = this.stored.filter(({ index, term }) => index >= from && index <= last.index && term === last.term);
      this.step({ type: "entriesLoaded", to, from, entries: found.length === last.index + 1 - from ? found : null });
    }
  }

  /** Finishes the write in flight; returns the messages that waited for it. */
  finishWrite(): readonly Message[] {
    const batch = this.writing;
    if (batch === null) return [];
    this.writing = null;
    if (batch.hardState !== null) this.hardState = batch.hardState;
    if (batch.logStart !== null) {
      this.snapshot = batch.logStart;
      this.stored = [];
    }
    const first = batch.entries[0]?.index;
    if (first !== undefined) this.stored = this.stored.filter((entry) => entry.index < first);
    this.stored.push(...batch.entries);
    this.step({ type: "persisted", last: batch.last });
    return batch.messagesAfterPersist;
  }

  /** Stores a received snapshot durably, then notifies the core. */
  receiveSnapshot(from: NodeId, snapshot: SnapshotMeta): void {
    if (snapshot.last.index > this.snapshot.last.index) this.snapshot = snapshot;
    this.step({ type: "snapshotReceived", from, snapshot });
  }

  /**
   * Simulates a crash and a restart, which loses all volatile state. If the stored log does not continue from the
   * newest snapshot, the log is discarded. With `maxCachedBytes`, the whole log starts out evicted.
   */
  restart(): void {
    this.writing = null;
    this.applied = [];
    const { hardState, snapshot } = this;
    const { index, term } = snapshot.last;
    const isConnected = index < (this.stored[0]?.index ?? 0) ||
      this.stored.some((entry) => entry.index === index && entry.term === term);
    this.stored = isConnected ? this.stored.filter((entry) => entry.index > index) : [];
    this.loads = [];
    const outline = new LogOutline(snapshot.last);
    for (const entry of this.stored) outline.append(entry, entryBytes(entry), this.config);
    const evicted = {
      runs: outline.runs,
      configurations: this.stored.filter((entry) => entry.kind === "configuration"),
    };
    const log = this.config.maxCachedBytes === undefined ? { entries: this.stored } : { entries: [], evicted };
    this.raft = this.#start({ hardState, snapshot, ...log });
  }

  /**
   * Creates a core that can vote immediately. A core normally refuses to vote for one election timeout after it starts,
   * so this one pretends that the timeout has passed.
   */
  #start(initial: InitialState): Raft {
    const raft = new Raft(this.config, initial);
    raft.state.ticksSinceLeader = raft.state.ticksSincePromise = this.config.electionTimeoutTicks;
    return raft;
  }

  /** Takes a snapshot at the last applied entry. */
  compact(maxPinnedBytes = 0): void {
    const { log } = this.raft.state;
    const index = log.lastApplied;
    const snapshot = { last: { index, term: log.termAt(index) ?? 0 }, configuration: log.configurationAt(index) };
    this.snapshot = snapshot;
    this.stored = this.stored.filter((entry) => entry.index > index);
    this.step({ type: "snapshotSaved", snapshot, maxPinnedBytes });
  }
}

/** Options of {@link TestCluster}. */
export interface TestClusterOptions {
  readonly learners?: readonly NodeId[];
  readonly config?: Partial<RaftConfig>;
}

/** Several cores and the messages between them. */
export class TestCluster {
  readonly nodes: Map<NodeId, TestNode> = new Map();
  /** Messages sent and not delivered yet, oldest first. */
  network: Message[] = [];
  /** Every message ever sent. */
  readonly sent: Message[] = [];
  /** Links on which messages are lost, as `from>to`. */
  readonly cut: Set<string> = new Set();
  readonly configuration: Configuration;

  constructor(voters: readonly NodeId[], options: TestClusterOptions = {}) {
    this.configuration = simpleConfiguration(voters, options.learners ?? []);
    for (const [position, id] of [...voters, ...(options.learners ?? [])].entries()) {
      const config = testConfig(id, { random: () => position / 10, ...options.config });
      this.nodes.set(
        id,
        new TestNode(config, {
          hardState: { currentTerm: 0, votedFor: null },
          snapshot: { last: { index: 0, term: 0 }, configuration: this.configuration },
          entries: [],
        }),
      );
    }
  }

  node(id: NodeId): TestNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  /** Disconnects a node from all others, or reconnects it. */
  setConnected(id: NodeId, connected: boolean): void {
    for (const other of this.nodes.keys()) {
      if (other === id) continue;
      for (const link of [`${id}>${other}`, `${other}>${id}`]) {
        if (connected) this.cut.delete(link);
        else this.cut.add(link);
      }
    }
  }

  send(messages: readonly Message[]): void {
    for (const message of messages) {
      this.sent.push(message);
      if (!this.cut.has(`${message.from}>${message.to}`)) this.network.push(message);
    }
  }

  /** Processes a node's Readys until none is left. Its I/O completes immediately unless `finishWrites` is false. */
  drain(id: NodeId, finishWrites = true): void {
    const node = this.node(id);
    while (node.raft.hasReady() || (finishWrites && (node.writing !== null || node.loads.length > 0))) {
      const ready = node.takeReady();
      this.send(ready.messages);
      for (const { to, snapshot, offset, term } of ready.snapshotSends) {
        const data = new Uint8Array([1]);
        this.send([{ from: id, to, term, type: "InstallSnapshot", snapshot, offset, data, checksum: 0, done: true }]);
      }
      for (const chunk of ready.snapshotChunks) {
        node.receiveSnapshot(chunk.from, chunk.snapshot);
      }
      if (finishWrites) node.finishLoads();
      if (finishWrites) this.send(node.finishWrite());
      else if (!node.raft.hasReady()) break;
    }
  }

  step(id: NodeId, event: RaftEvent): void {
    this.node(id).step(event);
    this.drain(id);
  }

  /** Delivers messages until none is left. */
  settle(): void {
    for (let message = this.network.shift(); message !== undefined; message = this.network.shift()) {
      this.step(message.to, { type: "message", message });
    }
  }

  /** Ticks the nodes in `ids` (by default, all nodes) `count` times, and delivers all messages after each tick. */
  tick(count = 1, ids: readonly NodeId[] = [...this.nodes.keys()]): void {
    for (let tick = 0; tick < count; tick++) {
      for (const id of ids) this.step(id, { type: "tick", nowMs: 0 });
      this.settle();
    }
  }

  /** Makes `id` leader by letting only its clock run. */
  elect(id: NodeId): void {
    this.tick(20, [id]);
    if (this.node(id).raft.status().role !== "leader") throw new Error(`${id} did not become leader`);
  }

  propose(id: NodeId, ...commands: string[]): void {
    this.node(id).propose(commands.map((text) => new TextEncoder().encode(text)));
    this.drain(id);
  }

  /** The commands applied at `id`, as strings. */
  appliedTexts(id: NodeId): string[] {
    return this.node(id).applied.flatMap((entry) =>
      entry.kind === "command" ? [new TextDecoder().decode(entry.data)] : []
    );
  }
}
