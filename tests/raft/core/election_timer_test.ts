/** The boundaries of the election timer. `elections_test.ts` and `slow_disks_test.ts` test whole elections. */
import { assertEquals } from "@std/assert";
import { maxWaitTimeouts } from "../../../raft/core/config.ts";
import { ElectionTimer } from "../../../raft/core/election_timer.ts";
import { testConfig } from "./cluster.ts";

function newTimer(): ElectionTimer {
  return new ElectionTimer(testConfig("a", { electionTimeoutTicks: 10, random: () => 0 }));
}

function write(timer: ElectionTimer, ticks: number): void {
  for (let tick = 0; tick < ticks; tick++) {
    timer.wroteForOneTick();
    timer.tick();
  }
}

const remainingTicks = (timer: ElectionTimer): number => timer.deadlineTicks - timer.elapsedTicks;

Deno.test("election timer: a split vote that shortens nothing leaves the one withdrawal for later", () => {
  const timer = newTimer();
  timer.voteSplit();
  write(timer, 30);
  assertEquals(remainingTicks(timer), 40);
  timer.voteSplit();
  assertEquals(remainingTicks(timer), 10);
});

Deno.test("election timer: the time for another node's write is bounded", () => {
  const timer = newTimer();
  write(timer, 1_000);
  assertEquals(remainingTicks(timer), 10 * maxWaitTimeouts);
});

Deno.test("election timer: granting a PreVote postpones only an early campaign", () => {
  const timer = newTimer();
  timer.tick();
  timer.preVoteGranted();
  assertEquals(remainingTicks(timer), 9);
  timer.leaderExited(2);
  assertEquals(remainingTicks(timer), 3);
  timer.preVoteGranted();
  assertEquals(remainingTicks(timer), 10);
});

Deno.test("election timer: the fastest win caps the round trip, until an election times out", () => {
  const timer = newTimer();
  const timeoutAfterPreVote = (ticks: number): number => {
    for (let tick = 0; tick < ticks; tick++) timer.tick();
    timer.electionStarted(false);
    return remainingTicks(timer);
  };
  timer.electionWon(2);
  timer.electionWon(5);
  assertEquals([timeoutAfterPreVote(1), timeoutAfterPreVote(8)], [12, 14]);
  timer.electionTimedOut();
  assertEquals(timeoutAfterPreVote(8), 26);
});
