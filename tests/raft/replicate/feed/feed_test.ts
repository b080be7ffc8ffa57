/** Tests how a node answers the queries of `connect()` clients for recent changes and for the whole state. */
import { assert, assertEquals, assertNotEquals, assertThrows } from "@std/assert";
import { CborReader } from "../../../../raft/common/encoding/cbor_reader.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { crc32 } from "../../../../raft/common/encoding/checksums.ts";
import { realClock, realRandom } from "../../../../raft/common/ports/clock.ts";
import { Feed } from "../../../../raft/replicate/feed/feed.ts";
import {
  type FeedAnswer,
  feedAnswers,
  feedQueries,
  type StateChunk,
} from "../../../../raft/replicate/feed/feed_protocol.ts";
import { ReplicatedMap } from "../../../../raft/replicate/state/replicated_map.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { ManualClock, settle } from "../../../support/manual_clock.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { slow } from "../../../support/slow.ts";

/** Returns an answer as a client receives it. */
function received(answer: FeedAnswer): FeedAnswer {
  const writer = new CborWriter();
  feedAnswers.write(writer, answer);
  return feedAnswers.read(new CborReader(writer.finish()));
}

function chunkOf(answer: FeedAnswer): StateChunk {
  const chunk = received(answer);
  assert(chunk.kind === "chunk", `the answer is ${chunk.kind}`);
  return chunk;
}

/** Returns all chunks of the transfer that starts with `first`. */
function finish(feed: Feed, first: StateChunk): StateChunk[] {
  const chunks = [first];
  for (let last = first; !last.isLast; chunks.push(last)) {
    last = chunkOf(feed.answer({ kind: "chunk", transfer: last.transfer, at: last.at + 1 }));
  }
  return chunks;
}

function start(feed: Feed): StateChunk {
  return chunkOf(feed.answer({ kind: "since", id: 0 }));
}

/** Returns the smallest id (at most `last`) such that the feed still has every change after that id. */
function oldestKept(feed: Feed, last: number): number {
  let [missing, kept] = [0, last];
  while (kept - missing > 1) {
    const id = Math.floor((missing + kept) / 2);
    if (feed.answer({ kind: "since", id }).kind === "changes") kept = id;
    else missing = id;
  }
  return kept;
}

for (const [bytes, count, min, max] of [[1000, 6_000, 3_145, 4_194], [1, 90_000, 49_152, 65_536]] as const) {
  slow.test(`feed: keeps ${min} to ${max} changes of ${bytes} bytes without a gap, and can encode each answer`, () => {
    const feed = new Feed(realClock, realRandom, () => null);
    for (let id = 1; id <= count; id++) feed.publish(id, new Uint8Array(bytes).fill(id));
    let at = oldestKept(feed, count);
    assert(count - at >= min && count - at <= max, `${count - at} changes`);
    assertEquals(feed.answer({ kind: "since", id: at - 1 }), { kind: "none" });
    for (let isLast = false; !isLast;) {
      const answer = received(feed.answer({ kind: "since", id: at }));
      assert(answer.kind === "changes" && (feedAnswers.bytesOf?.(answer) ?? Infinity) < 513 * 1024);
      for (const { id, changes } of answer.changes) assert(id === ++at && changes[0] === id % 256);
      isLast = answer.isLast;
    }
    assertEquals(at, count);
  });
}

function shop(): PlainState<{ text: string; maps: ReplicatedMap<number, string>[] }> {
  const orders = new ReplicatedMap(Array.from({ length: 100 }, (_, at) => [at, `order ${at}`] as const));
  return new PlainState({ text: "x".repeat(2000), maps: [orders, new ReplicatedMap<number, string>(), orders] });
}

const frozenOf = (state: ReturnType<typeof shop>) => ({ state: state.freeze(), keepsTooMuch: () => false });

const small = { "transfers.chunkBytes": 300, "stateSlices.bytes": 100, "transfers.maxTransfers": 2 };

Deno.test("feed: chunks have a bounded size, and together form the state as it was when the transfer started", () => {
  using _thresholds = setThresholds(small);
  const state = shop();
  const expected = state.encode();
  const feed = new Feed(realClock, realRandom, () => frozenOf(state));
  feed.publish(7, null);
  const first = start(feed);
  state.run(({ maps }) => void maps[2]?.set(99, "changed"));
  feed.publish(8, new Uint8Array(1));
  const chunks = finish(feed, first);
  assertEquals(chunks.filter(({ id, bytes }) => id !== 7 || bytes.length > 450), []);
  assertEquals(new Uint8Array(chunks.flatMap(({ bytes }) => [...bytes])), expected);
  assertEquals(chunks.at(-1)?.checksum, crc32(expected));
  assertEquals(chunkOf(feed.answer({ kind: "chunk", transfer: 7, at: 3 })), chunks[3]);
});

Deno.test("feed: a node with a different state does not continue another node's transfer", () => {
  using _thresholds = setThresholds(small);
  for (const ids of [[1, 2], [0, 0]]) {
    const [one, other] = ids.map((id) => {
      const feed = new Feed(realClock, realRandom, () => frozenOf(shop()));
      feed.publish(id, null);
      return { feed, transfer: start(feed).transfer };
    });
    assertNotEquals(one?.transfer, other?.transfer);
    assertEquals(other?.feed.answer({ kind: "chunk", transfer: one?.transfer ?? 0, at: 1 }), { kind: "none" });
  }
});

Deno.test("feed: clients share a transfer, and a new transfer evicts only a finished or idle transfer", async () => {
  using _thresholds = setThresholds(small);
  using simulation = new Simulation({ seed: 1 });
  let frozen = 0;
  const feed = new Feed(simulation.clock, simulation.random, () => (frozen++, frozenOf(shop())));
  const startAt = (id: number): string => {
    feed.publish(id, null);
    return feed.answer({ kind: "since", id: 0 }).kind;
  };
  feed.publish(1, null);
  const clients = Array.from({ length: 20 }, () => start(feed));
  assertEquals([startAt(2), startAt(3), frozen], ["chunk", "none", 2]);
  for (const first of clients.slice(1)) finish(feed, first);
  assertEquals(startAt(4), "none");
  for (const first of clients.slice(0, 1)) finish(feed, first);
  assertEquals([startAt(5), startAt(6)], ["chunk", "none"]);
  await simulation.runFor(8_000);
  assertEquals(startAt(6), "none");
  await simulation.runFor(1);
  assertEquals(startAt(7), "chunk");
  assertEquals(feed.answer({ kind: "chunk", transfer: 5, at: 1 }).kind, "chunk");
  await simulation.runFor(60_001);
  feed.publish(8, null);
  assertEquals(feed.answer({ kind: "chunk", transfer: 5, at: 1 }).kind, "none");
});

Deno.test("feed: a query for an unknown id is answered after the node has caught up, and abandoned queries are evicted", async () => {
  using _thresholds = setThresholds({ "feed.maxWaiting": 2 });
  using simulation = new Simulation({ seed: 1 });
  const feed = new Feed(simulation.clock, simulation.random, () => null);
  feed.publish(1, null);
  const answers: string[] = [];
  const wait = (id: number, isWanted: boolean): boolean =>
    feed.wait(
      { kind: "since", id },
      { waitMs: 10_000, isWanted: () => isWanted, answer: (answer) => answers.push(`${id} ${answer?.kind}`) },
    );
  assertEquals([feed.check({ kind: "since", id: 2 }), feed.check({ kind: "since", id: 0 })], [null, { kind: "none" }]);
  assertEquals([wait(1, false), wait(2, true), wait(1, true), wait(1, true)], [true, true, true, false]);
  await simulation.runFor(1);
  assertEquals(answers, ["1 undefined", "2 none"]);
  feed.close();
  assertEquals(answers.slice(2), ["1 undefined"]);
});

Deno.test("feed: an unknown query is rejected", () => {
  assertThrows(() => feedQueries.read(new CborReader(Uint8Array.of(0x81, 2))), Error, "of kind 2 must have");
});

for (const [bytes, atOnce] of [[100, 50], [2 ** 20, 4]] as const) {
  Deno.test(`feed: one turn sends ${bytes} bytes to ${atOnce} of 50 clients`, async () => {
    const clock = new ManualClock();
    const feed = new Feed(clock, realRandom, () => null);
    feed.publish(1, null);
    let answers = 0;
    const waiter = { waitMs: 1_000, isWanted: () => true, answer: () => void answers++ };
    for (let at = 0; at < 50; at++) feed.wait({ kind: "since", id: 1 }, waiter);
    feed.publish(2, new Uint8Array(bytes));
    await settle();
    assertEquals(answers, atOnce);
    await clock.advance(0);
    assertEquals(answers, 50);
  });
}

Deno.test("Feed: a small heap keeps fewer changes", () => {
  const feed = new Feed(realClock, realRandom, () => null, 100 * 256);
  for (let id = 1; id <= 300; id++) feed.publish(id, Uint8Array.of(0));
  assertEquals([199, 225].map((id) => feed.answer({ kind: "since", id }).kind), ["none", "changes"]);
});
