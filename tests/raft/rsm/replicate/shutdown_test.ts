/** Tests the timeline after SIGTERM in virtual time. `tests/ecosystem/sigterm_long_test.ts` uses real processes. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { MemoryPlatform, NodeOptionsError, replicate } from "../../../../mod.ts";
import { defaultShutdownTimeoutMs, shutDown } from "../../../../raft/rsm/replicate/shutdown.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

interface Program {
  readonly acceptsForMs?: number;
  readonly answersForMs?: number;
  readonly listener?: "none" | "once" | "lasting";
  readonly timeoutMs?: number;
  readonly closeHangs?: boolean;
}

const timelines: Record<string, readonly [Program, steps: string, log: RegExp]> = {
  "a stopped server": [{}, "close 500, exit 10000", /10 s after SIGTERM, so it ends now. A request.*shutdownTimeoutMs/],
  "a server that stops late": [{ acceptsForMs: 3_000 }, "close 3500, exit 10000", /ends now/],
  "a slow request": [{ answersForMs: 3_000 }, "close 3500, exit 10000", /ends now/],
  "a long poll": [{ answersForMs: Infinity }, "close 9000, exit 10000", /ends now/],
  "a server that never stops": [
    { acceptsForMs: Infinity, listener: "lasting" },
    "close 10000, exit 10000",
    /not stopped/,
  ],
  "a drain under a lasting listener": [{ listener: "lasting" }, "close 500, signal 10000", /sent again/],
  "no listener": [
    { acceptsForMs: Infinity, listener: "none", timeoutMs: Infinity },
    "close 5000, exit 5000",
    / 5 s .* in a listener/,
  ],
  "a short timeout": [{ listener: "none", timeoutMs: 200 }, "close 200, exit 200", /0.2 s/],
  "no timeout": [{ timeoutMs: Infinity }, "close 500", /^$/],
  "a node that does not close": [{ closeHangs: true }, "close 500, exit 11000", /ends now/],
};

for (const [name, [program, expected, expectedLog]] of Object.entries(timelines)) {
  Deno.test(`shutdown with ${name}: ${expected}`, async () => {
    const { acceptsForMs = 0, answersForMs = 0, listener = "once", timeoutMs = defaultShutdownTimeoutMs } = program;
    const clock = new ManualClock();
    const startedMs = clock.monotonicMs();
    const steps: string[] = [];
    const note = (step: string): void => void steps.push(`${step} ${clock.monotonicMs() - startedMs}`);
    let log = "";
    using _warn = stub(console, "warn", (line: string) => void (log += line));
    const host = {
      isAccepting: () => clock.monotonicMs() - startedMs <= acceptsForMs,
      isAnswering: () => clock.monotonicMs() - startedMs <= answersForMs,
      wasUnhandled: () => listener === "none",
      hasListener: () => listener === "lasting",
      closeNodes() {
        note("close");
        return program.closeHangs ? new Promise(() => {}) : Promise.resolve();
      },
      repeatSignal: () => note("signal"),
      exit: () => note("exit"),
    };
    void shutDown(host, timeoutMs, clock);
    await clock.advance(12_000);
    assertEquals(steps.join(", "), expected);
    assertMatch(log, expectedLog);
  });
}

Deno.test("shutdown: the timeout must be positive", async () => {
  const options = { dataDir: "data", platform: new MemoryPlatform(), state: () => ({}), commands: {} };
  for (const shutdownTimeoutMs of [0, -1, NaN]) {
    await assertRejects(() => replicate({ ...options, shutdownTimeoutMs }), NodeOptionsError, "shutdownTimeoutMs");
  }
});
