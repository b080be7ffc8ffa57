/**
 * Saves the snapshots that the program of a `RaftServer` passes in, one at a time.
 *
 * At most one more waits for its turn. A snapshot makes all earlier ones needless, so only the newest is kept, and the
 * callers of the others share its outcome. A program that is faster than its disk therefore builds no backlog.
 *
 * @module
 */
import { isBytes } from "../common/encoding/realms.ts";
import type { LogIndex } from "../core/types.ts";
import { DiskFullError } from "../storage/storage.ts";
import { NotDoneError } from "../node/pending/errors.ts";
import type { RaftNode } from "../node/node.ts";
import { type Chunks, chunksToSave } from "../node/snapshots/snapshot_chunks.ts";

/** The bytes of a snapshot, whole or in chunks. */
export type SnapshotData = Uint8Array | Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

interface Request {
  readonly index: LogIndex;
  readonly chunks: Chunks;
  /** Closes a stream, read or not, because it may hold a file open. */
  readonly close?: () => void;
}

interface NodeStream extends AsyncIterable<Uint8Array> {
  on(event: "error", listener: () => void): void;
  destroy(): void;
}

/** The snapshots of one node that are not durable yet. */
export class RequestedSnapshots {
  readonly #node: () => RaftNode;
  /** Resolves when all requests so far have ended. */
  #idle: Promise<void> = Promise.resolve();
  #waiting: { request: Request; readonly saved: Promise<void> } | null = null;
  readonly #stopped = new AbortController();

  constructor(node: () => RaftNode) {
    this.#node = node;
  }

  /** Resolves when a snapshot at the applied `index`, or a later one, is durable. */
  save(index: LogIndex, data: SnapshotData): Promise<void> {
    const request = requestOf(index, data);
    if (this.#waiting === null) return this.#enqueue(request);
    if (index > this.#waiting.request.index) {
      this.#waiting.request.close?.();
      this.#waiting.request = request;
    } else {
      request.close?.();
    }
    return this.#waiting.saved;
  }

  /** Called when the node has stopped, so that a stalled stream does not keep it from closing. */
  stop(): void {
    this.#stopped.abort();
  }

  #enqueue(request: Request): Promise<void> {
    const saved: Promise<void> = this.#idle.then(() => {
      this.#waiting = null;
      return this.#write(waiting.request).finally(() => waiting.request.close?.());
    });
    const waiting = { request, saved };
    this.#waiting = waiting;
    this.#idle = saved.catch(() => {});
    return saved;
  }

  async #write(request: Request): Promise<void> {
    const node = this.#node();
    const snapshot = node.earlierSnapshotMeta(request.index);
    if (snapshot === null) return;
    if (await node.saveSnapshot(snapshot, chunksToSave(request.index, request.chunks, this.#stopped.signal))) return;
    if (node.state !== "running") throw new NotDoneError("stopped", null, node.failure ? { cause: node.failure } : {});
    throw new DiskFullError(`Cannot save the snapshot at index ${request.index}: the disk is full; free some space`);
  }
}

/** Takes ownership of the program's data. */
function requestOf(index: LogIndex, data: SnapshotData): Request {
  if (isBytes(data)) return { index, chunks: [new Uint8Array(data)] };
  if (Array.isArray(data) && data.every(isBytes)) return { index, chunks: data.map((chunk) => new Uint8Array(chunk)) };
  if (data instanceof ReadableStream) {
    // Unlike the stream's iterator, a reader can cancel it while a read is pending.
    const reader = data.getReader();
    return { index, chunks: chunksOf(reader), close: () => void reader.cancel().catch(() => {}) };
  }
  if (isNodeStream(data)) {
    // Without a listener, an error before the first read would end the process. A later read still throws it.
    data.on("error", () => {});
    return { index, chunks: data, close: () => data.destroy() };
  }
  return { index, chunks: data };
}

async function* chunksOf(reader: ReadableStreamDefaultReader<Uint8Array>): AsyncGenerator<Uint8Array> {
  for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value;
}

function isNodeStream(chunks: Chunks): chunks is NodeStream {
  return ["on", "destroy"].every((name) => typeof Reflect.get(chunks, name) === "function");
}
