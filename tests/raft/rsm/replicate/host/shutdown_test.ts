/** Tests the timeline after a signal in virtual time. `tests/ecosystem/signals_long_test.ts` uses real processes. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { MemoryPlatform, NodeOptionsError, replicate } from "../../../../../mod.ts";
import { shutDown, type StopSignal } from "../../../../../raft/rsm/replicate/host/shutdown.ts";
import { ManualClock } from "../../../../support/manual_clock.ts";

interface Program {
  readonly acceptsForMs?: number;
  readonly answersForMs?: number;
  readonly listener?: "none" | "once" | "lasting";
  readonly timeoutMs?: number;
  readonly signal?: StopSignal;
  readonly sendsForMs?: number;
  readonly hidesRequests?: boolean;
  /** Whether its request waits for `follow()` to finish. */
  readonly follows?: boolean;
  readonly closeHangs?: boolean;
}

const timelines: Record<string, readonly [Program, steps: string, log: RegExp]> = {
  "a stopped server": [{}, "close 500, exit 10000", /10 s after SIGTERM, so it ends now. A request.*shutdownTimeoutMs/],
  "a server that stops late": [{ acceptsForMs: 3_000 }, "close 3500, exit 10000", /ends now/],
  "a slow request": [{ answersForMs: 3_000 }, "close 3500, exit 10000", /ends now/],
  "a long poll": [{ answersForMs: Infinity, follows: true }, "close 9500, exit 10500", /ends now/],
  "a request of 13 s": [{ answersForMs: 13_000 }, "close 13500, exit 14500", /10 s .* unanswered.*shutdownTimeoutMs/],
  "a request beyond a given timeout": [
    { answersForMs: 13_000, timeoutMs: 10_000 },
    "close 9000, exit 10000",
    /ends now/,
  ],
  "a short stream": [{ sendsForMs: 3_000 }, "close 3500, exit 10000", /ends now/],
  "an endless stream": [{ sendsForMs: Infinity }, "close 9000, exit 10000", /ends now/],
  "an event stream": [{ sendsForMs: Infinity, follows: true }, "close 1000, exit 10000", /ends now/],
  "hidden requests": [{ hidesRequests: true, timeoutMs: Infinity }, "close 9000", /Close the node yourself/],
  "Ctrl-C": [{ signal: "SIGINT" }, "close 500", /^$/],
  "Ctrl-C that stops no server": [{ signal: "SIGINT", acceptsForMs: Infinity }, "", /^$/],
  "Ctrl-C and hidden requests": [{ signal: "SIGINT", hidesRequests: true }, "", /^$/],
  "a server that never stops": [
    { acceptsForMs: Infinity, listener: "lasting" },
    "close 10000, exit 10000",
    /not stopped/,
  ],
  "a drain under a lasting listener": [{ listener: "lasting" }, "close 500, signal 10000", /sent again/],
  "no listener": [
    { acceptsForMs: Infinity, listener: "none", timeoutMs: Infinity },
    "close 750, exit 750",
    /^$/,
  ],
  "no listener and a short timeout": [{ listener: "none", timeoutMs: 200 }, "close 200, exit 200", /^$/],
  "no listener for Ctrl-C": [{ listener: "none", signal: "SIGINT" }, "close 50, exit 50", /^$/],
  "a short timeout": [{ timeoutMs: 200 }, "close 200, exit 200", /0.2 s/],
  "no timeout": [{ timeoutMs: Infinity }, "close 500", /^$/],
  "a node that does not close": [{ closeHangs: true }, "close 500, exit 11000", /ends now/],
};

for (const [name, [program, expected, expectedLog]] of Object.entries(timelines)) {
  Deno.test(`shutdown with ${name}: ${expected}`, async () => {
    const { acceptsForMs = 0, answersForMs = 0, listener = "once", timeoutMs = null } = program;
    const clock = new ManualClock();
    const startedMs = clock.monotonicMs();
    const steps: string[] = [];
    const note = (step: string): void => void steps.push(`${step} ${clock.monotonicMs() - startedMs}`);
    let log = "";
    using _warn = stub(console, "warn", (line: string) => void (log += line));
    let isReleased = false;
    const host = {
      signal: program.signal ?? "SIGTERM",
      hidesRequests: () => program.hidesRequests ?? false,
      endFollows: () => void (isReleased = program.follows ?? false),
      isSending: () => !isReleased && clock.monotonicMs() - startedMs <= (program.sendsForMs ?? 0),
      isAccepting: () => clock.monotonicMs() - startedMs <= acceptsForMs,
      isAnswering: () => !isReleased && clock.monotonicMs() - startedMs <= answersForMs,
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
    await clock.advance(15_000);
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
