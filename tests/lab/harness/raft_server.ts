/**
 * The Raft server for the tests of MIT 6.5840 ("the course"): a production {@link RaftServer}, and a program that
 * records every command. The course's indexes count only commands, starting at 1. They
 * differ from log indexes, because the log also holds no-op and configuration entries.
 *
 * @module
 */
import { type CommittedCommand, type EntryId, type LogIndex, RaftServer } from "../../../mod.ts";
import { decodeCbor, encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import type { Entry } from "../../../raft/mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import { setThresholds } from "../../support/thresholds.ts";
import type { AppliedObserver } from "./agreed_log.ts";
import type { ServerInstance } from "./lab_cluster.ts";
import type { ServerHost } from "./world.ts";

/** What the course's `Start` returns. */
export interface Started {
  /** The index that the command will have if it is committed. */
  readonly index: number;
  /** The term in which the command was accepted. */
  readonly term: number;
}

/** What the course's `GetState` returns. */
export interface LabState {
  /** The server's currentTerm. */
  readonly term: number;
  /** Whether the server believes that it is the leader. */
  readonly isLeader: boolean;
}

/** The course takes a snapshot when (index + 1) % 10 == 0. */
export const snapshotInterval = 10;

/** Makes leaders keep no compacted entries on disk, so that a follower that is behind a snapshot must install it. */
export function withoutPinnedEntries(): Disposable {
  return setThresholds({ "snapshot.pinnedBytes": 0 });
}

/** Options of a {@link LabServer}. */
export interface LabServerOptions {
  readonly world: ServerHost;
  readonly name: string;
  /** Observes the entries that the server applies. */
  readonly agreed: AppliedObserver;
  /** Whether the server takes snapshots. */
  readonly takesSnapshots: boolean;
  /** Called when the server's {@link LabState} changes. */
  readonly onState?: (state: LabState) => void;
}

/** A Raft server, as seen by the cluster. */
export interface RaftInstance extends ServerInstance {
  /** The applied commands. Element 0 is the course's index 1. */
  readonly commands: readonly string[];
  /** Proposes a command. Returns null unless this server is the leader. */
  start(command: string): Promise<Started | null>;
}

export class LabServer implements RaftInstance {
  /** See {@link RaftInstance.commands}. */
  commands: string[] = [];
  readonly #options: LabServerOptions;
  #raft!: RaftServer;
  /** The log index of the last command or snapshot that {@link commands} reflects. */
  #index: LogIndex = 0;
  #isAlive = true;
  /** Callbacks that resolve the pending calls of {@link start} when the instance crashes. */
  readonly #starting = new Set<(started: null) => void>();

  private constructor(options: LabServerOptions) {
    this.#options = options;
  }

  /** Starts an instance from the state on disk. */
  static async boot(options: LabServerOptions): Promise<LabServer> {
    const { world, name, onState } = options;
    const server = new LabServer(options);
    server.#raft = await RaftServer.start({
      id: name,
      listen: world.listenAddress(name),
      peers: world.addressesFor(name),
      dataDir: world.dataDir(name),
      platform: world.boot(name),
      // A follower that is behind a snapshot must get that snapshot, as in the course.
      limits: { maxRetainedBytes: 0 },
      apply: (command) => server.#apply(command),
      restore: (chunks, snapshot) => server.#restore(chunks, snapshot),
      onStatus: ({ currentTerm, role }) => onState?.({ term: currentTerm, isLeader: role === "leader" }),
      onStopped: (reason) => {
        if (reason !== null) world.fail(reason.cause ?? reason);
      },
    });
    return server;
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  /** See {@link ServerInstance.refresh}. */
  refresh(): Promise<void> {
    return Promise.resolve();
  }

  /** See {@link ServerInstance.raftStateBytes}. */
  get raftStateBytes(): number {
    return this.#raft.status().storage.logBytes;
  }

  /** See {@link LabState}. */
  state(): LabState {
    const { currentTerm, role } = this.#raft.status();
    return { term: currentTerm, isLeader: role === "leader" };
  }

  /**
   * Proposes a command. Returns null unless this server is the leader. Like the course's `Start`, it waits neither for
   * an election nor for the commit, so it calls the node directly.
   */
  async start(command: string): Promise<Started | null> {
    const { node } = this.#raft;
    // Commands cannot be numbered while a received snapshot is being restored.
    while (this.#isAlive && node.readableState.log.firstIndex > this.#index + 1) {
      await sleep(this.#options.world.clock, 1);
    }
    if (!this.#isAlive || !this.state().isLeader) return null;
    const { promise, resolve } = Promise.withResolvers<Started | null>();
    this.#starting.add(resolve);
    node.propose(new TextEncoder().encode(command), (outcome) => {
      this.#starting.delete(resolve);
      resolve(outcome.kind === "accepted" ? this.#number(outcome.entry) : null);
    });
    return await promise;
  }

  /** Crashes the instance. Anything that it applies afterwards is ignored. */
  async crash(): Promise<void> {
    this.#isAlive = false;
    for (const resolve of this.#starting) resolve(null);
    await this.#options.world.crash(this.#options.name, async () => {
      // Stop the node first, so that it does not transfer leadership.
      await this.#raft.node.stop();
      await this.#raft.close();
    });
  }

  #apply({ index, term, data }: CommittedCommand): void {
    if (!this.#isAlive) return;
    const { agreed, name, takesSnapshots, world } = this.#options;
    // The servers must also agree on the indexes that have no command.
    for (const skipped of this.#entriesThrough(index - 1)) agreed.apply(name, skipped, null);
    const value = new TextDecoder().decode(data);
    agreed.apply(name, { index, term }, value);
    this.commands.push(value);
    this.#index = index;
    if (!takesSnapshots || (this.commands.length + 1) % snapshotInterval !== 0) return;
    this.#raft.snapshot(index, encodeCbor(this.commands)).catch((error) => {
      if (this.#isAlive) world.fail(error);
    });
  }

  async #restore(chunks: AsyncIterable<Uint8Array>, snapshot: EntryId): Promise<void> {
    const parts: number[] = [];
    for await (const chunk of chunks) parts.push(...chunk);
    const commands = decodeCbor(Uint8Array.from(parts));
    if (!Array.isArray(commands)) throw new Error("Cannot restore: the snapshot is not a list of commands");
    this.commands = commands.map(String);
    this.#index = snapshot.index;
    if (this.#isAlive) this.#options.agreed.restore(this.#options.name, snapshot, this.commands);
  }

  /** Returns the course's index of an entry that this leader has just appended. */
  #number({ index, term }: EntryId): Started {
    const pending = this.#entriesThrough(index).filter(({ kind }) => kind === "command");
    return { index: this.commands.length + pending.length, term };
  }

  /** Returns the entries after the last applied command, up to `index`. */
  #entriesThrough(index: LogIndex): readonly Entry[] {
    if (index === this.#index) return [];
    return this.#raft.node.readableState.log.slice(this.#index + 1, index - this.#index, Infinity);
  }
}
