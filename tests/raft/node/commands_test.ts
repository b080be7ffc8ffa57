/**
 * Commands on their way into the log, and callers that wait for a slot of it.
 *
 * @module
 */
import { assertEquals, assertThrows } from "@std/assert";
import { entryOverheadBytes } from "../../../raft/core/log.ts";
import type { ProposalOutcome } from "../../../raft/core/message.ts";
import { type CommandHost, Commands } from "../../../raft/node/commands.ts";
import { ManualClock } from "../../support/manual_clock.ts";

/** Commands of a node that always takes them, and what their callers were told. */
class Desk implements CommandHost {
  readonly clock = new ManualClock();
  readonly commands = new Commands<string>(this.clock);
  readonly told: string[] = [];
  refusal: CommandHost["refusal"] = null;
  readonly activeLeader = "n2";

  constructor() {
    this.commands.attach(this);
  }

  wake(): void {}

  /** Submits a command that is called `name`. */
  submit(name: string, { size = 0, deadlineMs = Infinity } = {}): void {
    this.commands.add({
      ...{ encoded: new Uint8Array(size), command: undefined, startedMs: 0, deadlineMs },
      callback: (outcome) => {
        this.told.push(`${name} ${outcome.kind} ${outcome.kind === "done" ? outcome.result : outcome.reason}`);
      },
    });
  }

  /** Submits a command, and puts it into a slot of the log. */
  wait(index: number, term: number, deadlineMs = Infinity): void {
    this.submit(`${index}@${term}`, { deadlineMs });
    this.commands.append({ propose: () => ({ index, term }) }, 0, Infinity);
  }

  /** Lets the log take commands as long as it has room; returns the sizes of those that it got. */
  append(roomBytes: number, answer: (at: number) => ProposalOutcome = (at) => ({ index: at + 1, term: 1 })): number[] {
    const sizes: number[] = [];
    const bytes = this.commands.append({ propose: ({ length }) => answer(sizes.push(length) - 1) }, 0, roomBytes);
    assertEquals(bytes, sizes.reduce((sum, size) => sum + size + entryOverheadBytes, 0));
    return sizes;
  }
}

Deno.test("commands without room in the log wait in order; the last one that is taken may exceed the room", () => {
  const desk = new Desk();
  for (const size of [100, 100, 5_000, 1]) desk.submit("", { size });
  assertEquals([desk.append(0), desk.append(-1)], [[], []]);
  assertEquals(desk.append(101 + entryOverheadBytes), [100, 100]);
  assertEquals(desk.append(1), [5_000]);
  assertEquals(desk.commands.hasWaiting, true);
  assertEquals(desk.append(Infinity), [1]);
  assertEquals([desk.commands.hasWaiting, desk.commands.size], [false, 4]);
});

Deno.test("what the log refuses was not done, and its caller is told the leader", () => {
  const desk = new Desk();
  for (const name of ["a", "b", "c"]) desk.submit(name);
  desk.append(Infinity, (at) => at === 0 ? { index: 9, term: 1 } : "overloaded");
  assertEquals(desk.told, ["b notDone overloaded", "c notDone overloaded"]);
  desk.commands.executed(9, 1, "nine");
  assertEquals(desk.told.slice(2), ["a done nine"]);
});

Deno.test("what the node does not take was not done", () => {
  const desk = new Desk();
  desk.refusal = { reason: "diskFull", leader: "n1" };
  desk.submit("a");
  assertEquals([desk.told, desk.commands.size], [["a notDone diskFull"], 0]);
});

Deno.test("who proposes a command is told its entry, or the reason and the leader", () => {
  const desk = new Desk();
  const outcomes: unknown[] = [];
  for (let count = 0; count < 3; count++) {
    desk.commands.add({
      encoded: new Uint8Array(),
      onProposed: (outcome) => outcomes.push(outcome),
    });
  }
  desk.append(Infinity, (at) => at === 2 ? "notLeader" : { index: 10 + at, term: 3 });
  assertEquals(outcomes, [
    { kind: "accepted", entry: { index: 10, term: 3 } },
    { kind: "accepted", entry: { index: 11, term: 3 } },
    { kind: "refused", reason: "notLeader", leader: "n2" },
  ]);
  assertEquals(desk.commands.size, 0);
});

Deno.test("a command that has waited for a whole interval is refused as overloaded, and no later one", () => {
  const desk = new Desk();
  desk.submit("1");
  desk.submit("2");
  desk.commands.refuseOverdue();
  desk.submit("3");
  assertEquals(desk.append(1).length, 1);
  desk.commands.refuseOverdue();
  assertEquals(desk.told, ["2 notDone overloaded"]);
  desk.commands.refuseOverdue();
  assertEquals(desk.told.slice(1), ["3 notDone overloaded"]);
});

Deno.test("when the node stops, what waits was not done, and what is in the log is unknown; each caller is told once", () => {
  const desk = new Desk();
  desk.wait(5, 2);
  desk.wait(5, 4);
  desk.submit("waiting");
  desk.commands.abandon();
  desk.commands.abandon();
  assertEquals(desk.told, ["waiting notDone stopped", "5@2 unknown stopped", "5@4 unknown stopped"]);
  assertEquals(desk.clock.pendingTimers, 0);
});

Deno.test("when the core fails, no command of that turn has left the node: none was done", () => {
  const desk = new Desk();
  for (const name of ["a", "b", "c"]) desk.submit(name);
  const fail = (): never => {
    throw new Error("a broken invariant");
  };
  assertThrows(() => desk.append(Infinity, (at) => at === 1 ? fail() : { index: 1, term: 1 }));
  desk.commands.abandon();
  assertEquals(desk.told, ["a notDone stopped", "b notDone stopped", "c notDone stopped"]);
});

Deno.test("a caller that stops the node as it is told leaves no other caller without an answer", () => {
  const desk = new Desk();
  desk.commands.add({ encoded: new Uint8Array(), onProposed: () => desk.commands.abandon() });
  desk.submit("a");
  desk.append(Infinity);
  assertEquals(desk.told, ["a unknown stopped"]);
});

Deno.test("a slot applied in the caller's term is done; in another term it is lost", () => {
  const desk = new Desk();
  for (const index of [5, 6, 7]) desk.wait(index, 2);
  desk.commands.executed(5, 2, "five");
  desk.commands.executed(6, 3, "another caller's");
  desk.commands.taken(7, 3);
  assertEquals(desk.told, ["5@2 done five", "6@2 notDone slotLost", "7@2 notDone slotLost"]);
  assertEquals(desk.commands.size, 0);
});

Deno.test("an entry of a later term ends the wait for all slots behind it, of earlier terms only", () => {
  const decidedBy = (commit: (commands: Commands<string>) => void): string[] => {
    const desk = new Desk();
    desk.wait(6, 2);
    desk.wait(9, 2);
    desk.wait(9, 3);
    commit(desk.commands);
    assertEquals(desk.commands.size, 1);
    return desk.told;
  };
  const lost = ["6@2 notDone slotLost", "9@2 notDone slotLost"];
  assertEquals(decidedBy((commands) => commands.taken(6, 3)), lost);
  assertEquals(decidedBy((commands) => commands.executed(6, 3, "another caller's")), lost);
});

Deno.test("callers of two terms may wait for one slot: each is judged by its own", () => {
  const decidedAs = (term: number): string[] => {
    const desk = new Desk();
    desk.wait(5, 2);
    desk.wait(5, 4);
    assertEquals(desk.commands.size, 2);
    desk.commands.executed(5, term, "x");
    return desk.told;
  };
  assertEquals(decidedAs(2), ["5@2 done x", "5@4 notDone slotLost"]);
  assertEquals(decidedAs(4), ["5@2 notDone slotLost", "5@4 done x"]);
});

Deno.test("a deadline ends only the waits that it belongs to, and what happens later is told to no caller", async () => {
  const desk = new Desk();
  const { clock, commands, told } = desk;
  desk.wait(5, 2, clock.monotonicMs() + 1_000);
  desk.wait(6, 2, clock.monotonicMs() + 9_000);
  desk.wait(7, 2);
  await clock.advance(900);
  assertEquals(told, []);
  await clock.advance(200);
  assertEquals(told, ["5@2 unknown timeout"]);
  await clock.advance(60_000);
  assertEquals(told, ["5@2 unknown timeout", "6@2 unknown timeout"]);
  commands.executed(5, 2, "late");
  commands.executed(7, 2, "seven");
  assertEquals(told.slice(2), ["7@2 done seven"]);
  await clock.advance(100);
  assertEquals(clock.pendingTimers, 0, "no timer without callers");
});

Deno.test("an installed snapshot leaves those whose slot it covers without an answer", () => {
  const desk = new Desk();
  for (const index of [5, 6, 7]) desk.wait(index, 2);
  desk.commands.skipped(6);
  assertEquals(desk.told, ["5@2 unknown compacted", "6@2 unknown compacted"]);
  assertEquals(desk.commands.size, 1);
});
