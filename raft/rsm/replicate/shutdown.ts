/**
 * What happens to a web app with `replicate()` after SIGTERM. Its nodes stay open while its server accepts or answers
 * requests, and close soon afterwards. The process then usually ends by itself. If not, a timeout ends it.
 *
 * @module
 */
import { writeLine } from "../../common/monitoring/events.ts";
import type { Clock } from "../../common/ports/clock.ts";

/** The default of `shutdownTimeoutMs`. It is as long as `docker stop` waits. */
export const defaultShutdownTimeoutMs = 10_000;

/** The maximum timeout if nothing but Balsa handles the signal, so that no drain is in progress; in milliseconds. */
const unhandledTimeoutMs = 5_000;

/** How long the last requests of a stopped server may still use the nodes, in milliseconds. */
export const gracePeriodMs = 500;

/** How long the nodes may take to hand over their leadership once the timeout has expired, in milliseconds. */
const closeTimeoutMs = 1_000;

/** How often to check the server and the timeout, in milliseconds. */
const pollMs = 50;

/** A process that has received SIGTERM. */
export interface TerminatedProcess {
  /** Whether a web server still accepts requests. */
  isAccepting(): boolean;
  /** Whether a request is known to be waiting for its response. */
  isAnswering(): boolean;
  /** Whether it is known that only Balsa's listener has kept the signal from ending the process. */
  wasUnhandled(): boolean;
  /** Whether the program would handle another SIGTERM. */
  hasListener(): boolean;
  /** Closes all nodes. */
  closeNodes(): Promise<unknown>;
  /** Sends SIGTERM again. */
  repeatSignal(): void;
  /** Ends the process. */
  exit(): void;
}

/** Closes the nodes, and ends the process if it is still running after `timeoutMs`. Does not keep the process alive. */
export async function shutDown(host: TerminatedProcess, timeoutMs: number, clock: Clock): Promise<void> {
  const startedMs = clock.monotonicMs();
  const limitMs = (): number => host.wasUnhandled() ? Math.min(timeoutMs, unhandledTimeoutMs) : timeoutMs;
  let lastNeededMs = startedMs;
  let closed: Promise<unknown> | undefined;
  do {
    await pause(clock, pollMs);
    const nowMs = clock.monotonicMs();
    // A long poll may end only when its node closes, so leave it the time to do so before the timeout.
    const hasTimeToAnswer = nowMs - startedMs <= limitMs() - gracePeriodMs - closeTimeoutMs;
    const isDraining = host.isAnswering() && hasTimeToAnswer;
    if (host.isAccepting() || isDraining) lastNeededMs = nowMs;
    if (nowMs - lastNeededMs >= gracePeriodMs) closed ??= host.closeNodes();
  } while (clock.monotonicMs() - startedMs < limitMs());

  // A program that has stopped its server and still listens is in charge of its own drain.
  const isInCharge = host.hasListener() && !host.isAccepting();
  const outcome = isInCharge ? "the signal is sent again" : "it ends now";
  writeLine(
    "warn",
    `Balsa: the process still runs ${limitMs() / 1000} s after SIGTERM, so ${outcome}. ${adviceFor(host)}`,
  );
  await Promise.race([closed ?? host.closeNodes(), pause(clock, closeTimeoutMs)]);
  if (isInCharge) host.repeatSignal();
  else host.exit();
}

function adviceFor(host: TerminatedProcess): string {
  if (host.wasUnhandled()) return "To end sooner or to drain for longer, stop its server in a listener for SIGTERM";
  const cause = host.isAccepting() ? "Its web server was not stopped" : "A request, stream or timer is still open";
  return `${cause}; for a longer drain, set \`shutdownTimeoutMs\` in replicate()`;
}

/** Like `sleep`, but lets the process end meanwhile. */
export function pause(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => clock.after(delayMs, resolve).unref?.());
}
