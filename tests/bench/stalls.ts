/**
 * Measures how long work blocks the event loop. During such a stall no timer fires, so a node sends no heartbeats.
 *
 * @module
 */

/**
 * Returns a function that runs one phase of a benchmark. That function prints the phase's duration, its longest stall
 * (the longest gap between two ticks of a 1 ms timer), and the number of elections.
 */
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
