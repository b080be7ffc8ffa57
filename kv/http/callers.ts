/**
 * Keeps one Clerk for each access token in use. Also limits the requests, streams and body bytes that HTTP clients may
 * have in flight.
 *
 * A *caller* stands for all clients that send the same token. A token is *proven* once a request with it has succeeded.
 * Until then, it may be an attacker's guess.
 *
 * @module
 */
import { Problem } from "./replies.ts";
import type { Clerk } from "../client/clerk.ts";
import { coreOf } from "../client/core.ts";
import type { ShardClerk } from "../shards/client/clerk.ts";

const mebibyte = 1024 * 1024;

/** The maximum of each resource that can be in use at once: for one token, and for all tokens together. */
export const httpLimits = {
  requests: { each: 2_048, all: 4_096, what: "requests in flight" },
  /** Watches, and requests that wait for a lock or a change. A watch buffers at most `clerkWatchBytes` of changes. */
  streams: { each: 256, all: 1_024, what: "watches and waiting requests" },
  bodyBytes: { each: 32 * mebibyte, all: 64 * mebibyte, what: "bytes of large request bodies in flight" },
} as const;

type Resource = keyof typeof httpLimits;
type Usage = Record<Resource, number>;

const noUsage = (): Usage => ({ requests: 0, streams: 0, bodyBytes: 0 });

/** Tracks one caller's usage of the resources in {@link httpLimits}. Also updates the total usage of all callers. */
export class Budget {
  readonly #own = noUsage();
  readonly #all: Usage;

  constructor(all: Usage) {
    this.#all = all;
  }

  /** Whether no request or stream is in flight. */
  get isIdle(): boolean {
    return this.#own.requests === 0 && this.#own.streams === 0;
  }

  /** Reserves an amount of a resource, or throws if that would exceed a limit. */
  take(resource: Resource, amount = 1): void {
    const { each, all, what } = httpLimits[resource];
    const isOwn = this.#own[resource] + amount > each;
    if (isOwn || this.#all[resource] + amount > all) {
      const limit = isOwn ? `${each} ${what} per access token` : `${all} ${what}`;
      throw new Problem("overloaded", `Cannot serve the request: the limit is ${limit}; retry, or use another node`);
    }
    this.release(resource, -amount);
  }

  /** Frees an amount that {@link take} has reserved. */
  release(resource: Resource, amount = 1): void {
    this.#own[resource] -= amount;
    this.#all[resource] -= amount;
  }
}

/** All clients that send the same token, or all clients that send none. */
export class Caller extends Budget {
  readonly clerk: Clerk | ShardClerk;
  /** Whether a request has succeeded, which shows that the token is not a guess. */
  isProven = false;

  constructor(clerk: Clerk | ShardClerk, all: Usage) {
    super(all);
    this.clerk = clerk;
    // Concurrent requests have no order to keep, and must not wait for each other.
    coreOf(clerk).order.disable();
  }

  /** Ends its watches, and each later one as soon as it has started. Other requests still work. */
  endStreams(): void {
    coreOf(this.clerk).lifetime.intake.end();
  }
}

/** The callers, keyed by token; "" stands for no token. */
export class Callers {
  readonly #connect: (token: string) => Clerk | ShardClerk;
  readonly #maxCallers: number;
  /** In order of creation. */
  readonly #callers = new Map<string, Caller>();
  readonly #usage = noUsage();
  readonly #unproven = new Budget(this.#usage);
  #areStreamsEnded = false;
  #isClosed = false;

  constructor(connect: (token: string) => Clerk | ShardClerk, maxCallers: number) {
    this.#connect = connect;
    this.#maxCallers = maxCallers;
  }

  /**
   * Returns the caller with this token. Call `take("requests")` on the result before the next `await`. Otherwise the
   * `Caller` counts as idle, so it may be evicted and its Clerk closed.
   */
  get(token: string): Caller {
    let caller = this.#callers.get(token);
    if (caller !== undefined) return caller;
    if (this.#isClosed) throw new Problem("closed", "Cannot serve the request: the API is closed; use another node");
    if (this.#callers.size >= this.#maxCallers) this.#evict();
    caller = new Caller(this.#connect(token), this.#usage);
    this.#callers.set(token, caller);
    if (this.#areStreamsEnded) caller.endStreams();
    return caller;
  }

  /**
   * Returns the budget to charge while a request's body is being read. All unproven tokens share one budget, and get no
   * Clerk until the body has arrived. Otherwise, stalled uploads with invented tokens could occupy every Clerk.
   */
  uploadBudget(token: string): Budget {
    const caller = this.#callers.get(token);
    return caller?.isProven ? caller : this.#unproven;
  }

  /** Whether requests are in flight. A watch counts only until it has started. */
  get hasRequests(): boolean {
    return this.#usage.requests > 0;
  }

  /** Calls {@link Caller.endStreams} on all present and future callers. */
  endStreams(): void {
    this.#areStreamsEnded = true;
    for (const caller of this.#callers.values()) caller.endStreams();
  }

  /** Closes all Clerks, which ends their requests and watches. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#callers.values()].map(({ clerk }) => clerk.close()));
  }

  /**
   * Removes one idle caller and closes its Clerk. Prefers an unproven caller, so that requests with invalid tokens do
   * not evict the callers with valid tokens.
   */
  #evict(): void {
    const idle = [...this.#callers].filter(([, { isIdle }]) => isIdle);
    const [token, caller] = idle.find(([, { isProven }]) => !isProven) ?? idle[0] ?? [];
    if (token === undefined || caller === undefined) {
      const reason = `${this.#maxCallers} other access tokens are in use`;
      throw new Problem("overloaded", `Cannot serve the request: ${reason}; retry, or use another node`);
    }
    this.#callers.delete(token);
    void caller.clerk.close();
  }
}
