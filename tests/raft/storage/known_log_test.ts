/** What can be concluded about a log from other logs. */
import { assertEquals, assertThrows } from "@std/assert";
import { agreement, EntryPool, KnownLog, propagateTerms, runsOf } from "../../../raft/storage/known_log.ts";
import { command } from "./samples.ts";

Deno.test("two logs agree up to the last index at which both have an entry of the same term, and no further", () => {
  const one = [{ term: 1, first: 1, last: 4 }, { term: 3, first: 5, last: 9 }];
  assertEquals(agreement(one, [{ term: 1, first: 1, last: 6 }]), 4);
  assertEquals(agreement(one, [{ term: 3, first: 7, last: 7 }]), 7);
  assertEquals(agreement(one, [{ term: 2, first: 5, last: 9 }]), 0);
  // A conflicting uncommitted entry in the other log is not adopted.
  const own = KnownLog.of([{ term: 1, first: 1, last: 2 }, { term: 3, first: 5, last: 5 }], 5);
  const other = KnownLog.of([{ term: 1, first: 1, last: 3 }, { term: 2, first: 4, last: 5 }], 5);
  propagateTerms([own, other]);
  assertEquals([...own.terms.keys()].sort(), [1, 2, 5]);
  // A third log supplies the terms that the first two logs could not determine.
  const bridge = KnownLog.of([{ term: 1, first: 1, last: 4 }, { term: 3, first: 5, last: 6 }], 5);
  propagateTerms([own, bridge]);
  assertEquals([...own.terms].sort(([a], [b]) => a - b), [[1, 1], [2, 1], [3, 1], [4, 1], [5, 3]]);
  // A log that contradicts a known entry is ignored.
  const contradicting = KnownLog.of([{ term: 2, first: 1, last: 4 }, { term: 3, first: 5, last: 5 }], 5);
  assertEquals(own.learn(contradicting), false);
});

Deno.test("a run ends at a gap and at a new term", () => {
  const runs = [{ term: 1, first: 1, last: 2 }, { term: 1, first: 4, last: 4 }, { term: 2, first: 5, last: 5 }];
  assertEquals(runsOf(new Map([[5, 2], [1, 1], [2, 1], [4, 1]])), runs);
  const log = KnownLog.of(runs, 5);
  assertEquals([log.learn(new KnownLog()), log.learn(new KnownLog())], [true, false]);
  assertEquals(log.runs, [{ term: 1, first: 1, last: 4 }, runs[2]!], "a gap within one term is filled");
  log.truncateFrom(4);
  assertEquals(log.runs, [{ term: 1, first: 1, last: 3 }]);
  assertThrows(() => log.addTerm({ index: 3, term: 2 }), Error, "both term 1 and term 2");
});

Deno.test("terms propagate along a chain of logs, also through entries beyond the limit", () => {
  const logOf = (...terms: number[]) => KnownLog.of(terms.map((term) => ({ term, first: term, last: term })), 4);
  const logs = [logOf(5), logOf(1, 2), logOf(2, 3), logOf(3, 4), logOf(4, 5)];
  propagateTerms(logs);
  assertEquals(logs[0]?.runs.map(({ term }) => term), [1, 2, 3, 4]);
});

Deno.test("a pool keeps entries of different terms at one index", () => {
  const pool = new EntryPool();
  for (const entry of [command(1, 1), command(2, 1), command(2, 3), command(2, 3)]) pool.add(entry);
  assertEquals([1, 2, 3].map((term) => pool.find({ index: 2, term })), [command(2, 1), undefined, command(2, 3)]);
  assertEquals(pool.runs, [{ term: 1, first: 1, last: 2 }, { term: 3, first: 2, last: 2 }]);
});
