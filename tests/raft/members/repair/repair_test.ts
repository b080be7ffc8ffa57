/** The decisions that a repair takes from the other members' reports. */
import { assertEquals } from "@std/assert";
import { emptyConfiguration } from "../../../../raft/core/configuration.ts";
import { RaftLog } from "../../../../raft/core/log.ts";
import { zeroEntryId } from "../../../../raft/core/types.ts";
import type { LogReport } from "../../../../raft/members/shared/protocol.ts";
import {
  isMissingCompacted,
  replyFrom,
  settleUncertainTail,
  sourceOfRunning,
} from "../../../../raft/members/repair/repair.ts";
import type { DamagedLog } from "../../../../raft/storage/damaged_log.ts";
import { EntryPool, KnownLog, type TermRun } from "../../../../raft/storage/known_log.ts";
import { testConfig } from "../../core/cluster.ts";
import { logOf } from "../../core/single.ts";

const run = (term: number, first: number, last: number): TermRun => ({ term, first, last });

function reportOf(terms: readonly TermRun[], held = terms): LogReport {
  return { currentTerm: terms.at(-1)?.term ?? 0, logs: [terms], held };
}

/** Returns a log of five entries of term 1, followed by an uncertain tail. */
function tornLog(currentTerm: number): DamagedLog {
  return {
    meta: { memberId: "n1#a" } as DamagedLog["meta"],
    configuration: emptyConfiguration,
    hardState: { currentTerm, votedFor: null },
    last: { index: 5, term: 1 },
    log: KnownLog.of([run(1, 1, 5)], 5),
    former: [],
    entries: new EntryPool(),
    snapshot: { last: zeroEntryId, configuration: emptyConfiguration },
    lastBatch: 1,
    isTailUncertain: true,
    places: [],
  };
}

Deno.test("an uncertain tail: a conflicting log is adopted only if its leader could have replaced the node's entries", () => {
  const conflicting = reportOf([run(1, 1, 3), run(2, 4, 4)]);
  assertEquals(settleUncertainTail(tornLog(1), [conflicting]).last, { index: 4, term: 2 });
  assertEquals(settleUncertainTail(tornLog(2), [conflicting]).last, { index: 4, term: 2 });
  // The leader of term 3 may rely on the node's entries 4 and 5.
  assertEquals(settleUncertainTail(tornLog(3), [conflicting]).last, { index: 5, term: 1 });
  assertEquals(settleUncertainTail(tornLog(1), [reportOf([run(1, 1, 3)])]).last, { index: 5, term: 1 });
});

Deno.test("an uncertain tail: the most up-to-date log is adopted, whatever the order of the reports", () => {
  const reports = [reportOf([run(1, 1, 9)]), reportOf([run(1, 1, 3), run(2, 4, 4)])];
  for (const ordered of [reports, reports.toReversed()]) {
    const damaged = tornLog(1);
    assertEquals(settleUncertainTail(damaged, ordered).log.runs, [run(2, 4, 4)]);
    // The repair falls back on the node's own log if it cannot fetch the adopted entries.
    assertEquals(damaged.log.runs, [run(1, 1, 5)]);
  }
});

Deno.test("missing entries count as compacted only if the member's log is intact and starts after them", () => {
  const isCompacted = (report: LogReport): boolean =>
    isMissingCompacted({ missing: [[6, 10]], answered: ["n2"], reports: [report], sources: [] });
  assertEquals(isCompacted(reportOf([run(1, 10, 20)], [run(1, 11, 20)])), true);
  assertEquals(isCompacted(reportOf([run(1, 9, 20)], [run(1, 10, 20)])), false);
  assertEquals(isCompacted(reportOf([run(1, 10, 20)], [run(1, 11, 14), run(1, 16, 20)])), false);
});

Deno.test("a running node reports and provides its evicted entries, like those in memory", async () => {
  const entries = logOf(1, 1, 2, 2, 2, 4, 4, 5);
  const log = new RaftLog({ last: { index: 2, term: 1 }, configuration: emptyConfiguration }, entries.slice(2));
  log.evictThrough(5, testConfig("a"));
  const source = sourceOfRunning({
    readableState: { currentTerm: 6, log },
    readEvicted: (from) => Promise.resolve(entries.slice(from - 1, 5)),
  });
  const held = [run(2, 3, 5), run(4, 6, 7), run(5, 8, 8)];
  assertEquals(source.report(), { currentTerm: 6, logs: [[run(1, 2, 2), ...held]], held });
  for (const [wanted, count] of [[run(2, 3, 4), 2], [run(4, 6, 8), 2], [run(3, 3, 4), 0], [run(5, 9, 9), 0]] as const) {
    const expected = entries.slice(wanted.first - 1).slice(0, count);
    assertEquals(await replyFrom(source, { kind: "entries", ...wanted }), { kind: "entries", entries: expected });
  }
});
