/**
 * The adapter for express-rate-limit. A client's window starts with its first request, and is the TTL of its counter.
 *
 * @module
 */
import { type AdapterOptions, checkedPrefix, read, validTtl } from "./common.ts";
import type { KeyCalls } from "../client/key_calls.ts";

/** The methods that express-rate-limit requires of a store. */
export interface RateLimitStore {
  /** Counts a request of a client. */
  increment(key: string): Promise<{ totalHits: number; resetTime: Date }>;
  /** Takes back one request. */
  decrement(key: string): Promise<void>;
  /** Ends a client's window. */
  resetKey(key: string): Promise<void>;
}

/** Returns the `store` for `rateLimit({ store })`. Each limiter needs its own prefix; the default is "limits/". */
export function rateLimitStore(clerk: KeyCalls, options: AdapterOptions = {}): RateLimitStore {
  const prefix = checkedPrefix("rateLimitStore()", clerk, options, "limits/");
  let ttlMs = 60_000;
  const usage = async (key: string, totalHits: number) => {
    const remainingMs = await clerk.ttl(prefix + key) ?? 0;
    return { totalHits, resetTime: new Date(Date.now() + remainingMs) };
  };
  const store = {
    prefix,
    init: ({ windowMs }: { windowMs: number }) => void (ttlMs = validTtl(windowMs)),
    async get(key: string) {
      const hits = await read(clerk, prefix + key);
      return hits === null ? undefined : await usage(key, Number(hits));
    },
    increment: async (key: string) => await usage(key, await clerk.increment(prefix + key, 1, { ttlMs })),
    async decrement(key: string) {
      // A request may outlast its window, and a negative count would raise the limit of the next one.
      if (await read(clerk, prefix + key) === null) return;
      await clerk.transaction({
        compare: [{ key: prefix + key, value: "0" }],
        else: [{ kind: "increment", key: prefix + key, by: -1, ttlMs }],
      });
    },
    resetKey: async (key: string) => void await clerk.delete(prefix + key),
  };
  return store;
}
