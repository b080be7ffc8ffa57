/**
 * A burst: calls of one Clerk on a few keys, which nobody awaits before the next is made.
 *
 * @module
 */
import { ClerkError } from "../../../kv/mod.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import type { AnyClerk } from "../queues/store.ts";
import { type EndedCall, separator, type Step } from "./history.ts";

/** The first two keys share the shard that moves. The others have tags of their own. */
const names = ["{q}0", "{q}1", "{r}", "{s}"];

/** All Clerks increment this key, so that it changes between two reads of one of them. */
const counterKey = "{q}counter";

/** Repeated kinds are drawn more often. */
export const callKinds = [
  ...["put", "put", "append", "append", "append", "get", "get", "get", "stale", "delete", "txn", "txnWithReads"],
  ...["getMany", "range", "count", "update", "deletePrefix", "increment", "getCounter"],
] as const;

export type CallKind = typeof callKinds[number];

/** How a burst makes its calls. */
export interface BurstOptions {
  readonly clerk: AnyClerk;
  readonly random: SeededRandom;
  /** No other burst has keys with this prefix. */
  readonly prefix: string;
  readonly timeoutsMs: readonly number[];
  /** Whether a stale read may miss the Clerk's writes, because no leader may be reachable. */
  readonly mayLag: boolean;
  readonly onFailure: (error: ClerkError) => void;
}

export class Burst {
  /** The calls, in the order in which they were made. */
  readonly calls: Promise<EndedCall>[] = [];
  /** What each call has found in the shared counter; it has gaps. */
  readonly counts: number[] = [];
  readonly #options: BurstOptions;
  readonly #keys: readonly string[];

  constructor(options: BurstOptions) {
    this.#options = options;
    this.#keys = names.map((name) => options.prefix + name);
  }

  /** Makes a call, and does not wait for it. */
  call(kind: CallKind, timeoutMs = this.#options.random.pick(this.#options.timeoutsMs)): void {
    const key = this.#options.random.pick(this.#keys);
    const at = this.calls.length;
    const name = `#${at} ${kind} ${key.slice(this.#options.prefix.length)}`;
    const [writes, reading] = this.#start(kind, key, at, { timeoutMs });
    const done = (reads: Step[]): EndedCall => ({
      name,
      outcome: "done",
      steps: [...writes, ...reads],
      callsMeanwhile: kind === "range" || kind === "count" ? this.calls.length - at - 1 : 0,
      followsRanges: kind === "deletePrefix",
    });
    this.calls.push(reading.then(done, (error) => {
      if (!(error instanceof ClerkError)) throw error;
      this.#options.onFailure(error);
      // It works in several steps, and may have deleted some keys whatever the code.
      const isUnknown = error.code === "unknown" || kind === "deletePrefix";
      return { name, outcome: isUnknown ? "unknown" : "notDone", steps: writes };
    }));
  }

  /** Returns the writes of a new call, and what it reads after them. */
  #start(kind: CallKind, key: string, at: number, limits: { timeoutMs: number }): [Step[], Promise<Step[]>] {
    const { clerk, prefix, mayLag } = this.#options;
    const keys = this.#keys;
    const pair = keys.slice(0, 2);
    const token = String(at);
    const value = token + separator;
    const nothing = (): Step[] => [];
    const read = (key: string, found: unknown): Step => ({ kind: "read", key, value: String(found ?? "") });
    const count = (found: unknown): Step[] => {
      this.counts[at] = Number(found);
      return [];
    };
    const appends = pair.map((key) => ({ kind: "append", key, token, value } as const));
    const operations = pair.map((key) => ({ kind: "append", key, value } as const));
    switch (kind) {
      case "put":
      case "append":
        return [[{ kind, key, token }], clerk[kind](key, value, limits).then(nothing)];
      case "delete":
        return [[{ kind, key }], clerk.delete(key, limits).then(nothing)];
      case "deletePrefix":
        return [keys.map((key) => ({ kind: "delete", key })), clerk.deletePrefix(prefix, limits).then(nothing)];
      case "update": {
        const updating = clerk.update(key, (old) => `${old ?? ""}${value}`, limits);
        return [[{ kind: "append", key, token }], updating.then(nothing)];
      }
      case "txn":
        return [appends, clerk.txn({ then: operations }, limits).then(nothing)];
      case "txnWithReads": {
        const then = [...operations, ...pair.map((key) => ({ kind: "get", key } as const))];
        const reading = clerk.txn({ then }, limits).then(({ results }) =>
          results.slice(pair.length).map((result, at) => read(pair[at] ?? "", "value" in result ? result.value : "?;"))
        );
        return [appends, reading];
      }
      case "get":
        return [[], clerk.get(key, limits).then((found) => [read(key, found)])];
      case "stale": {
        const reading = clerk.get(key, { ...limits, consistency: "stale" });
        return [[], reading.then((found) => [{ kind: "read", key, value: found, mayLag }])];
      }
      case "getMany":
        return [[], clerk.getMany(keys, limits).then((found) => keys.map((key, at) => read(key, found[at]?.value)))];
      case "range": {
        const reading = clerk.range({ prefix, ...limits }).then(({ entries, cursor }) =>
          // A short page says nothing about the keys after its cursor.
          keys.filter((key) => cursor === null || entries.some((entry) => entry.key >= key))
            .map((key) => read(key, entries.find((entry) => entry.key === key)?.value))
        );
        return [[], reading];
      }
      case "count":
        return [[], clerk.count({ prefix, ...limits }).then((count) => [{ kind, keys, count }])];
      case "increment":
        return [[], clerk.increment(counterKey, 1, limits).then(count)];
      case "getCounter":
        return [[], clerk.get(counterKey, limits).then(count)];
    }
  }
}
