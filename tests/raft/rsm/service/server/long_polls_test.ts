/** How a node holds, wakes and times out long polls. */
import { assert, assertEquals } from "@std/assert";
import { type LongPoll, LongPolls } from "../../../../../raft/rsm/service/server/long_polls.ts";
import { ManualClock, settle } from "../../../../support/manual_clock.ts";

function setUp(maxSize = Infinity) {
  const clock = new ManualClock();
  const polls = new LongPolls(clock, () => maxSize);
  const answers: string[] = [];
  /** Returns null if the poll is refused. */
  const hold = (name: string, overrides: Partial<LongPoll> = {}, cost = 1): LongPoll | null => {
    const answer = (isClosing: boolean): number => (answers.push(isClosing ? `${name} closed` : name), cost);
    const poll = { waitMs: 100, isWanted: () => true, answer, ...overrides };
    return polls.hold(poll) ? poll : null;
  };
  return { clock, polls, answers, hold };
}

Deno.test("long polls: each ends once, by a change, its timeout, its removal or the node's stop", async () => {
  const { clock, polls, answers, hold } = setUp();
  let released = 0;
  const release = () => released++;
  const removed = hold("removed", { release })!;
  assertEquals([polls.remove(removed), polls.remove(removed), polls.answer(removed)], [true, false, 0]);
  hold("endless", { waitMs: Infinity });
  assertEquals([released, clock.pendingTimers], [1, 0]);
  hold("late");
  polls.wake(hold("woken")!);
  assertEquals(answers, [], "an answer waits for the other commands of the turn");
  await clock.advance(99);
  assertEquals(answers, ["woken"]);
  await clock.advance(1);
  polls.close();
  assertEquals([answers, polls.size], [["woken", "late", "endless closed"], 0]);
});

Deno.test("long polls: at the limit, only abandoned polls give way", () => {
  const { answers, hold } = setUp(2);
  hold("gone", { isWanted: () => false });
  hold("first");
  assertEquals(answers, []);
  assertEquals([hold("second") !== null, hold("third"), answers], [true, null, ["gone closed"]]);
});

Deno.test("long polls: a full node does not search for abandoned polls at each refusal", () => {
  const { clock, hold } = setUp(200);
  let visits = 0;
  for (let count = 0; count < 210; count++) hold("", { isWanted: () => ++visits > 0 });
  assertEquals(visits, 200);
  clock.advanceNow(2);
  hold("");
  assertEquals(visits, 400);
});

Deno.test("long polls: costly answers are spread over turns", async () => {
  const { clock, polls, answers, hold } = setUp();
  for (const name of "abcde") hold(name, {}, 512);
  polls.wakeAll();
  await settle();
  assertEquals(answers, ["a", "b"]);
  await clock.advance(0);
  assertEquals([answers.join(""), clock.pendingTimers], ["abcde", 0]);
});

Deno.test("long polls: a burst shares a few timers, does not time out at once, and is never late", () => {
  const { clock, answers, hold } = setUp();
  for (let count = 0; count < 2_000; count++) hold("", { waitMs: 5_000 });
  assert(clock.pendingTimers < 20, `${clock.pendingTimers} timers`);
  clock.advanceNow(4_000);
  assert(answers.length > 700 && answers.length < 1_200, `${answers.length} answers`);
  clock.advanceNow(1_000);
  assertEquals(answers.length, 2_000);
});

Deno.test("long polls: a timeout leaves woken polls to the pacing", async () => {
  const { clock, polls, answers, hold } = setUp();
  for (const name of "abc") polls.wake(hold(name, {}, 1_024)!);
  hold("idle");
  clock.advanceNow(100);
  await settle();
  assertEquals(answers, ["idle", "a"]);
  await clock.advance(0);
  assertEquals(answers, ["idle", "a", "b", "c"]);
});

Deno.test("long polls: a poll times out although woken polls have outlasted the same timeout", async () => {
  const { clock, polls, answers, hold } = setUp();
  polls.wake(hold("woken")!);
  clock.advanceNow(100);
  hold("late", { waitMs: 0 });
  await clock.advance(1);
  assertEquals(answers.sort(), ["late", "woken"]);
});
