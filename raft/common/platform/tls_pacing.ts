/**
 * Spreads TLS handshakes over turns of the event loop, because each takes milliseconds of CPU time.
 *
 * @module
 */
import { setImmediate, setTimeout } from "node:timers";

/** The number of connections that a process may start in one turn of the event loop. */
const dialsPerTurn = 4;
/** The callbacks of the connections that wait for their turn, oldest first. */
const waitingDials = new Set<() => void>();
let isTurnScheduled = false;

/**
 * Resolves when a connection may be started, or rejects with the signal's reason. Each turn also advances the
 * handshakes in progress, so the process starts no more than it can finish. If a thousand of its clients started at
 * once, their handshakes would all be slow, time out, and start again.
 */
export function turnToDial(signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const end = (): void => {
      waitingDials.delete(end);
      signal?.removeEventListener("abort", end);
      if (signal?.aborted) reject(signal.reason);
      else resolve();
    };
    signal?.addEventListener("abort", end);
    waitingDials.add(end);
    if (!isTurnScheduled) setImmediate(startDials);
    isTurnScheduled = true;
  });
}

function startDials(): void {
  let left = dialsPerTurn;
  for (const start of waitingDials) {
    start();
    left--;
    if (left === 0) break;
  }
  isTurnScheduled = waitingDials.size > 0;
  if (isTurnScheduled) afterIo(startDials);
}

/**
 * Continues a long series of steps once sockets have had their turn. `setImmediate` would not do: while such callbacks
 * follow each other, Deno 2.9 polls its sockets only about every sixty turns, so heartbeats would wait for seconds.
 */
export function afterIo(callback: () => void): void {
  setTimeout(callback);
}
