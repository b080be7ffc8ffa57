/**
 * Applying committed entries and snapshots.
 *
 * @module
 */
import { assertEquals, assertThrows } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { InvariantError } from "../../../../raft/core/invariant.ts";
import { type Entry, type SnapshotMeta, zeroEntryId } from "../../../../raft/core/types.ts";
import { ApplyQueue } from "../../../../raft/node/apply/apply.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { ManualClock, settle } from "../../../support/manual_clock.ts";
import { contextWith } from "../support/context.ts";

const configuration = simpleConfiguration(["n1"]);

function noops(first: number, last: number): Entry[] {
  return Array.from(
    { length: last - first + 1 },
    (_, at) => ({ kind: "noop", index: first + at, term: 1, clusterTimeMs: 0 }),
  );
}

function queue(
  start = configuration,
): { readonly queue: ApplyQueue; readonly log: string[]; readonly finish: () => Promise<void> } {
  const log: string[] = [];
  let resolve = (): void => {};
  const last = start === configuration ? zeroEntryId : { index: 7, term: 1 };
  const hardState = { currentTerm: 1, votedFor: null };
  const subject = new ApplyQueue(contextWith({
    applier: {
      apply: (entries) => void log.push(...entries.map(({ index }) => `${index}`)),
      restore(snapshot: SnapshotMeta) {
        log.push(`restore ${snapshot.last.index}`);
        return new Promise((done) => resolve = done);
      },
    },
    storage: {
      initial: { hardState, snapshot: { last, configuration: start }, entries: [] },
      readSnapshot: () => ReadableStream.from([]),
    },
    wake: () => log.push("restored"),
    fail: (error) => log.push(`${error}`),
  }));
  const finish = (): Promise<void> => {
    resolve();
    return settle();
  };
  return { queue: subject, log, finish };
}

Deno.test("a snapshot replaces the entries queued before it; later entries wait for the restore", async () => {
  const { queue: subject, log, finish } = queue();
  subject.add(null, noops(1, 3));
  subject.add({ last: { index: 10, term: 1 }, configuration }, noops(11, 12));
  assertEquals([subject.isRestoring, subject.hasWork], [true, true]);
  subject.run(Infinity);
  subject.run(Infinity);
  assertEquals([log, subject.isRestoring, subject.hasWork, subject.appliedIndex], [["restore 10"], true, false, 0]);
  await finish();
  assertEquals([subject.isRestoring, subject.appliedIndex], [false, 10]);
  subject.run(Infinity);
  assertEquals(log, ["restore 10", "restored", "11", "12"]);
  assertEquals(subject.applied.last, { index: 12, term: 1 });
});

Deno.test("applying stops at an entry or snapshot whose cluster version the node does not support", () => {
  const later = { ...configuration, version: currentVersion + 1 };
  const entries = queue();
  const change = { kind: "configuration", index: 3, term: 1, clusterTimeMs: 0, configuration: later } as const;
  entries.queue.add(null, [...noops(1, 2), change, ...noops(4, 4)]);
  entries.queue.add(null, noops(5, 5));
  entries.queue.run(Infinity);
  assertEquals([entries.log, entries.queue.appliedIndex, entries.queue.hasWork], [["1", "2"], 2, false]);

  const snapshots = queue();
  snapshots.queue.add({ last: { index: 7, term: 1 }, configuration: later }, noops(8, 8));
  const start = queue(later);
  start.queue.add(null, noops(8, 8));
  for (const { queue: subject, log } of [snapshots, start]) {
    assertEquals(
      [subject.hasWork, subject.isRestoring, subject.appliedIndex, subject.readable, log],
      [false, false, 0, zeroEntryId, []],
    );
  }
});

Deno.test("entries must be consecutive", () => {
  const { queue: subject } = queue();
  subject.add(null, noops(2, 2));
  assertThrows(() => subject.run(Infinity), InvariantError, "2 after 0");
});

Deno.test("slow entries that follow many fast ones do not share a turn", () => {
  const clock = new ManualClock();
  let nowMs = 0;
  clock.monotonicMs = () => nowMs;
  const apply = (entries: readonly Entry[]): void =>
    void (nowMs += 40 * entries.filter(({ index }) => index > 1_000).length);
  const subject = new ApplyQueue(contextWith({ clock, applier: { apply, restore: () => Promise.resolve() } }));
  subject.add(null, noops(1, 2_000));
  subject.run(5);
  assertEquals(subject.appliedIndex, 1_001);
});

Deno.test("a backlog of promises that settle at once yields to the event loop once in each slice", async () => {
  let nowMs = 0;
  const yields: (() => void)[] = [];
  const turn = (): void => {
    subject.finishWait();
    subject.run(Infinity);
  };
  const subject = new ApplyQueue(contextWith({
    clock: Object.assign(new ManualClock(), {
      monotonicMs: () => nowMs,
      afterEvents: (callback: () => void) => void yields.push(callback),
    }),
    applier: { apply: () => Promise.resolve().then(() => nowMs++), restore: () => Promise.resolve() },
    wake: turn,
  }));
  subject.add(null, noops(1, 12));
  turn();
  for (const appliedIndex of [5, 10, 12]) {
    await settle();
    assertEquals([subject.appliedIndex, yields.length], [appliedIndex, 1]);
    yields.pop()?.();
  }
});
