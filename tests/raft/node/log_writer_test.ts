/**
 * What is sent before and after a write, and what a leader with a full or hanging disk does.
 *
 * @module
 */
import { assertEquals, assertThrows } from "@std/assert";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import type { Message } from "../../../raft/core/message.ts";
import type { RaftStatus } from "../../../raft/core/raft.ts";
import type { PersistBatch } from "../../../raft/core/ready.ts";
import type { LogIndex, NodeId } from "../../../raft/core/types.ts";
import { LogWriter } from "../../../raft/node/log_writer.ts";
import { DiskFullError } from "../../../raft/storage/storage.ts";
import { settle } from "../../support/manual_clock.ts";
import { contextWith } from "./support/context.ts";

const configuration = simpleConfiguration(["n1", "n2", "n3"]);

const vote: Message = { type: "RequestVoteReply", from: "n1", to: "n2", term: 3, voteGranted: true };

function batchUpTo(index: LogIndex): PersistBatch {
  return { hardState: null, logStart: null, entries: [], messagesAfterPersist: [vote], last: { index, term: 3 } };
}

/** Returns the status of a leader whose followers have these match indexes; without any, that of a follower. */
function statusWith(
  matchIndexes: Readonly<Record<NodeId, LogIndex>> = {},
): Pick<RaftStatus, "configuration" | "progress"> {
  const progress = Object.entries(matchIndexes).map(([id, matchIndex]) => ({
    id,
    state: "replicate" as const,
    matchIndex,
    nextIndex: matchIndex + 1,
    silentTicks: 0,
  }));
  return { configuration, progress };
}

/** A writer whose disk answers when the test says so. */
function writer(): {
  readonly writer: LogWriter;
  readonly happened: string[];
  readonly answer: (outcome: "written" | Error) => Promise<void>;
} {
  const happened: string[] = [];
  const writes: PromiseWithResolvers<void>[] = [];
  const made = new LogWriter(contextWith({
    storage: {
      write() {
        happened.push("write");
        const write = Promise.withResolvers<void>();
        writes.push(write);
        return write.promise;
      },
    },
    send: (message) => happened.push(`${message.type} to ${message.to}`),
    enqueue: (event) => happened.push(event.type === "persisted" ? `persisted ${event.last.index}` : event.type),
    fail: (error) => happened.push(`failed: ${error instanceof Error ? error.message : error}`),
    tell: (event, message) => happened.push(`${event}: ${message}`),
  }));
  async function answer(outcome: "written" | Error): Promise<void> {
    const write = writes.shift();
    if (outcome === "written") write?.resolve();
    else write?.reject(outcome);
    await settle();
  }
  return { writer: made, happened, answer };
}

Deno.test("a batch's messages are sent once it is durable, before the core is told", async () => {
  const { writer: log, happened, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  assertEquals(happened, ["write"]);
  await answer("written");
  assertEquals(happened, ["write", "RequestVoteReply to n2", "persisted 4"]);
  assertEquals(log.writing, null);
});

Deno.test("a write begins after the messages of the same turn are sent, because a disk may block", async () => {
  const { writer: log, happened } = writer();
  log.write(batchUpTo(4));
  happened.push("sent");
  await settle();
  assertEquals(happened, ["sent", "write"]);
});

Deno.test("there is only one write at a time, also while it waits for room", async () => {
  const { writer: log, answer } = writer();
  log.write(batchUpTo(4));
  assertThrows(() => log.write(batchUpTo(5)), Error, "cannot write a batch");
  await settle();
  await answer(new DiskFullError("no room"));
  assertThrows(() => log.write(batchUpTo(5)), Error, "cannot write a batch");
});

Deno.test("a write without room is retried once per election timeout; the operator is told once at the start and at the end", async () => {
  const { writer: log, happened, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  await answer(new DiskFullError("no room"));
  assertEquals([log.isFull, log.writing], [true, null]);
  log.tick(statusWith());
  await settle();
  await answer(new DiskFullError("no room"));
  log.tick(statusWith());
  await settle();
  await answer("written");
  assertEquals(log.isFull, false);
  assertEquals(happened, [
    ...["write", "diskFull: no room", "write", "write"],
    ...["roomAgain: The disk has free space again", "RequestVoteReply to n2", "persisted 4"],
  ]);
  log.tick(statusWith());
  await settle();
  assertEquals(happened.length, 7);
});

Deno.test("any other failure is final: nothing is sent, nothing is retried", async () => {
  const { writer: log, happened, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  await answer(new Error("EIO"));
  assertEquals(happened, ["write", "failed: EIO"]);
});

Deno.test("a stopped node reports no write that ends later", async () => {
  const { writer: log, happened, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  log.stop();
  await answer("written");
  assertEquals(happened, ["write"]);
});

Deno.test("a leader without room transfers leadership at once if a quorum has stored the batch", async () => {
  const { writer: log, answer } = writer();
  log.write(batchUpTo(4));
  await settle();
  await answer(new DiskFullError("no room"));
  assertEquals(log.tick(statusWith({ n2: 4, n3: 4 })), "n2");
  assertEquals(log.tick(statusWith({ n2: 3, n3: 4 })), null, "n2 may be unable to store its vote");
  assertEquals(log.tick(statusWith()), null);
});

Deno.test("a leader whose disk hangs transfers leadership to a voter at the second election timeout", async () => {
  const { writer: log, answer } = writer();
  const ahead = statusWith({ n2: 4, n3: 9, learner: 9 });
  log.write(batchUpTo(4));
  await settle();
  assertEquals([log.tick(ahead), log.tick(ahead)], [null, "n2"]);
  assertEquals(log.tick(statusWith({ n2: 3, n3: 9, learner: 9 })), null);
  await answer("written");
  assertEquals(log.tick(ahead), null);
  log.write(batchUpTo(5));
  assertEquals(log.tick(ahead), null);
});
