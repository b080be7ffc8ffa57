/**
 * Sending and receiving snapshot chunks.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import type { InstallSnapshot, PeerMessage, RaftEvent } from "../../../../raft/core/message.ts";
import type { SnapshotMeta } from "../../../../raft/core/types.ts";
import { SnapshotExchange } from "../../../../raft/node/snapshots/snapshot_exchange.ts";
import {
  type ChunkOutcome,
  DiskFullError,
  type SnapshotChunk,
  type Storage,
} from "../../../../raft/storage/storage.ts";
import { settle } from "../../../support/manual_clock.ts";
import { DamageResponse } from "../../../../raft/node/log/damage.ts";
import { contextWith } from "../support/context.ts";

const configuration = simpleConfiguration(["n1", "n2"]);
const snapshot: SnapshotMeta = { last: { index: 9, term: 2 }, configuration };

/** Returns an exchange whose storage calls the test completes manually. */
function exchange(): {
  readonly exchange: SnapshotExchange;
  readonly events: RaftEvent[];
  readonly sent: PeerMessage[];
  readonly failures: unknown[];
  readonly calls: string[];
  readonly answerChunk: (outcome: ChunkOutcome | Error) => Promise<void>;
  readonly answerRead: (chunk: SnapshotChunk | null | Error) => Promise<void>;
} {
  const calls: string[] = [];
  const stores: PromiseWithResolvers<ChunkOutcome>[] = [];
  const reads: PromiseWithResolvers<SnapshotChunk | null>[] = [];
  const storage: Partial<Storage> = {
    readSnapshotChunk(last, offset) {
      calls.push(`read ${last.index} at ${offset}`);
      reads.push(Promise.withResolvers());
      return reads[reads.length - 1]?.promise ?? Promise.resolve(null);
    },
    receiveSnapshotChunk(meta, offset, _data, _checksum, _done, transfer) {
      calls.push(`store ${meta.last.index} at ${offset} of ${transfer}`);
      const stored = Promise.withResolvers<ChunkOutcome>();
      stores.push(stored);
      return stored.promise;
    },
  };
  const events: RaftEvent[] = [];
  const sent: PeerMessage[] = [];
  const failures: unknown[] = [];
  const settleWith = <T>(waiting: PromiseWithResolvers<T> | undefined, value: T | Error): Promise<void> => {
    if (value instanceof Error) waiting?.reject(value);
    else waiting?.resolve(value);
    return settle();
  };
  const context = contextWith({
    storage,
    send: (message) => sent.push(message),
    enqueue: (event) => events.push(event),
    fail: (error) => failures.push(error),
  });
  return {
    exchange: new SnapshotExchange(context, new DamageResponse(context)),
    events,
    sent,
    failures,
    calls,
    answerChunk: (outcome) => settleWith(stores.shift(), outcome),
    answerRead: (chunk) => settleWith(reads.shift(), chunk),
  };
}

function chunkAt(offset: number): InstallSnapshot {
  const data = new Uint8Array(4);
  return { type: "InstallSnapshot", from: "n2", to: "n1", term: 2, snapshot, offset, data, checksum: 0, done: false };
}

Deno.test("chunks are stored one at a time, and each stored chunk is reported to the core", async () => {
  const { exchange: subject, events, calls, answerChunk } = exchange();
  subject.receive(chunkAt(0));
  subject.receive(chunkAt(4));
  assertEquals(calls, ["store 9 at 0 of n2 in term 2"]);
  await answerChunk({ kind: "partial", nextOffset: 4 });
  assertEquals(calls.length, 2);
  await answerChunk({ kind: "partial", nextOffset: 8 });
  assertEquals(
    events.map((event) => event.type === "snapshotChunkStored" ? event.nextOffset : event.type),
    [4, 8],
  );
});

Deno.test("chunks that arrive faster than the disk can store them are dropped", async () => {
  const { exchange: subject, calls, answerChunk } = exchange();
  for (let chunk = 0; chunk < 100; chunk++) subject.receive(chunkAt(4 * chunk));
  for (let chunk = 0; chunk < 100; chunk++) await answerChunk({ kind: "partial", nextOffset: 0 });
  assertEquals(calls.length, 9, "one in flight and eight queued");
});

Deno.test("after a snapshot is complete, no further chunk is stored until the node has processed that snapshot", async () => {
  const { exchange: subject, events, calls, answerChunk } = exchange();
  subject.receive(chunkAt(0));
  subject.receive(chunkAt(4));
  await answerChunk({ kind: "complete" });
  assertEquals(events, [{ type: "snapshotReceived", from: "n2", snapshot }]);
  assertEquals(calls.length, 1);
  subject.setPaused(true);
  assertEquals(calls.length, 1);
  subject.setPaused(false);
  assertEquals(calls.length, 2);
});

Deno.test("a requested chunk is read and sent, and a missing snapshot is reported to the core", async () => {
  const { exchange: subject, events, sent, answerRead } = exchange();
  subject.send({ to: "n2", snapshot, offset: 0, term: 2 });
  const chunk = { data: new Uint8Array([1, 2]), checksum: 7, done: true };
  await answerRead(chunk);
  assertEquals(sent, [{ type: "InstallSnapshot", from: "n1", to: "n2", term: 2, snapshot, offset: 0, ...chunk }]);
  subject.send({ to: "n2", snapshot, offset: 2, term: 2 });
  await answerRead(null);
  assertEquals(events, [{ type: "snapshotUnavailable", to: "n2", snapshot: snapshot.last }]);
});

/** Offsets of the chunks sent so far. */
function offsetsOf(sent: readonly PeerMessage[]): number[] {
  return sent.map((message) => message.type === "InstallSnapshot" ? message.offset : -1);
}

Deno.test("after the first chunk, the next one is sent before it is requested", async () => {
  const { exchange: subject, sent, calls, answerRead } = exchange();
  const request = (offset: number): void => subject.send({ to: "n2", snapshot, offset, term: 2 });
  const chunk = (done = false) => ({ data: new Uint8Array(4), checksum: 7, done });
  request(0);
  await answerRead(chunk());
  assertEquals(
    [offsetsOf(sent), calls.length],
    [[0], 1],
    "no second chunk is sent, as the follower may be unreachable",
  );
  request(4);
  await answerRead(chunk());
  await answerRead(chunk());
  assertEquals(offsetsOf(sent), [0, 4, 8]);
  request(8);
  await answerRead(chunk(true));
  assertEquals(offsetsOf(sent), [0, 4, 8, 12], "the chunk at 8 is not sent again");
  request(12);
  await settle();
  assertEquals(offsetsOf(sent), [0, 4, 8, 12], "nothing follows the last chunk");
  assertEquals(calls.length, 4, "each chunk was read once");
});

Deno.test("a lost pipelined chunk is resent without pipelining", async () => {
  const { exchange: subject, sent, calls, answerRead } = exchange();
  const request = (offset: number): void => subject.send({ to: "n2", snapshot, offset, term: 2 });
  const chunk = { data: new Uint8Array(4), checksum: 7, done: false };
  request(4);
  for (let read = 0; read < 2; read++) await answerRead(chunk);
  request(8);
  await answerRead(chunk);
  assertEquals(offsetsOf(sent), [4, 8, 12]);
  request(8);
  await answerRead(chunk);
  assertEquals(offsetsOf(sent), [4, 8, 12, 8]);
  assertEquals(calls.length, 4);
  subject.send({ to: "n2", snapshot: { ...snapshot, last: { index: 10, term: 2 } }, offset: 12, term: 2 });
  await answerRead(chunk);
  assertEquals(calls[4], "read 10 at 12", "the same offset in another snapshot is read again");
});

Deno.test("while a chunk for a follower is being read, further requests for that follower are dropped, except the latest", async () => {
  const { exchange: subject, calls, answerRead } = exchange();
  for (const offset of [0, 4, 8]) subject.send({ to: "n2", snapshot, offset, term: 2 });
  subject.send({ to: "n3", snapshot, offset: 1, term: 2 });
  assertEquals(calls, ["read 9 at 0", "read 9 at 1"]);
  await answerRead(null);
  assertEquals(calls, ["read 9 at 0", "read 9 at 1", "read 9 at 8"]);
});

Deno.test("storage failures are reported; after stop, no events are reported", async () => {
  const failing = exchange();
  failing.exchange.receive(chunkAt(0));
  await failing.answerChunk(new Error("unwritable"));
  failing.exchange.send({ to: "n2", snapshot, offset: 0, term: 2 });
  await failing.answerRead(new Error("unreadable"));
  assertEquals(failing.failures.map(String), ["Error: unwritable"]);
  assertEquals(failing.events.map(({ type }) => type), ["snapshotUnavailable"]);

  const stopped = exchange();
  stopped.exchange.receive(chunkAt(0));
  stopped.exchange.send({ to: "n2", snapshot, offset: 0, term: 2 });
  const stop = stopped.exchange.stop();
  await stopped.answerChunk({ kind: "complete" });
  await stopped.answerRead(null);
  await stop;
  assertEquals(stopped.events, []);
});

Deno.test("a full disk drops one chunk, and the following ones are stored", async () => {
  const { exchange: subject, events, calls, failures, answerChunk } = exchange();
  subject.receive(chunkAt(0));
  subject.receive(chunkAt(4));
  await answerChunk(new DiskFullError("no space left"));
  assertEquals(calls.length, 2, "the queued chunk is tried");
  await answerChunk(new DiskFullError("no space left"));
  subject.receive(chunkAt(0));
  await answerChunk({ kind: "partial", nextOffset: 4 });
  assertEquals(events, [{ type: "snapshotChunkStored", from: "n2", snapshot: snapshot.last, nextOffset: 4 }]);
  assertEquals(failures, []);
});
