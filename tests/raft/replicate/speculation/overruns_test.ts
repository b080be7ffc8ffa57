/** The three rules of `raft/replicate/speculation/overruns.ts`. */
import { assertEquals, assertMatch } from "@std/assert";
import { Overruns } from "../../../../raft/replicate/speculation/overruns.ts";
import { ManualClock, settle } from "../../../support/manual_clock.ts";

/** Returns a leader that has just asked the other voters. */
function surveying(others: number) {
  const clock = new ManualClock();
  const voters = Array.from({ length: others }, () => Promise.withResolvers<{ figures: { overruns: string } }>());
  const events: string[] = [];
  const overruns = new Overruns({
    clock,
    electionTimeoutMs: 300,
    emit: (_kind, message) => void events.push(message),
    askVoters: () => voters.map(({ promise }) => promise),
  });
  overruns.survey(() => events.push("progress"));
  /** Lets the next voter answer, or fail if `listed` is null. */
  const answer = (listed: string | null): Promise<void> => {
    if (listed === null) voters.shift()?.reject(new Error("down"));
    else voters.shift()?.resolve({ figures: { overruns: listed } });
    return settle();
  };
  return { clock, overruns, events, answer };
}

Deno.test("overruns: tasks wait until a majority has answered, and a malformed list counts as empty", async () => {
  assertEquals(surveying(0).overruns.awaitsMajority, false);
  const { clock, overruns, events, answer } = surveying(4);
  await answer(null);
  await answer("not JSON");
  assertEquals(overruns.awaitsMajority, true);
  await answer('[[1, 400], ["task", "400"]]');
  assertEquals([overruns.awaitsMajority, clock.pendingTimers], [false, 0]);
  await answer('[["task", 400]]');
  assertEquals([overruns.isEmpty, events.length], [true, 3], "a late answer is ignored");
});

Deno.test("overruns: one report holds a task, and a second one refuses it", async () => {
  const { overruns, answer } = surveying(2);
  await answer('[["once", 400], ["twice", 400]]');
  assertEquals([overruns.awaitsMajority, overruns.holds("once"), overruns.holds("other")], [false, true, false]);
  await answer('[["twice", 500]]');
  assertEquals([overruns.holds("once"), overruns.refusalOf("once", "slow()")], [false, undefined]);
  assertMatch(overruns.refusalOf("twice", "slow()") ?? "", /^slow\(\) ran for 500 ms/);
  overruns.survey(() => {});
  assertEquals(overruns.isEmpty, true);
});

Deno.test("overruns: a silent voter is awaited for twice the election timeout and the overrun", async () => {
  const { clock, overruns, events, answer } = surveying(2);
  await answer('[["task", 400]]');
  clock.advanceNow(1_399);
  assertEquals(overruns.holds("task"), true);
  clock.advanceNow(1);
  assertEquals([overruns.holds("task"), events.length], [false, 2]);
});

Deno.test("overruns: a node reports slow runs, and lists its last 64 overruns for ten minutes", () => {
  const { clock, overruns, events } = surveying(0);
  assertEquals([overruns.isSlow(99), overruns.isSlow(100)], [false, true]);
  assertEquals([overruns.record("a", "a()", 240), overruns.record(null, "b()", 1_234)], [false, true]);
  assertEquals([events.map((event) => /about (\d+)/.exec(event)?.[1]), overruns.statistics()], [["200", "1200"], {}]);
  overruns.record("task", "c()", 300);
  assertEquals(overruns.statistics(), { overruns: '[["task",300]]' });
  for (let count = 1; count <= 64; count++) {
    assertMatch(overruns.refusalOf("task", "c()") ?? "", /300 ms/);
    overruns.record(`${count}`, "d()", 300);
  }
  assertEquals(overruns.refusalOf("task", "c()"), undefined);
  clock.advanceNow(600_000);
  assertEquals(overruns.statistics(), {});
});
