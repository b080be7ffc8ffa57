/** Each focus of `deno task sim --focus` reaches the situation that it aims at. */
import { assert } from "@std/assert";
import { type CounterName, Counters } from "./reports/counters.ts";
import { focusNames, narrowNames } from "./plans/focused_plans.ts";
import { scaled } from "../support/scaled.ts";
import { passingRun } from "./passing_run.ts";

Deno.test("a focused run injects the faults of its focus, and passes", async () => {
  const expected: Readonly<Record<typeof focusNames[number], CounterName>> = {
    coups: "leader deposed without noticing",
    minorities: "follower left with a deposed leader",
    elections: "candidate muted",
    absences: "node down for a long time",
    stragglers: "frames delayed",
    disks: "disk in stalling phase",
    room: "disk full",
    chunks: "snapshot in several chunks",
    members: "membership change in a minority partition",
    leases: "read answered by lease",
    features: "lease found expired",
    segments: "start from several segments",
    tails: "snapshot overlapping a stale tail",
    operator: "disk lost",
    founding: "bootstrap disturbed",
    flaps: "links flapping",
    upgrades: "newest operation used",
    lines: "snapshot taken",
    timeouts: "disk in stalling phase",
    calm: "links cut in a healthy cluster",
    drops: "frames lost",
    overwrites: "log truncated by a conflict",
    reboots: "power lost",
    rollovers: "crash at a new segment",
    clocks: "wall clock jump",
    removals: "member removed",
    addresses: "node started at another address",
    embedded: "direct read on a sole voter",
    distances: "run between distant nodes",
    locks: "lock passed on by a release",
    queues: "job taken from a dead worker",
    stops: "attempt handed back by a close",
    collections: "transaction completed a job",
    live: "live result changed",
    operations: "backup compared with the model",
    order: "burst of calls in order",
    rebuilds: "cluster replaced under its clients",
    generations: "backup of an earlier generation restored",
    suspends: "whole cluster suspended",
    layers: "command forwarded",
    recoveries: "cluster recovered from a directory",
    deploys: "state migrated",
    replicate: "state loaded in several chunks",
    steady: "backlogs drained under load",
    crossings: "handle closed or aborted",
    syncs: "cluster healed on slow disks",
    cleanups: "state salvaged from a spare",
  };
  for (const focus of focusNames) {
    const counters = new Counters();
    for (let seed = 1; seed <= 3; seed++) {
      counters.addAll(await passingRun(seed, focus));
      // A narrow focus injects no fault that other runs lack, so one run that reaches its aim is enough.
      const minSeeds = narrowNames.some((name) => name === focus) ? 1 : scaled(3);
      if (seed >= minSeeds && counters.of(expected[focus]) > 0) break;
    }
    assert(counters.of(expected[focus]) > 0, `never happened: ${expected[focus]}`);
  }
});

Deno.test("the focus on syncs may repeat a transfer that an unexpectedly slow sync has ended", async () => {
  await passingRun(3116, "syncs");
});
