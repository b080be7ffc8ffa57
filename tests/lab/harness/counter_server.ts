/**
 * A server for the course's generic replicated state machine tests: a counter on top of the production
 * {@link ReplicatedStateMachine}.
 *
 * @module
 */
import { encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import type { SubmitOutcome } from "../../../raft/node/pending/errors.ts";
import { ReplicatedStateMachine } from "../../../raft/rsm/machine/replicated_state_machine.ts";
import type { SnapshotSource, StateMachine } from "../../../raft/rsm/machine/state_machine.ts";
import type { ServerInstance } from "./lab_cluster.ts";
import { LabFailure, type ServerHost } from "./world.ts";

/** `inc` increments, `null` does nothing, `dec` must never be executed. */
export type CounterCommand = "inc" | "null" | "dec";

/** Observes a counter. */
interface CounterObserver {
  /** Called when a `dec` command is executed. */
  onDec(): void;
  /** Called when the total changes. */
  onTotal(total: number): void;
}

class Counter implements StateMachine<CounterCommand, number> {
  total = 0;
  readonly #observer: CounterObserver;

  constructor(observer: CounterObserver) {
    this.#observer = observer;
  }

  apply(command: CounterCommand): number {
    if (command === "dec") this.#observer.onDec();
    if (command === "inc") this.#observer.onTotal(++this.total);
    return this.total;
  }

  snapshot(): SnapshotSource {
    const bytes = new TextEncoder().encode(String(this.total));
    return { chunks: () => ReadableStream.from([bytes]), release: () => {} };
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    let text = "";
    for await (const chunk of chunks) text += new TextDecoder().decode(chunk);
    this.total = Number(text);
    this.#observer.onTotal(this.total);
  }
}

/** A counter server, as seen by the cluster. */
export interface CounterInstance extends ServerInstance {
  /** The value of the counter. */
  readonly total: number;
  /** Whether the server is the leader. */
  readonly isLeader: boolean;
  /**
   * The last index of the newest snapshot, or 0 if there is no snapshot. If the server runs in another process, call
   * {@link ServerInstance.refresh} first to update this value.
   */
  readonly snapshotIndex: number;
  /** The course's Submit. Does not wait for a leader. */
  submit(command: CounterCommand): Promise<SubmitOutcome<number>>;
  /** Shuts down gracefully, like the course's Kill: all pending calls return. */
  shutDown(): Promise<void>;
}

/** Options of a {@link CounterServer}. */
export interface CounterServerOptions {
  readonly world: ServerHost;
  readonly name: string;
  /** The Raft state size in bytes that triggers a snapshot, or -1 for no snapshots. */
  readonly maxRaftState: number;
  /** Called when the total changes. */
  readonly onTotal?: (total: number) => void;
  /** Called when the server gains or loses leadership. */
  readonly onState?: (state: { readonly term: number; readonly isLeader: boolean }) => void;
}

export class CounterServer implements CounterInstance {
  readonly #world: ServerHost;
  readonly #name: string;
  readonly #counter: Counter;
  #replica: ReplicatedStateMachine<CounterCommand, number> | null = null;
  #isAlive = true;

  private constructor({ world, name, onTotal }: CounterServerOptions) {
    this.#world = world;
    this.#name = name;
    this.#counter = new Counter({
      onDec: () => world.fail(new LabFailure(`${name} has executed a Dec`)),
      onTotal: (total) => onTotal?.(total),
    });
  }

  /** Starts an instance from the state on disk. */
  static async boot(options: CounterServerOptions): Promise<CounterServer> {
    const { world, name, maxRaftState, onState } = options;
    const server = new CounterServer(options);
    server.#replica = await ReplicatedStateMachine.start<CounterCommand, number>({
      id: name,
      listen: world.listenAddress(name),
      peers: world.addressesFor(name),
      dataDir: world.dataDir(name),
      platform: world.boot(name),
      machine: server.#counter,
      maxRaftState,
      onStatus: ({ currentTerm, role }) => onState?.({ term: currentTerm, isLeader: role === "leader" }),
      onStopped: (reason) => {
        if (reason !== null) world.fail(reason);
      },
    });
    return server;
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  get total(): number {
    return this.#counter.total;
  }

  get isLeader(): boolean {
    return this.#replica?.status().role === "leader";
  }

  /** See {@link ServerInstance.state}. */
  state(): { readonly term: number; readonly isLeader: boolean } {
    return { term: this.#replica?.status().currentTerm ?? 0, isLeader: this.isLeader };
  }

  /** See {@link ServerInstance.raftStateBytes}. */
  get raftStateBytes(): number {
    return this.#replica?.status().storage.logBytes ?? 0;
  }

  /** See {@link ServerInstance.refresh}. */
  refresh(): Promise<void> {
    return Promise.resolve();
  }

  /** See {@link CounterInstance.snapshotIndex}. */
  get snapshotIndex(): number {
    return this.#replica?.status().snapshot.last.index ?? 0;
  }

  /** See {@link CounterInstance.submit}. */
  submit(command: CounterCommand): Promise<SubmitOutcome<number>> {
    return new Promise((resolve) => {
      if (this.#replica === null) return resolve({ kind: "notDone", reason: "stopped", leader: null });
      this.#replica.submitWith(encodeCbor(command), resolve);
    });
  }

  /** See {@link ServerInstance.crash}. */
  async crash(): Promise<void> {
    this.#isAlive = false;
    await this.#world.crash(this.#name, async () => await this.#replica?.[Symbol.asyncDispose]());
  }

  /** See {@link CounterInstance.shutDown}. */
  async shutDown(): Promise<void> {
    await this.#replica?.[Symbol.asyncDispose]();
    await this.crash();
  }
}
