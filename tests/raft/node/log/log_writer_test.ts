/**
 * The order of writes and messages, and the behaviour of a leader with a full or stalled disk.
 *
 * @module
 */
import { assertEquals, assertThrows } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import type { Message } from "../../../../raft/core/message.ts";
import type { RaftStatus } from "../../../../raft/core/raft.ts";
import type { PersistBatch } from "../../../../raft/core/ready.ts";
import type { LogIndex, NodeId } from "../../../../raft/core/types.ts";
import { LogWriter } from "../../../../raft/node/log/log_writer.ts";
import { DiskFullError } from "../../../../raft/storage/storage.ts";
import { ManualClock, settle } from "../../../support/manual_clock.ts";
import { contextWith } from "../support/context.ts";

const configuration = simpleConfiguration(["n1", "n2", "n3"]);

const vote: Message = { type: "RequestVoteReply", from: "n1", to: "n2", term: 3, voteGranted: true };

function batchUpTo(index: LogIndex): PersistBatch {
  return { hardState: null, logStart: null, entries: [], messagesAfterPersist: [vote], last: { index, term: 3 } };
}

/**
 * Returns the status of a leader whose followers have these match indexes. With no argument, returns a follower's
 * status.
 */
function statusWith(
  matchIndexes: Readonly<Record<NodeId, LogIndex>> = {},
  storeMs: Readonly<Record<NodeId, number>> = {},
): Pick<RaftStatus, "configuration" | "progress"> {
  const progress = Object.entries(matchIndexes).map(([id, matchIndex]) => ({
    id,
    state: "replicate" as const,
    matchIndex,
    nextIndex: matchIndex + 1,
    silentTicks: 0,
    storeMs: storeMs[id] ?? 0,
  }));
  return { configuration, progress };
}

/** Returns a writer whose writes the test completes manually. */
function writer(clock = new ManualClock()): {
  readonly writer: LogWriter;
  readonly trace: string[];
  readonly answer: (outcome: "written" | Error) => Promise<void>;
} {
  const trace: string[] = [];
  const writes: PromiseWithResolvers<void>[] = [];
  const made = new LogWriter(contextWith({
    clock,
    storage: {
      write() {
        trace.push("write");
        const write = Promise.withResolvers<void>();
        writes.push(write);
        return write.promise;
      },
    },
    send: (message) => trace.push(`${message.type} to ${message.to}`),
    enqueue: (event) => trace.push(event.type === "persisted" ? `persisted ${event.last.index}` : event.type),
    fail: (error) => trace.push(`failed: ${error instanceof Error ? error.message : error}`),
    emit: (event, message) => trace.push(`${event}: ${message}`),
  }));
  async function answer(outcome: "written" | Error): Promise<void> {
    const write = writes.shift();
    if (outcome === "written") write?.resolve();
    else write?.reject(outcome);
    await settle();
  }
  return { writer: made, trace, answer };
}

Deno.test("a batch's messages are sent once the batch is durable, and before the core is notified", async () => {
  const { writer: log, trace, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  assertEquals(trace, ["write"]);
  await answer("written");
  assertEquals(trace, ["write", "RequestVoteReply to n2", "persisted 4"]);
  assertEquals(log.writing, null);
});

Deno.test("a write starts after the messages of the same turn are sent, because a disk may block", async () => {
  const { writer: log, trace } = writer();
  log.write(batchUpTo(4));
  trace.push("sent");
  await settle();
  assertEquals(trace, ["sent", "write"]);
});

Deno.test("only one batch is written at a time, even while the disk is full", async () => {
  const { writer: log, answer } = writer();
  log.write(batchUpTo(4));
  assertThrows(() => log.write(batchUpTo(5)), Error, "cannot write a batch");
  await settle();
  await answer(new DiskFullError("disk full"));
  assertThrows(() => log.write(batchUpTo(5)), Error, "cannot write a batch");
});

Deno.test("a write to a full disk is retried once per election timeout, and diskFull and roomAgain are each emitted once", async () => {
  const { writer: log, trace, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  await answer(new DiskFullError("disk full"));
  assertEquals([log.isFull, log.writing], [true, null]);
  log.tick(statusWith());
  await settle();
  await answer(new DiskFullError("disk full"));
  log.tick(statusWith());
  await settle();
  await answer("written");
  assertEquals(log.isFull, false);
  assertEquals(trace, [
    "write",
    "diskFull: disk full; the node then resumes automatically",
    "write",
    "write",
    "roomAgain: The disk has free space again",
    "RequestVoteReply to n2",
    "persisted 4",
  ]);
  log.tick(statusWith());
  await settle();
  assertEquals(trace.length, 7);
});

Deno.test("a write error other than a full disk fails the node, and no message is sent", async () => {
  const { writer: log, trace, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  await answer(new Error("EIO"));
  assertEquals(trace, ["write", "failed: EIO"]);
});

Deno.test("a stopped node does not report a write that completes later", async () => {
  const { writer: log, trace, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  log.stop();
  await answer("written");
  assertEquals(trace, ["write"]);
});

Deno.test("a leader with a full disk transfers leadership immediately if a quorum has stored the batch", async () => {
  const { writer: log, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  await answer(new DiskFullError("disk full"));
  assertEquals(log.tick(statusWith({ n2: 4, n3: 4 })), ["n2", "n3"]);
  assertEquals(log.tick(statusWith({ n2: 3, n3: 4 })), [], "n2 may be unable to store its vote");
  assertEquals(log.tick(statusWith()), []);
});

Deno.test("a leader whose disk hangs transfers leadership to a voter after the second election timeout", async () => {
  const { writer: log, answer } = writer();
  const replicated = statusWith({ n2: 4, n3: 9, learner: 9 });
  log.write(batchUpTo(4));
  await settle();
  assertEquals([log.tick(replicated), log.tick(replicated)], [[], ["n2", "n3"]]);
  assertEquals(log.tick(statusWith({ n2: 3, n3: 9, learner: 9 })), []);
  await answer("written");
  assertEquals(log.tick(replicated), []);
  log.write(batchUpTo(5));
  assertEquals(log.tick(replicated), []);
});

/** Returns the age of a write at which the leader first offers its leadership, to the nearest 100 ms. */
async function handOverMs(storeMs: Readonly<Record<NodeId, number>>): Promise<number> {
  const clock = new ManualClock();
  const { writer: log } = writer(clock);
  log.write(batchUpTo(4));
  await settle();
  let ageMs = 0;
  do {
    clock.stall(100);
    ageMs += 100;
  } while (log.tick(statusWith({ n2: 4, n3: 4 }, storeMs)).length === 0 && ageMs < 60_000);
  return ageMs;
}

Deno.test("a slow write costs the leadership once it takes four times as long as a quorum's slowest, or 5 s", async () => {
  assertEquals(await handOverMs({ n2: 900, n3: 900 }), 3_600);
  assertEquals(await handOverMs({ n2: 0, n3: 200 }), 800);
  assertEquals(await handOverMs({ n2: 4_000, n3: 4_000 }), 5_000);
});

Deno.test("a full disk costs the leadership at once, however slow the other disks are", async () => {
  const { writer: log, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  await answer(new DiskFullError("disk full"));
  assertEquals(log.tick(statusWith({ n2: 4, n3: 4 }, { n2: 900, n3: 900 })), ["n2", "n3"]);
});

Deno.test("a write that hangs is reported after 5 s, then once a minute, and when it finishes", async () => {
  const clock = new ManualClock();
  const { writer: log, trace, answer } = writer(clock);
  log.write(batchUpTo(4));
  await settle();
  for (let second = 0; second < 70; second++) {
    clock.stall(1_000);
    log.tick(statusWith());
  }
  await answer("written");
  assertEquals(trace.filter((line) => line.startsWith("diskSlow")).map((line) => line.split(": ")[1]), [
    "A write to the log has not finished after 5 s",
    "A write to the log has not finished after 65 s",
    "A write to the log has finished after 70 s",
  ]);
});
