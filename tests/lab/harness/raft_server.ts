/**
 * The Raft server for the tests of MIT 6.5840 ("the course"): a production {@link RaftNode} with production storage and
 * transport, and an applier that records every command. The course's indexes count only commands, starting at 1. They
 * differ from log indexes, because the log also holds no-op and configuration entries.
 *
 * @module
 */
import { emptyConfiguration } from "../../../raft/core/configuration.ts";
import type { Entry, EntryId, SnapshotMeta } from "../../../raft/core/types.ts";
import { decodeCbor, encodeCbor } from "../../../raft/encoding/cbor.ts";
import type { Applier } from "../../../raft/node/options.ts";
import { RaftNode } from "../../../raft/node/node.ts";
import { type OpenedRaft, openRaft } from "../../../raft/embed/open.ts";
import type { AppliedObserver } from "./agreed_log.ts";
import { type CommandIndex, IndexMap, watchStorage } from "./index_map.ts";
import type { ServerInstance } from "./lab_cluster.ts";
import type { ServerHost } from "./world.ts";

/** What the course's `Start` returns. */
export interface Started {
  /** The index that the command will have if it is committed. */
  readonly index: CommandIndex;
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

/** Options of a {@link RaftServer}. */
export interface RaftServerOptions {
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

export class RaftServer implements Applier, RaftInstance {
  /** See {@link RaftInstance.commands}. */
  commands: string[] = [];
  readonly #options: RaftServerOptions;
  /** The configuration as of the last applied entry. */
  #configuration = emptyConfiguration;
  #node: RaftNode | null = null;
  #opened: OpenedRaft | null = null;
  #map: IndexMap | null = null;
  #isAlive = true;
  /** Callbacks that resolve the pending calls of {@link start} when the instance crashes. */
  readonly #starting = new Set<(started: null) => void>();
  /** The newest snapshot that was requested while an earlier snapshot was still being saved. */
  #pendingSnapshot: { readonly snapshot: SnapshotMeta; readonly bytes: Uint8Array } | null = null;
  #isSaving = false;

  private constructor(options: RaftServerOptions) {
    this.#options = options;
  }

  /** Starts an instance from the state on disk. */
  static async boot(options: RaftServerOptions): Promise<RaftServer> {
    const server = new RaftServer(options);
    await server.#run();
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
    return this.#node?.storageStatus().logBytes ?? 0;
  }

  /** See {@link LabState}. */
  state(): LabState {
    if (this.#node === null) return { term: 0, isLeader: false };
    const { currentTerm, role } = this.#node.status();
    return { term: currentTerm, isLeader: role === "leader" };
  }

  /**
   * Proposes a command. Returns null unless this server is the leader. Like the course's `Start`, it does not wait for
   * an election.
   */
  start(command: string): Promise<Started | null> {
    if (!this.state().isLeader) return Promise.resolve(null);
    return new Promise((resolve) => {
      if (this.#node === null || !this.#isAlive) return resolve(null);
      const settle = (started: Started | null): void => {
        this.#starting.delete(settle);
        resolve(started);
      };
      this.#starting.add(settle);
      this.#node.propose(new TextEncoder().encode(command), (outcome) => {
        if (outcome.kind === "accepted") this.#resolveIndex(outcome.entry, settle);
        else settle(null);
      });
    });
  }

  /** Crashes the instance. Anything that it applies afterwards is ignored. */
  async crash(): Promise<void> {
    this.#isAlive = false;
    for (const settle of [...this.#starting]) settle(null);
    await this.#options.world.crash(this.#options.name, async () => {
      await this.#node?.stop();
      await this.#opened?.[Symbol.asyncDispose]();
    });
  }

  /** See {@link Applier.apply}. */
  apply(entries: readonly Entry[]): void {
    if (!this.#isAlive) return;
    try {
      for (const entry of entries) this.#applyOne(entry);
    } catch (error) {
      this.#options.world.fail(error);
      throw error;
    }
  }

  /** See {@link Applier.restore}. */
  async restore(snapshot: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const parts: number[] = [];
    for await (const chunk of chunks) parts.push(...chunk);
    const commands = decodeCbor(Uint8Array.from(parts));
    if (!Array.isArray(commands)) throw new Error("Cannot restore: the snapshot is not a list of commands");
    this.commands = commands.map(String);
    this.#configuration = snapshot.configuration;
    this.#map?.applied(snapshot.last.index, this.commands.length);
    if (!this.#isAlive) return;
    try {
      this.#options.agreed.restore(this.#options.name, snapshot.last, this.commands);
    } catch (error) {
      this.#options.world.fail(error);
      throw error;
    }
  }

  async #run(): Promise<void> {
    const { world, name, onState } = this.#options;
    const opened = await openRaft({
      id: name,
      listen: world.listenAddress(name),
      peers: world.addressesFor(name),
      dataDir: world.dataDir(name),
      platform: world.boot(name),
    });
    this.#opened = opened;
    this.#map = new IndexMap(opened.storage.initial.entries);
    this.#node = new RaftNode({
      ...opened,
      storage: watchStorage(opened.storage, this.#map),
      applier: this,
      onStatus: ({ currentTerm, role }) => onState?.({ term: currentTerm, isLeader: role === "leader" }),
      onStopped: (reason) => {
        if (reason !== null) world.fail(reason);
      },
    });
    await this.#node.run();
  }

  #applyOne(entry: Entry): void {
    const { agreed, name, takesSnapshots } = this.#options;
    const value = entry.kind === "command" ? new TextDecoder().decode(entry.data) : null;
    agreed.apply(name, entry, value);
    if (value !== null) this.commands.push(value);
    if (entry.kind === "configuration") this.#configuration = entry.configuration;
    this.#map?.applied(entry.index, this.commands.length);
    if (value === null || !takesSnapshots || (this.commands.length + 1) % snapshotInterval !== 0) return;
    const last = { index: entry.index, term: entry.term };
    this.#pendingSnapshot = {
      snapshot: { last, configuration: this.#configuration },
      bytes: encodeCbor(this.commands),
    };
    if (!this.#isSaving) void this.#saveSnapshots();
  }

  async #saveSnapshots(): Promise<void> {
    this.#isSaving = true;
    // Wait for `apply` to return, because the entry does not count as applied before then.
    await Promise.resolve();
    for (let pending = this.#pendingSnapshot; pending !== null; pending = this.#pendingSnapshot) {
      this.#pendingSnapshot = null;
      const { snapshot, bytes } = pending;
      await this.#node?.saveSnapshot(snapshot, chunksOf(bytes));
    }
    this.#isSaving = false;
  }

  /** Reports the course's index of an entry that this leader accepted, as soon as the index is known. */
  #resolveIndex(entry: EntryId, settle: (started: Started | null) => void): void {
    const index = this.#map?.commandIndex(entry) ?? null;
    if (index !== null) return settle({ index, term: entry.term });
    // The index is unknown until this term's no-op has been written and any pending snapshot has been restored. Each of
    // these takes only one disk operation, so retry soon.
    if (this.#isAlive) this.#options.world.clock.after(1, () => this.#resolveIndex(entry, settle));
  }
}

async function* chunksOf(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
