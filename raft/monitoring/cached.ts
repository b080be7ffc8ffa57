/**
 * Caches the result of an expensive asynchronous call for a short time.
 *
 * @module
 */
import type { Clock } from "../ports/clock.ts";

/**
 * For answers that many may ask for, and that cost something: returns a function that calls `read`, and returns the same promise
 * until `lifetimeMs` after it has settled. A null is not kept.
 */
export function cachedFor<Value>(
  lifetimeMs: number,
  clock: Clock,
  read: () => Promise<Value> | null,
): () => Promise<Value> | null {
  let latest: Promise<Value> | null = null;
  let endMs = 0;
  return () => {
    if (latest !== null && clock.monotonicMs() < endMs) return latest;
    latest = read();
    endMs = Infinity;
    const settled = (): void => void (endMs = clock.monotonicMs() + lifetimeMs);
    latest?.then(settled, settled);
    return latest;
  };
}
