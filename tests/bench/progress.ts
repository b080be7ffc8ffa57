/**
 * Shows what a benchmark is doing. Standard output has only the results.
 *
 * @module
 */

/** Names a step that begins now. */
export function showStep(step: string): void {
  console.error(`[${Math.round(performance.now() / 1000)} s] ${step}`);
}
