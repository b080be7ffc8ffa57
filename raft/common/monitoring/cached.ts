/**
 * Caches the result of an expensive asynchronous call for a short time.
 *
 * @module
 */
import type { Clock } from "../ports/clock.ts";

/**
 * Returns a function that calls `read` and caches its promise, so that concurrent callers share one call. The cached
 * promise expires `lifetimeMs` after it settles. If `read` returns null instead of a promise, nothing is cached.
 */
export function cachedFor<Value>(
  lifetimeMs: number,
  clock: Clock,
  read: () => Promise<Value> | null,
): () => Promise<Value> | null {
  let latest: Promise<Value> | null = null;
  let expiresMs = 0;
  return () => {
    if (latest !== null && clock.monotonicMs() < expiresMs) return latest;
    latest = read();
    expiresMs = Infinity;
    const settled = (): void => {
      expiresMs = clock.monotonicMs() + lifetimeMs;
    };
    latest?.then(settled, settled);
    return latest;
  };
}
