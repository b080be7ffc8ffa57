/**
 * Commands in flight: queued for the log, or waiting for the entry at their log index (their slot) to be applied.
 *
 * @module
 */
import { assertEquals, assertThrows } from "@std/assert";
import { entryOverheadBytes } from "../../../../raft/core/log.ts";
import type { ProposalOutcome } from "../../../../raft/core/message.ts";
import { type CommandHost, Commands } from "../../../../raft/node/pending/commands.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

/** A fake node that accepts commands by default, and records the outcomes that their callers receive. */
class FakeHost implements CommandHost {
  readonly clock = new ManualClock();
  readonly commands = new Commands<string>(this.clock);
  readonly reported: string[] = [];
  refusal: CommandHost["refusal"] = null;
  readonly activeLeader = "n2";

  constructor() {
    this.commands.attach(this);
  }

  wake(): void {}

  /** Submits a command named `name`. */
  submit(name: string, { size = 0, deadlineMs = Infinity } = {}): void {
    this.commands.add({
      encoded: new Uint8Array(size),
      command: undefined,
      startedMs: 0,
      deadlineMs,
      callback: (outcome) => {
        this.reported.push(`${name} ${outcome.kind} ${outcome.kind === "done" ? outcome.result : outcome.reason}`);
      },
    });
  }

  /** Submits a command, and puts it into a slot of the log. */
  wait(index: number, term: number, deadlineMs = Infinity): void {
    this.submit(`${index}@${term}`, { deadlineMs });
    this.commands.append({ propose: () => ({ index, term }) }, 0, Infinity);
  }

  /** Appends queued commands within the quota; returns the sizes of the appended commands. */
  append(quotaBytes: number, answer: (at: number) => ProposalOutcome = (at) => ({ index: at + 1, term: 1 })): number[] {
    const sizes: number[] = [];
    const bytes = this.commands.append({ propose: ({ length }) => answer(sizes.push(length) - 1) }, 0, quotaBytes);
    assertEquals(bytes, sizes.reduce((sum, size) => sum + size + entryOverheadBytes, 0));
    return sizes;
  }
}

Deno.test("commands beyond the log quota wait in order; the last appended command may exceed the quota", () => {
  const host = new FakeHost();
  for (const size of [100, 100, 5_000, 1]) host.submit("", { size });
  assertEquals([host.append(0), host.append(-1)], [[], []]);
  assertEquals(host.append(101 + entryOverheadBytes), [100, 100]);
  assertEquals(host.append(1), [5_000]);
  assertEquals(host.commands.hasWaiting, true);
  assertEquals(host.append(Infinity), [1]);
  assertEquals([host.commands.hasWaiting, host.commands.size], [false, 4]);
});

Deno.test("a command that the core refuses is reported as notDone, and earlier commands are unaffected", () => {
  const host = new FakeHost();
  for (const name of ["a", "b", "c"]) host.submit(name);
  host.append(Infinity, (at) => at === 0 ? { index: 9, term: 1 } : "overloaded");
  assertEquals(host.reported, ["b notDone overloaded", "c notDone overloaded"]);
  host.commands.executed(9, 1, "nine");
  assertEquals(host.reported.slice(2), ["a done nine"]);
});

Deno.test("a command that the node refuses is reported as notDone", () => {
  const host = new FakeHost();
  host.refusal = { reason: "diskFull", leader: "n1" };
  host.submit("a");
  assertEquals([host.reported, host.commands.size], [["a notDone diskFull"], 0]);
});

Deno.test("a proposer receives the entry id if its command is accepted, and otherwise the reason for the refusal and the current leader", () => {
  const host = new FakeHost();
  const outcomes: unknown[] = [];
  for (let count = 0; count < 3; count++) {
    host.commands.add({
      encoded: new Uint8Array(),
      onProposed: (outcome) => outcomes.push(outcome),
    });
  }
  host.append(Infinity, (at) => at === 2 ? "notLeader" : { index: 10 + at, term: 3 });
  assertEquals(outcomes, [
    { kind: "accepted", entry: { index: 10, term: 3 } },
    { kind: "accepted", entry: { index: 11, term: 3 } },
    { kind: "refused", reason: "notLeader", leader: "n2" },
  ]);
  assertEquals(host.commands.size, 0);
});

Deno.test("refuseOverdue() refuses a command as overloaded only if the command was already queued at the previous call", () => {
  const host = new FakeHost();
  host.submit("1");
  host.submit("2");
  host.commands.refuseOverdue();
  host.submit("3");
  assertEquals(host.append(1).length, 1);
  host.commands.refuseOverdue();
  assertEquals(host.reported, ["2 notDone overloaded"]);
  host.commands.refuseOverdue();
  assertEquals(host.reported.slice(1), ["3 notDone overloaded"]);
});

Deno.test("when the node stops, each queued command is reported once as notDone, and each appended command once as unknown", () => {
  const host = new FakeHost();
  host.wait(5, 2);
  host.wait(5, 4);
  host.submit("waiting");
  host.commands.abandon();
  host.commands.abandon();
  assertEquals(host.reported, ["waiting notDone stopped", "5@2 unknown stopped", "5@4 unknown stopped"]);
  assertEquals(host.clock.pendingTimers, 0);
});

Deno.test("when the core throws, all commands of that turn are reported as notDone, because no entry has been sent yet", () => {
  const host = new FakeHost();
  for (const name of ["a", "b", "c"]) host.submit(name);
  const fail = (): never => {
    throw new Error("a broken invariant");
  };
  assertThrows(() => host.append(Infinity, (at) => at === 1 ? fail() : { index: 1, term: 1 }));
  host.commands.abandon();
  assertEquals(host.reported, ["a notDone stopped", "b notDone stopped", "c notDone stopped"]);
});

Deno.test("if a callback stops the node, the other callers still get an outcome", () => {
  const host = new FakeHost();
  host.commands.add({ encoded: new Uint8Array(), onProposed: () => host.commands.abandon() });
  host.submit("a");
  host.append(Infinity);
  assertEquals(host.reported, ["a unknown stopped"]);
});

Deno.test("a command is done if the entry applied at its index has the command's term, and is lost otherwise", () => {
  const host = new FakeHost();
  for (const index of [5, 6, 7]) host.wait(index, 2);
  host.commands.executed(5, 2, "five");
  host.commands.executed(6, 3, "another caller's");
  host.commands.taken(7, 3);
  assertEquals(host.reported, ["5@2 done five", "6@2 notDone slotLost", "7@2 notDone slotLost"]);
  assertEquals(host.commands.size, 0);
});

Deno.test("applying an entry fails all pending commands of earlier terms, but not those of the entry's own term", () => {
  const decidedBy = (commit: (commands: Commands<string>) => void): string[] => {
    const host = new FakeHost();
    host.wait(6, 2);
    host.wait(9, 2);
    host.wait(9, 3);
    commit(host.commands);
    assertEquals(host.commands.size, 1);
    return host.reported;
  };
  const lost = ["6@2 notDone slotLost", "9@2 notDone slotLost"];
  assertEquals(decidedBy((commands) => commands.taken(6, 3)), lost);
  assertEquals(decidedBy((commands) => commands.executed(6, 3, "another caller's")), lost);
});

Deno.test("if commands from two terms wait for the same index, only the command with the applied entry's term is done", () => {
  const decidedAs = (term: number): string[] => {
    const host = new FakeHost();
    host.wait(5, 2);
    host.wait(5, 4);
    assertEquals(host.commands.size, 2);
    host.commands.executed(5, term, "x");
    return host.reported;
  };
  assertEquals(decidedAs(2), ["5@2 done x", "5@4 notDone slotLost"]);
  assertEquals(decidedAs(4), ["5@2 notDone slotLost", "5@4 done x"]);
});

Deno.test("a command times out at its own deadline, and a result that arrives later is not reported", async () => {
  const host = new FakeHost();
  const { clock, commands, reported } = host;
  host.wait(5, 2, clock.monotonicMs() + 1_000);
  host.wait(6, 2, clock.monotonicMs() + 9_000);
  host.wait(7, 2);
  await clock.advance(900);
  assertEquals(reported, []);
  await clock.advance(200);
  assertEquals(reported, ["5@2 unknown timeout"]);
  await clock.advance(60_000);
  assertEquals(reported, ["5@2 unknown timeout", "6@2 unknown timeout"]);
  commands.executed(5, 2, "late");
  commands.executed(7, 2, "seven");
  assertEquals(reported.slice(2), ["7@2 done seven"]);
  await clock.advance(100);
  assertEquals(clock.pendingTimers, 0, "no timer remains when no caller is waiting");
});

Deno.test("commands whose slot is covered by an installed snapshot get an unknown outcome", () => {
  const host = new FakeHost();
  for (const index of [5, 6, 7]) host.wait(index, 2);
  host.commands.skipped(6);
  assertEquals(host.reported, ["5@2 unknown compacted", "6@2 unknown compacted"]);
  assertEquals(host.commands.size, 1);
});
