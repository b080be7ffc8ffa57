/**
 * Tests the outbox, the send queue for one peer, on simulated links of various speeds: which messages overtake other
 * messages, and which messages stay queued. The outbox splits a long message into *parts*, so that heartbeats can be
 * sent between the parts. It estimates the link's speed from pings.
 */
import { assert, assertEquals, assertLess, assertThrows } from "@std/assert";
import type { AppendEntries, InstallSnapshot, PeerMessage } from "../../../raft/core/message.ts";
import { CborError, encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { crc32 } from "../../../raft/common/encoding/checksums.ts";
import {
  encodePart,
  FrameAssembler,
  frameHeaderBytes,
  isPart,
  numberOfPing,
  PartAssembler,
} from "../../../raft/wire/frame.ts";
import { decodeMessage, encodeMessageChunks, encodeMessageFrame } from "../../../raft/wire/message_codec.ts";
import { Outbox } from "../../../raft/wire/outbox.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { slow } from "../../support/slow.ts";
import { pushChunk } from "./push_chunk.ts";

const maxBytes = 4 * 1024 * 1024;

/** Returns a `write` function for an outbox, which passes a copy of each complete frame's item to `receive`. */
function framed(receive: (item: Uint8Array) => void): (bytes: Uint8Array) => void {
  const assembler = new FrameAssembler(maxBytes);
  return (bytes) => assertEquals(pushChunk(assembler, bytes, (item) => receive(item.slice())), null);
}

/** Returns the item of a part frame. */
function partOf(item: Uint8Array, offset: number, end: number): Uint8Array {
  return Uint8Array.from(encodePart(item, offset, end).flatMap((chunk) => [...chunk])).slice(frameHeaderBytes);
}

/** A simulated link with a given rate in bytes per millisecond. Ping replies take no time. */
class Link {
  readonly clock = new ManualClock();
  readonly outbox: Outbox;
  /** Messages with the time at which they arrived. */
  readonly arrived: { readonly atMs: number; readonly message: PeerMessage }[] = [];
  /** Frames in flight. */
  readonly #frames: { readonly atMs: number; readonly item: Uint8Array }[] = [];
  readonly #parts = new PartAssembler(maxBytes);
  #busyUntilMs = 0;
  /** Whether all frames are lost. */
  isCut = false;

  latencyMs = 0;

  constructor(public bytesPerMs: number) {
    this.outbox = new Outbox(framed((item) => this.#depart(item)), this.clock);
  }

  send(message: PeerMessage): void {
    this.outbox.send(message, encodeMessageChunks(message));
  }

  async pass(durationMs: number): Promise<void> {
    for (let ms = 0; ms < durationMs; ms++) {
      await this.clock.advance(1);
      while ((this.#frames[0]?.atMs ?? Infinity) <= this.clock.monotonicMs()) this.#arrive(this.#frames.shift()?.item);
    }
  }

  #depart(item: Uint8Array): void {
    if (this.isCut) return;
    const tookMs = (frameHeaderBytes + item.length) / this.bytesPerMs;
    this.#busyUntilMs = Math.max(this.#busyUntilMs, this.clock.monotonicMs()) + tookMs;
    this.#frames.push({ atMs: this.#busyUntilMs + this.latencyMs, item });
  }

  #arrive(item: Uint8Array = new Uint8Array()): void {
    const number = numberOfPing(item);
    if (number !== null) return this.outbox.answered(number);
    const whole = isPart(item) ? this.#parts.add(item) : item;
    const message = whole === null ? null : decodeMessage(whole);
    if (message !== null) this.arrived.push({ atMs: this.clock.monotonicMs(), message });
  }
}

const header = { from: "n1", to: "n2", term: 2 } as const;

function append(index: number, bytes: number): AppendEntries {
  const entry = { kind: "command", index, term: 2, clusterTimeMs: 0, data: new Uint8Array(bytes).fill(index) } as const;
  return {
    type: "AppendEntries",
    ...header,
    prevLog: { index: index - 1, term: 2 },
    leaderCommit: 1,
    readRound: 4,
    usesLease: false,
    entries: bytes === 0 ? [] : [entry],
  };
}

function chunk(offset: number): InstallSnapshot {
  const configuration = {
    voters: ["n1"],
    outgoing: [],
    learners: [],
    addresses: new Map([["n1", ""]]),
    formerAddresses: [],
    version: 3,
  };
  const snapshot = { last: { index: 5, term: 1 }, clusterTimeMs: 0, configuration };
  return {
    type: "InstallSnapshot",
    ...header,
    snapshot,
    offset,
    data: new Uint8Array(500_000),
    checksum: 0,
    done: false,
  } as InstallSnapshot;
}

slow.test("outbox: heartbeats arrive on time while a 1 MB value is in flight, and the value arrives intact and in order", async () => {
  for (const bytesPerMs of [250, 2_000, 100_000]) {
    const link = new Link(bytesPerMs);
    await link.pass(10);
    const startMs = link.clock.monotonicMs();
    const value = append(7, 1_000_000);
    link.send(value);
    for (let beat = 0; beat < 100; beat++) {
      link.send(append(8, 0));
      await link.pass(50);
    }
    const times = link.arrived.map(({ atMs }) => atMs);
    const gaps = times.map((atMs, at) => atMs - (times[at - 1] ?? startMs));
    assertLess(Math.max(...gaps), 200, `${bytesPerMs} bytes/ms`);
    const withLogPosition = link.arrived.filter(({ message }) =>
      message.type === "AppendEntries" && message.prevLog.index > 0
    );
    assertEquals(withLogPosition[0]?.message, value, "heartbeats that overtook the value have no log position");
    assertEquals(withLogPosition[1]?.message, append(8, 0));
    const tookMs = (withLogPosition[0]?.atMs ?? Infinity) - startMs;
    assertLess(tookMs, 1.1 * 1_000_000 / bytesPerMs + 10, "the link was busy all the time");
  }
});

slow.test("outbox: a queued chunk is deduplicated, and messages of an earlier term are dropped", async () => {
  const link = new Link(250);
  for (const offset of [0, 500_000, 0, 500_000]) link.send(chunk(offset));
  await link.pass(5_000);
  assertEquals(link.arrived.map(({ message }) => message.type === "InstallSnapshot" && message.offset), [0, 500_000]);
  link.send(append(7, 1_000_000));
  link.send({ type: "RequestVoteReply", ...header, term: 3, voteGranted: true });
  assertEquals(link.outbox.queuedBytes, 0);
  link.send({ ...append(9, 1_000), term: 3 });
  await link.pass(1_000);
  assertEquals(link.arrived.slice(2).map(({ message }) => message.term), [3, 3]);
});

Deno.test("outbox: a heartbeat that overtakes entries keeps its readRound and usesLease fields", async () => {
  for (const usesLease of [true, false]) {
    const link = new Link(250);
    const heartbeat = { ...append(8, 0), usesLease };
    link.send(append(7, 1_000_000));
    link.send(heartbeat);
    await link.pass(200);
    const overtaking = { ...heartbeat, prevLog: { index: 0, term: 0 }, leaderCommit: 0 };
    assertEquals(link.arrived.map(({ message }) => message), [overtaking]);
  }
});

Deno.test("outbox: after frames are lost, the next heartbeat unblocks the queue, even during a snapshot transfer", async () => {
  for (const heartbeat of [append(8, 0), { ...append(8, 0), prevLog: { index: 0, term: 0 } }]) {
    const link = new Link(100_000);
    link.isCut = true;
    link.send(chunk(0));
    link.isCut = false;
    link.send(chunk(500_000));
    await link.pass(100);
    assertEquals(link.arrived, []);
    link.send(heartbeat);
    await link.pass(100);
    assert(link.arrived.some(({ message }) => message.type === "InstallSnapshot" && message.offset === 500_000));
  }
});

Deno.test("parts: a message with a missing, duplicate or damaged part is dropped; the next message arrives", () => {
  const item = encodeMessageFrame(append(3, 100)).subarray(frameHeaderBytes);
  const parts = [0, 50, 100].map((at) => partOf(item, at, Math.min(item.length, at + 50)));
  const join = (order: readonly number[]): (Uint8Array | null)[] => {
    const assembler = new PartAssembler(maxBytes);
    return order.map((at) => assembler.add(parts[at] ?? item));
  };
  assertEquals(join([0, 1, 2]), [null, null, item]);
  assertEquals(join([0, 2, 0, 0, 1, 2]), [null, null, null, null, null, item]);
  assertEquals(join([0, 1, 1, 2, 1, 2]).filter((one) => one !== null), []);
  const damaged = parts[1]?.slice() ?? item;
  damaged[20] = (damaged[20] ?? 0) ^ 1;
  assertThrows(() => new PartAssembler(maxBytes).add(damaged), CborError, "checksum");
  assertThrows(() => new PartAssembler(100).add(parts[0] ?? item), CborError, "100 is the limit");
  assert(isPart(parts[0] ?? item) && !isPart(item));
});

Deno.test("parts: a part is the documented CBOR item, and shares the memory of its message", () => {
  const item = Uint8Array.from({ length: 1_000 }, (_, at) => at);
  for (const end of [11, 40, 300, 1_000]) {
    const covered = Uint8Array.of(0x84, ...encodeCbor([10, item.length, item.subarray(10, end)]).subarray(1));
    assertEquals(partOf(item, 10, end), Uint8Array.of(...covered, ...encodeCbor(crc32(covered))));
    assert(encodePart(item, 10, end).some(({ buffer }) => buffer === item.buffer));
  }
});

Deno.test("outbox: on a high-latency link, a heartbeat during a snapshot transfer releases the next burst of parts", () => {
  const roundTripMs = 400;
  const clock = new ManualClock();
  let lastPing = 0;
  let parts = 0;
  const write = framed((item) => {
    lastPing = numberOfPing(item) ?? lastPing;
    if (isPart(item)) parts++;
  });
  const outbox = new Outbox(write, clock);
  const send = (message: PeerMessage): void => outbox.send(message, encodeMessageChunks(message));
  const heartbeat = { ...append(8, 0), prevLog: { index: 0, term: 0 } };
  let released = 0;
  clock.advanceNow(roundTripMs);
  outbox.answered(lastPing);
  for (let trip = 0; trip < 20; trip++) {
    send(chunk(trip * 500_000));
    const [before, ping] = [parts, lastPing];
    for (let beat = 0; beat < 4; beat++) {
      clock.advanceNow(roundTripMs / 4);
      send(heartbeat);
    }
    released += parts - before;
    outbox.answered(ping);
  }
  assert(released > 0, "no heartbeat released any parts; only new chunks and ping replies did");
});

slow.test("outbox: a link that is never idle regains its speed after its route has become longer", async () => {
  const link = new Link(1_000);
  for (let index = 2; index < 100; index++) link.send(append(index, 50_000));
  await link.pass(200);
  link.latencyMs = 90;
  await link.pass(1_500);
  const before = link.arrived.length;
  await link.pass(500);
  assertLess(7, link.arrived.length - before, "the link carries 10 messages in that time");
});

Deno.test("outbox: heartbeats stay prompt on a link that has become narrow while it was idle", async () => {
  const link = new Link(1_000_000);
  link.send(append(2, 2_000_000));
  await link.pass(1_100);
  link.bytesPerMs = 1_000;
  link.send(append(3, 2_000_000));
  link.send(append(4, 0));
  await link.pass(50);
  assertEquals(link.arrived.length, 2);
});

Deno.test("outbox: the latency is first measured ahead of the first long message, on an empty link", () => {
  const frames: string[] = [];
  const record = framed((item) => frames.push(numberOfPing(item) === null ? "message" : "ping"));
  const outbox = new Outbox(record, new ManualClock());
  for (const message of [append(2, 0), append(2, 1_000), append(3, 1_000)]) {
    outbox.send(message, encodeMessageChunks(message));
  }
  assertEquals(frames, ["message", "ping", "message", "message"]);
});

function forward(first, bytes) {
  const commands = bytes === 0 ? [] : [{ timeoutMs: 1, data: new Uint8Array(bytes) }];
  return { type: "Forward", ...header, run: 1, stream: 1, first, commands };
}

Deno.test("outbox: forwarded commands, polls and answers stay in order, and a grant overtakes them", async () => {
  const link = new Link(1_000);
  const grant = { type: "ForwardReply", ...header, run: 1, stream: 1, settledBelow: 0, answers: [] };
  const ordered = [forward(1, 50_000), forward(2, 0), { ...grant, settledBelow: 1 }];
  for (const message of [...ordered, grant]) link.send(message);
  await link.pass(100);
  assertEquals(link.arrived.map(({ message }) => message), [grant, ...ordered]);
});

Deno.test("outbox: a follower's poll reopens a window whose pings were lost", async () => {
  const link = new Link(1_000);
  link.isCut = true;
  link.send(forward(1, 50_000));
  link.isCut = false;
  link.send(forward(2, 0));
  await link.pass(100);
  assertEquals(link.outbox.queuedBytes, 0);
});

Deno.test("outbox: a link is clear only since its last late echo, and not while an echo is overdue", async () => {
  const link = new Link(1_000);
  link.send(append(1, 5_000));
  await link.pass(50);
  assertEquals(link.outbox.clearForMs, Infinity);
  link.send(append(2, 500_000));
  await link.pass(400);
  assertLess(link.outbox.clearForMs, 100);
  await link.pass(400);
  assertLess(200, link.outbox.clearForMs);
  link.isCut = true;
  link.send(append(3, 500_000));
  await link.pass(50);
  assertEquals(link.outbox.clearForMs, 0);
});
