/** When a leader proposes the removal of what has expired. */
import { assertEquals } from "@std/assert";
import { LeaseExpirer, proposeAll } from "../../../kv/server/lease_expirer.ts";
import { ManualClock } from "../../support/manual_clock.ts";

/** All times are milliseconds since the start. */
function setUp(leader = "n1") {
  const clock = new ManualClock();
  const startMs = clock.wallMs();
  let expiryMs = Infinity;
  const machine = { onLeases: null as ((ms: number) => void) | null, nextExpiryMs: () => expiryMs, addedCount: 0 };
  const service = { node: { id: "n1", leader, state: "running" }, clusterTimeMs: startMs };
  const proposals: number[] = [];
  let onSettled = (): void => {};
  const propose = (nowMs: number, _budget: unknown, callback: () => void): void => {
    proposals.push(nowMs - startMs);
    onSettled = callback;
  };
  const expirer = new LeaseExpirer({ machine, service, propose, clock });
  expirer.start();
  return {
    clock,
    proposals,
    expirer,
    /** Simulates a command, after which the next expiry is at `atMs`. */
    write: (atMs: number) => machine.onLeases?.(expiryMs = startMs + atMs),
    end(outcome: "committed" | "lost"): void {
      if (outcome === "committed") service.clusterTimeMs = clock.wallMs();
      onSettled();
    },
  };
}

Deno.test("expirer: an earlier expiry time moves the proposal forward, and only a leader proposes", () => {
  for (const leader of ["n1", "n2"]) {
    const { clock, proposals, write } = setUp(leader);
    assertEquals(clock.pendingTimers, 0);
    write(800);
    write(100);
    clock.advanceNow(500);
    assertEquals([proposals, clock.pendingTimers], [leader === "n1" ? [100] : [], 1]);
  }
});

Deno.test("expirer: constant writes do not postpone an overdue expiry", () => {
  const { clock, proposals, write } = setUp();
  for (let count = 0; count < 10; count++) {
    write(0);
    clock.advanceNow(10);
  }
  assertEquals(proposals, [50]);
});

Deno.test("expirer: a backlog is continued at once, and a lost proposal is retried after a pause", () => {
  const { clock, proposals, write, end } = setUp();
  write(100);
  clock.advanceNow(100);
  end("lost");
  clock.advanceNow(50);
  end("committed");
  write(100);
  clock.advanceNow(1);
  write(Infinity);
  end("committed");
  clock.advanceNow(1_000);
  assertEquals([proposals, clock.pendingTimers], [[100, 150, 151], 0]);
});

Deno.test("expirer: an idle leader logs the time at intervals, and once before it stops", async () => {
  const { clock, proposals, write, end, expirer } = setUp();
  write(90_000);
  clock.advanceNow(3_500);
  end("committed");
  const closed = Promise.all([expirer.close(), expirer.close()]);
  end("committed");
  await closed;
  write(0);
  assertEquals([proposals, clock.pendingTimers], [[3_000, 3_500], 0]);
});

Deno.test("proposeAll: reports once, after the last outcome", () => {
  for (const commands of [[], ["a", "b"]]) {
    const steps: string[] = [];
    proposeAll(commands, (command, end) => (steps.push(command), end()), () => steps.push("settled"));
    assertEquals(steps, [...commands, "settled"]);
  }
});
