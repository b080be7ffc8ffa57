/**
 * Measures how long work keeps a process from its timers, and therefore a node from its heartbeats.
 *
 * @module
 */

/** Returns a function that runs a phase, and prints its duration and the longest pause of a 1 ms interval. */
export function phasesOf(termOf: () => number): (name: string, work: () => Promise<unknown>) => Promise<void> {
  return async (name, work) => {
    const [startedMs, term] = [performance.now(), termOf()];
    let [lastMs, longestMs] = [startedMs, 0];
    const interval = setInterval(() => {
      longestMs = Math.max(longestMs, performance.now() - lastMs);
      lastMs = performance.now();
    }, 1);
    await work().finally(() => clearInterval(interval));
    const seconds = (performance.now() - startedMs) / 1000;
    const elections = termOf() - term;
    console.log(
      `${name.padEnd(36)}${seconds.toFixed(2)} s, longest stall ${longestMs.toFixed(1)} ms, ${elections} elections`,
    );
  };
}
