/**
 * Resolves host names for all connections of a process.
 *
 * A DNS lookup cannot be cancelled, and occupies a thread of the pool that also runs fsync. If every dial (connection
 * attempt) started its own lookup, an unresponsive name server would fill that pool and stall the log. So the resolver
 * runs one lookup at a time for each name, and only a few in total. It caches the last successful answer for each name,
 * even one that arrives after the dial has timed out. The cached answer is used whenever a new lookup is slow or fails.
 *
 * Cached answers have no time to live (TTL), because the operating system does not report one. Instead, each dial
 * requests a new lookup.
 *
 * @module
 */
import type { Clock } from "../ports/clock.ts";
import { describeSocketError, type Resolution } from "../ports/network.ts";
import { isError } from "../errors/errors.ts";

/**
 * A lookup timeout, in milliseconds, for callers that do not retry. It is long enough for a lookup to wait 5 s for each
 * of two dead name servers and then get an answer from a third.
 */
export const slowLookupMs = 12_000;

/** How long a dial waits for a lookup before it uses the cached answer, in milliseconds from the lookup's start. */
const graceMs = 200;

/**
 * A queued lookup is dropped if the last dial stopped waiting for it more than this many milliseconds ago. Nobody needs
 * its answer, and a running lookup would delay the exit of the process.
 */
const abandonedMs = 10_000;

/** Maximum number of remembered names. Beyond it, the least recently used name is forgotten. */
const maxNames = 4_096;

/** Options of a {@link Resolver}. */
interface ResolverOptions {
  /** Asks the operating system for the IP addresses of a name, in order of preference. */
  readonly lookup: (hostname: string) => Promise<readonly string[]>;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Maximum number of lookups in flight. */
  readonly maxLookups: number;
}

/** What is known about one name. */
interface Name {
  /** The last successful answer; empty if there was none. */
  ips: readonly string[];
  /** When the pending lookup was requested, in monotonic milliseconds; null if there is none. */
  pendingSinceMs: number | null;
  /** When a dial last stopped waiting, in monotonic milliseconds. */
  wantedMs: number;
  /** Called when the pending lookup ends. The argument is the reason for the failure, or "" on success. */
  readonly waiters: Set<(problem: string) => void>;
}

/** Shares, limits and caches DNS lookups. */
export class Resolver {
  readonly #options: ResolverOptions;
  /** Least recently used first. */
  readonly #names = new Map<string, Name>();
  /**
   * Tasks that wait for a thread. A task is urgent if a dial cannot proceed without it. The others only refresh a
   * cached answer.
   */
  readonly #urgent: (() => Promise<void>)[] = [];
  readonly #refreshes: (() => Promise<void>)[] = [];
  #running = 0;

  constructor(options: ResolverOptions) {
    this.#options = options;
  }

  /**
   * Returns the IP addresses of a name. Rejects if the lookup fails and there is no cached answer, or if `signal` is
   * aborted.
   */
  resolve(hostname: string, signal?: AbortSignal): Promise<Resolution> {
    const { clock } = this.#options;
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const name = this.#use(hostname);
      const stopWaiting = (): void => {
        timer?.cancel();
        name.waiters.delete(finish);
        name.wantedMs = clock.monotonicMs();
        signal?.removeEventListener("abort", onAbort);
      };
      const onAbort = (): void => {
        stopWaiting();
        reject(signal?.reason);
      };
      const finish = (problem: string): void => {
        stopWaiting();
        if (name.ips.length > 0) resolve({ ips: name.ips, problem });
        else reject(new Error(problem));
      };
      const waitedMs = name.pendingSinceMs === null ? 0 : clock.monotonicMs() - name.pendingSinceMs;
      const timer = name.ips.length === 0
        ? null
        : clock.after(graceMs - waitedMs, () => finish(`the DNS lookup of ${hostname} has not answered yet`));
      name.waiters.add(finish);
      signal?.addEventListener("abort", onAbort, { once: true });
      if (name.pendingSinceMs !== null) return;
      name.pendingSinceMs = clock.monotonicMs();
      (name.ips.length === 0 ? this.#urgent : this.#refreshes).push(() => this.#lookUp(hostname, name));
      this.#startNext();
    });
  }

  /**
   * Queues a task that makes its own DNS lookup. While the task runs, it counts towards `maxLookups`. The task must not
   * reject.
   */
  schedule(task: () => Promise<void>): void {
    this.#urgent.push(task);
    this.#startNext();
  }

  #use(hostname: string): Name {
    const name = this.#names.get(hostname) ?? { ips: [], pendingSinceMs: null, wantedMs: 0, waiters: new Set() };
    this.#names.delete(hostname);
    this.#names.set(hostname, name);
    const [oldest = ""] = this.#names.keys();
    if (this.#names.size > maxNames) this.#names.delete(oldest);
    return name;
  }

  #startNext(): void {
    if (this.#running >= this.#options.maxLookups) return;
    const task = this.#urgent.shift() ?? this.#refreshes.shift();
    if (task === undefined) return;
    this.#running++;
    void task().finally(() => {
      this.#running--;
      this.#startNext();
    });
  }

  async #lookUp(hostname: string, name: Name): Promise<void> {
    const { lookup, clock } = this.#options;
    let problem = "";
    try {
      if (name.waiters.size === 0 && clock.monotonicMs() - name.wantedMs > abandonedMs) return;
      const ips = [...new Set(await lookup(hostname))];
      if (ips.length === 0) throw new Error("the name has no address");
      name.ips = ips;
    } catch (error) {
      // "No such name" does not erase the cached answer, because some name servers report an outage that way.
      problem = describeLookupError(hostname, error);
    } finally {
      name.pendingSinceMs = null;
    }
    for (const finish of [...name.waiters]) finish(problem);
  }
}

/** Returns why a lookup failed, as a sentence fragment. */
export function describeLookupError(hostname: string, error: unknown): string {
  const code = isError(error) && "code" in error ? String(error.code) : "";
  const reason = /NOTFOUND|NODATA|NONAME/.test(code)
    ? "no such name; check its spelling and its DNS record"
    : /AGAIN|TIMEOUT|SERVFAIL|REFUSED/.test(code)
    ? "the name server does not answer or has failed"
    : describeSocketError(error);
  return `the DNS lookup of ${hostname} failed: ${reason}`;
}
