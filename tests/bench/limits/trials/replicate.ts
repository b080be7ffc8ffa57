/**
 * The limits of `replicate()`, tried on `../program.ts`.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { connect, StateError } from "../../../../mod.ts";
import { until } from "../../../support/until.ts";
import type { App } from "../program.ts";
import { statusOf, type Target } from "../target.ts";
import { kibibyte, mebibyte, times, type Trial } from "../trial.ts";

const layers = ["replicate"] as const;

/** The encoding of an argument adds a few bytes. */
const largestArgument = "a".repeat(64 * kibibyte - 8);

async function countOf({ leader }: Target, what: "entries" | "timers" | "effects"): Promise<number> {
  return Number((await statusOf(leader)).figures[what] ?? 0);
}

function untilDone(target: Target, jobs: "timers" | "effects"): Promise<void> {
  return until(`the ${jobs}`, async () => await countOf(target, jobs) === 0, { intervalMs: 200, timeoutMs: Infinity });
}

export const replicateTrials: readonly Trial[] = [{
  name: "program/call",
  row: "One call's changes and result",
  layers,
  async run({ servers }) {
    const { call } = connect<App>(servers);
    const bytes = mebibyte - 64;
    await times(50, 8, (at) => call.setDocument(`${at % 10}`.repeat(bytes)));
    await times(50, 8, async () => assertEquals((await call.answer(bytes)).length, bytes));
    await assertRejects(() => call.setDocument("d".repeat(mebibyte + 1)), StateError);
    await assertRejects(() => call.answer(mebibyte + 1), StateError);
    return "50 changes and 50 results of 1 MiB, 8 at a time";
  },
}, {
  name: "program/state",
  row: "The state, without its `ReplicatedMap`s",
  layers,
  ownCluster: {},
  async run(target) {
    const { call } = connect<App>(target.servers);
    const free = 10_000 - await countOf(target, "entries");
    await times(
      5 * free,
      64,
      (at) => call.setRecord({ id: at % free, record: `${at}`.padEnd(kibibyte) }),
    );
    await until("a snapshot", async () => (await statusOf(target.leader)).snapshotBytes > free * kibibyte);
    await assertRejects(() => call.setRecord({ id: free, record: "" }), StateError, "10001 entries");
    return "10,000 entries of 1 KiB are rewritten through a snapshot";
  },
}, {
  name: "program/key",
  row: "Idempotency key",
  layers,
  async run({ servers }) {
    const { call } = connect<App>(servers);
    const tick = (at: number, length = 256) => call.tick(undefined, { idempotencyKey: `${at}`.padStart(length, "k") });
    assertEquals(await times(1_000, 64, tick), await times(1_000, 64, tick));
    await assertRejects(() => tick(0, 257), Error, "257 characters");
    return "1,000 keys of 256 characters, each repeated";
  },
}, {
  name: "program/results",
  row: "Results of idempotency keys",
  layers,
  ownCluster: {},
  async run({ servers }) {
    const { call } = connect<App>(servers);
    const answer = (at: number) => call.answer(kibibyte, { idempotencyKey: `request ${at}` });
    let stored = 0;
    const fill = () => times(256 * mebibyte / kibibyte, 256, (at) => answer(at).then(() => stored++));
    await assertRejects(fill, StateError, `fill ${256 * mebibyte} bytes`);
    assertEquals((await answer(0)).length, kibibyte);
    return `${stored.toLocaleString("en")} results of 1 KiB fill 256 MiB`;
  },
}, {
  name: "program/timers",
  row: "Pending timers and effects",
  layers,
  ownCluster: {},
  async run(target) {
    const { call } = connect<App>(target.servers);
    const jobs = { name: "tick", dueMs: Date.now() + 30_000, argument: "order 1234567" } as const;
    await times(2_000, 2, () => call.schedule({ ...jobs, count: 500 }));
    assert(Date.now() < jobs.dueMs, "this machine is too slow to schedule all timers before they are due");
    await assertRejects(() => call.schedule({ ...jobs, count: 1 }), StateError, "1000000 timers");
    await untilDone(target, "timers");
    assert(await call.tick() > 1_000_000);
    return "1,000,000 timers are due at once, and run";
  },
}, {
  name: "program/timer-bytes",
  row: "Pending timers and effects",
  layers,
  ownCluster: {},
  async run(target) {
    const { call } = connect<App>(target.servers);
    const job = { name: "tick", count: 1, dueMs: Date.now() + 15_000, argument: largestArgument } as const;
    await assertRejects(() => call.schedule({ ...job, argument: "a".repeat(64 * kibibyte + 1) }), StateError);
    await times(4_080, 16, () => call.schedule(job));
    assert(Date.now() < job.dueMs, "this machine is too slow to schedule all timers before they are due");
    await assertRejects(() => times(17, 1, () => call.schedule(job)), StateError, "are pending");
    await untilDone(target, "timers");
    return "256 MiB of timers with arguments of 64 KiB are due at once, and run";
  },
}, {
  name: "program/failed-timers",
  row: "Timers that threw",
  layers,
  ownCluster: {},
  async run(target) {
    const { call, jobs } = connect<App>(target.servers);
    const argumentOf = (batch: number): string => `${batch}`.padEnd(kibibyte);
    await times(400, 1, (at) => call.schedule({ name: "fail", count: 100, dueMs: 0, argument: argumentOf(at) }));
    await untilDone(target, "timers");
    const kept = await Array.fromAsync(jobs.list({ state: "failed" }), ({ argument }) => Number(argument));
    // A job's record is larger than its argument.
    assert(kept.length > 24_000 && kept.length < 32 * mebibyte / kibibyte, `${kept.length} are kept`);
    assert(kept.includes(399) && !kept.includes(0), "the newest are kept");
    return `40,000 timers of 1 KiB throw, and ${kept.length.toLocaleString("en")} are kept`;
  },
}, {
  name: "program/effects",
  row: "Running effects",
  layers,
  async run(target) {
    const { call } = connect<App>(target.servers);
    await call.schedule({ name: "wait", count: 1_000, dueMs: 0, argument: "" });
    await untilDone(target, "effects");
    assertEquals(await call.peakEffects(), 64);
    return "1,000 effects are due at once, and 64 run at a time";
  },
}];
