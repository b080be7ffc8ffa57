/**
 * One poll for all idle watches of a gateway. It asks only whether any of their keys has changed, with a query that
 * servers of every release answer. A watch then reads its own keys, so a false alarm costs only that read.
 *
 * @module
 */
import { type Check, maxChecks, type ReadRange, type TableAnswer, type TableQuery } from "../state/open_kv/messages.ts";
import { type Clock, sleep } from "../../raft/common/ports/clock.ts";

/** Polling interval for watched keys, in milliseconds. */
export const watchPollMs = 50;

/** The answer has this range, without entries, only if a check has failed. */
const emptyRange: ReadRange = { start: "", end: "", limit: 1, reverse: false };

/** An idle watch. */
interface Waiter {
  readonly seen: readonly Check[];
  readonly deadlineMs: number;
  resolve(mayHaveChanged: boolean): void;
}

/** The watches that share a query. */
interface Group {
  readonly waiters: Waiter[];
  readonly checks: Check[];
}

/** Polls for as long as any watch waits, with as few queries as their checks fit into. */
export class SharedPoll {
  readonly #read: (query: TableQuery) => Promise<TableAnswer>;
  readonly #clock: Clock;
  readonly #waiters = new Set<Waiter>();
  #isRunning = false;

  constructor(read: (query: TableQuery) => Promise<TableAnswer>, clock: Clock) {
    this.#read = read;
    this.#clock = clock;
  }

  /**
   * Resolves to true once a key may differ from `seen`, or to false at the first poll after `timeoutMs`. Rejects when
   * `signal` is aborted.
   */
  mayChange(seen: readonly Check[], timeoutMs: number, signal?: AbortSignal): Promise<boolean> {
    if (signal?.aborted) return Promise.reject(signal.reason);
    const { promise, resolve, reject } = Promise.withResolvers<boolean>();
    const waiter = { seen, deadlineMs: this.#clock.monotonicMs() + timeoutMs, resolve };
    const leave = (): void => {
      this.#waiters.delete(waiter);
      reject(signal?.reason);
    };
    signal?.addEventListener("abort", leave);
    this.#waiters.add(waiter);
    if (!this.#isRunning) void this.#run();
    return promise.finally(() => signal?.removeEventListener("abort", leave));
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#waiters.size > 0) {
      await sleep(this.#clock, watchPollMs);
      await Promise.all(groupsOf(this.#waiters).map((group) => this.#poll(group)));
    }
    this.#isRunning = false;
  }

  async #poll({ waiters, checks }: Group): Promise<void> {
    const mayHaveChanged = await this.#mayHaveChanged(checks);
    const nowMs = this.#clock.monotonicMs();
    for (const waiter of waiters) {
      if (!mayHaveChanged && nowMs < waiter.deadlineMs) continue;
      this.#waiters.delete(waiter);
      waiter.resolve(mayHaveChanged);
    }
  }

  async #mayHaveChanged(checks: readonly Check[]): Promise<boolean> {
    try {
      const { ranges } = await this.#read({ ranges: [emptyRange], unless: checks });
      return ranges.length > 0;
    } catch {
      // If the failure lasts, each watch meets it in its own read.
      return true;
    }
  }
}

function groupsOf(waiters: Iterable<Waiter>): Group[] {
  const groups: Group[] = [];
  for (const waiter of waiters) {
    let group = groups.at(-1);
    if (group === undefined || group.checks.length + waiter.seen.length > maxChecks) {
      group = { waiters: [], checks: [] };
      groups.push(group);
    }
    group.waiters.push(waiter);
    group.checks.push(...waiter.seen);
  }
  return groups;
}
