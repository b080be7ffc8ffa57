/**
 * The backups of a `RaftServer` or a `ReplicatedStateMachine`: those that clients fetch, and those that it saves.
 *
 * These layers have no access tokens. Whoever can connect may change the members, and so may also fetch the state.
 *
 * @module
 */
import {
  BackupError,
  type BackupInfo,
  backupTarget,
  type SaveControls,
  type SavedState,
  saveFile,
} from "../backup/file.ts";
import { pacedSource, type StateReader } from "../backup/paced_source.ts";
import { type BackupSchedule, Scheduler } from "../backup/scheduler.ts";
import { withPinnedPaths } from "../common/platform/paths.ts";
import { nameOf } from "../core/types.ts";
import type { NodeStatus } from "../node/contracts/status.ts";
import type { Refusal } from "../wire/reply.ts";
import type { RpcServerConnection } from "../wire/rpc_server.ts";
import { type ViewChunk, Views } from "../wire/views.ts";
import { validateSchedule } from "./backup_options.ts";
import type { OpenedRaft } from "./open.ts";

/** The server whose state is saved. */
interface BackedUpServer {
  readonly opened: OpenedRaft;
  /** Resolves when the node has applied all that was committed before the call. */
  readonly readBarrier: (timeoutMs: number) => Promise<void>;
  readonly readState: StateReader;
}

type Client = Pick<RpcServerConnection, "isOpen" | "remoteAddress">;

/** How long a backup waits for a leader, in milliseconds. A client gives up after 15 s. */
const barrierTimeoutMs = 10_000;

/** Serves and schedules the backups of one node. */
export class ReplicaBackups {
  readonly #schedule: BackupSchedule | undefined;
  readonly #views = new Map<Client, Views<never>>();
  /** Null unless the node runs. */
  #server: BackedUpServer | null = null;
  #scheduler: Scheduler | null = null;

  /** Throws if the schedule is invalid. */
  constructor(schedule: BackupSchedule | undefined) {
    if (schedule) validateSchedule(schedule);
    this.#schedule = withPinnedPaths({ backups: schedule }).backups;
  }

  /** Call it once the node runs. */
  start(server: BackedUpServer): void {
    this.#server = server;
    if (!this.#schedule) return;
    const { id, clock, random, emit, metrics, members } = server.opened;
    this.#scheduler = new Scheduler(this.#schedule, {
      name: nameOf(id),
      clock,
      random,
      emit,
      metrics,
      clusterId: () => members.clusterId,
      save: (path, controls) => this.#save(server, path, controls),
    });
  }

  /** Answers a request for the next chunk of a view. The id 0 opens one. */
  async answer(view: number, client: Client): Promise<ViewChunk | Refusal> {
    const server = this.#server;
    if (server !== null && view === 0) {
      const { emit, members } = server.opened;
      const index = (members.node?.status().lastApplied ?? 0) + 1;
      emit?.("audit", `no token from ${client.remoteAddress} at index ${index}: save a backup: authorized`);
      const isCurrent = await server.readBarrier(barrierTimeoutMs).then(() => true, () => false);
      if (!isCurrent) return { kind: "unavailable", message: "it reaches no leader, or has not caught up with it" };
    }
    return await this.#chunk(view, client);
  }

  /** Saves a backup now. */
  async save(path: string): Promise<BackupInfo> {
    const target = backupTarget(path);
    if (this.#server === null) throw new BackupError(`Cannot save ${target}: the node has stopped`);
    return await this.#save(this.#server, target, {});
  }

  /** Whether the node has the option `backups`. */
  get isScheduled(): boolean {
    return this.#scheduler !== null;
  }

  /** See {@link Scheduler.finish}. */
  async finish(status: NodeStatus): Promise<void> {
    await this.#scheduler?.finish(status);
  }

  /** Ends all backups. */
  async close(): Promise<void> {
    this.#server = null;
    for (const views of this.#views.values()) views.close();
    this.#views.clear();
    await this.#scheduler?.close();
  }

  async #chunk(view: number, client: Client): Promise<ViewChunk | Refusal> {
    if (this.#server === null) return { kind: "unavailable", message: "this node is starting or has stopped" };
    this.#releaseAbandoned();
    const views = this.#views.get(client) ?? viewsOf(this.#server);
    this.#views.set(client, views);
    return await (view === 0 ? views.first(undefined, client) : views.next(view, undefined));
  }

  /** The next backup may be waiting for the view of a client that has gone. */
  #releaseAbandoned(): void {
    for (const [client, views] of this.#views) {
      if (client.isOpen) continue;
      views.close();
      this.#views.delete(client);
    }
  }

  #save({ opened, readBarrier }: BackedUpServer, path: string, controls: SaveControls): Promise<BackupInfo> {
    return saveFile(path, async (): Promise<SavedState> => {
      await readBarrier(barrierTimeoutMs);
      const { clusterName, clusterId } = opened.storage.meta.meta;
      return { clusterName, clusterId, chunks: this.#ownChunks() };
    }, controls);
  }

  /** Reads the state as a client does, so that the view expires if the directory of the backups hangs. */
  async *#ownChunks(): AsyncGenerator<Uint8Array> {
    const client = { isOpen: true, remoteAddress: "" };
    try {
      for (let view = 0;;) {
        const chunk = await this.#chunk(view, client);
        if ("kind" in chunk) throw new Error("message" in chunk ? chunk.message : chunk.kind);
        if (chunk.bytes.length > 0) yield chunk.bytes;
        if (chunk.isLast) return;
        view = chunk.view;
      }
    } finally {
      client.isOpen = false;
      this.#releaseAbandoned();
    }
  }
}

function viewsOf({ opened: { clock, random }, readState }: BackedUpServer): Views<never> {
  return new Views({
    clock,
    random,
    take: () => ({ header: new Uint8Array(), source: pacedSource(readState, clock) }),
  });
}
