/**
 * A local copy of the keys with a prefix, which a watch keeps up to date.
 *
 * @module
 */
import { callKinds, checkOf } from "../checks.ts";
import { coreOf } from "../core.ts";
import { ClerkError } from "../errors.ts";
import type { Lifetime } from "../lifetime.ts";
import { fromJson } from "../json.ts";
import { type CallOptions, checkedTimeout } from "../options.ts";
import { progressOf, type Watch, type WatchEvent, type WatchOptions, withoutInternalKeys } from "./watch.ts";
import { copyOfValue, type Value, valuesEqual } from "../../values.ts";
import { quote } from "../../../raft/common/encoding/truncate.ts";
import { type Clock, SharedTimer, type Timer } from "../../../raft/common/ports/clock.ts";
import { messageOf } from "../../../raft/common/errors/errors.ts";
import { closeRejection } from "../../../raft/common/arguments.ts";

/** Settings of `Clerk.mirror`. `timeoutMs` limits the first read of the keys, and `signal` also closes the mirror. */
export interface MirrorOptions extends CallOptions {
  /**
   * Called after the mirror has changed, with the keys that were written or deleted. `previous` maps each of them to
   * the value that the mirror had before, or to undefined if it had none.
   */
  readonly onChange?: (keys: readonly string[], previous: ReadonlyMap<string, Value | undefined>) => void;
  /** Called when `isStale` has changed, unless the mirror or its Clerk was closed. */
  readonly onStale?: (isStale: boolean) => void;
}

/** The parts of a Clerk that a {@link Mirror} uses. */
interface MirrorClerk {
  readonly clock: Clock;
  watch(target: { readonly prefix: string }, options: WatchOptions): Watch;
}

/** A changed key, and its value before the change. */
type Replaced = readonly [key: string, was: Value | undefined];

const targetCheck = checkOf<{ prefix: string }>({ prefix: "string" }, { required: ["prefix"] });
const mirrorCheck = checkOf<MirrorOptions>({ onChange: "function", onStale: "function", ...callKinds });

/** How late the answer to a long poll may be, in milliseconds, before the mirror is stale. Covers a failover. */
const graceMs = 2_000;
/** Interval between two checks for {@link MirrorOptions.onStale}, in milliseconds. */
const checkMs = 500;

/** See `Clerk.mirror`. */
export async function openMirror(
  clerk: MirrorClerk,
  target: { readonly prefix: string },
  options: MirrorOptions,
): Promise<Mirror> {
  mirrorCheck.assert("mirror()", options, { target: [target, targetCheck] });
  const { signal } = options;
  const timeoutMs = checkedTimeout(options.timeoutMs ?? coreOf(clerk).defaultTimeoutMs);
  const { prefix } = target;
  const watch = withoutInternalKeys(clerk.watch({ prefix }, { snapshot: "first", ...signal && { signal } }));
  let isLate = false;
  const timer = timeoutMs === Infinity ? null : clerk.clock.after(timeoutMs, () => {
    isLate = true;
    void watch.return();
  });
  try {
    const { value } = await watch.next().catch((error) => isLate ? { value: undefined } : Promise.reject(error));
    if (value !== undefined && !isLate) return new Mirror(clerk, prefix, watch, value, options);
    const problem = `the keys were not read within ${timeoutMs} ms; check the servers, or raise timeoutMs`;
    throw new ClerkError("timeout", `Cannot mirror the prefix ${quote(prefix)}: ${problem}`);
  } finally {
    timer?.cancel();
  }
}

/**
 * A read-only map of the keys with a prefix; see `Clerk.mirror`. Reads are synchronous, and lag slightly behind the
 * store. The changes of a transaction appear together. While the cluster is unreachable, the mirror keeps its last
 * contents and reports {@link isStale}. Of a collection, it has only the records.
 */
export class Mirror implements Iterable<[string, Value]>, AsyncDisposable {
  readonly #clock: Clock;
  readonly #lifetime: Lifetime;
  readonly #prefix: string;
  readonly #watch: Watch;
  readonly #options: MirrorOptions;
  readonly #ended = new AbortController();
  readonly #following: Promise<void>;
  readonly #timer: Timer;
  #values = new Map<string, Value>();
  #wasStale = false;

  /**
   * Created by `Clerk.mirror`.
   *
   * @internal
   */
  constructor(clerk: MirrorClerk, prefix: string, watch: Watch, first: WatchEvent, options: MirrorOptions) {
    const { clock, lifetime } = coreOf(clerk);
    this.#prefix = prefix;
    this.#clock = clock;
    this.#lifetime = lifetime;
    this.#watch = watch;
    this.#options = options;
    this.#apply(first);
    this.#timer = SharedTimer.of(clock, checkMs, "unref").add(() => this.#reportStaleness());
    const stopListening = lifetime.server?.onGone(() => void watch.return());
    this.#following = this.#follow().finally(stopListening);
  }

  /**
   * Whether the mirror may have missed changes, because it has lost the cluster or has ended. It notices an outage within
   * about 12 seconds, and catches up by itself afterwards.
   */
  get isStale(): boolean {
    return this.#ended.signal.aborted || this.#clock.monotonicMs() > progressOf(this.#watch).dueMs + graceMs;
  }

  /**
   * Aborted when the mirror has ended. Its reason is a `ClerkError`, such as "closed" or "forbidden". A mirror that ends
   * without being closed also logs a warning.
   */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  /** The number of keys. */
  get size(): number {
    return this.#values.size;
  }

  /** Returns the value of a key, or undefined if it is missing. Bytes are copied. Throws for a key without the prefix. */
  get(key: string): Value | undefined {
    const value = this.#find(key);
    return value === undefined ? undefined : copyOfValue(value);
  }

  /** Returns the value of a key parsed as JSON, or null if it is missing; see `Clerk.getJson`. */
  getJson<Type = unknown>(key: string): Type | null {
    const value = this.#find(key);
    return value === undefined ? null : fromJson(key, { value, version: 1 });
  }

  /** Returns whether a key exists. */
  has(key: string): boolean {
    return this.#find(key) !== undefined;
  }

  /** Yields each key with its value, in no particular order. */
  *[Symbol.iterator](): IterableIterator<[string, Value]> {
    for (const [key, value] of this.#values) yield [key, copyOfValue(value)];
  }

  /** Stops following the store. The contents stay readable. */
  async close(): Promise<void> {
    await (closeRejection(arguments) ?? this.#watch.return());
    await this.#following;
  }

  /** Same as {@link close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** A key outside the prefix may exist in the store, so "missing" would be a wrong answer. */
  #find(key: string): Value | undefined {
    if (typeof key === "string" && key.startsWith(this.#prefix)) return this.#values.get(key);
    throw new ClerkError(
      "invalid",
      `Cannot read ${quote(key)} from the mirror of ${quote(this.#prefix)}: give the whole key, with that prefix`,
    );
  }

  async #follow(): Promise<void> {
    let reason: unknown = new ClerkError("closed", "The mirror was closed");
    try {
      let events: WatchEvent[] = [];
      for await (const event of this.#watch) {
        events.push(event);
        if (event.kind !== "snapshot" && !event.isLast) continue;
        this.#reportChanges(events.flatMap((one) => this.#apply(one)));
        events = [];
      }
    } catch (error) {
      reason = error;
    }
    this.#timer.cancel();
    this.#ended.abort(reason);
    if (reason instanceof ClerkError && ["closed", "aborted"].includes(reason.code)) return;
    this.#reportStaleness();
    // `onStale` alone would suggest an outage, from which a mirror recovers by itself.
    this.#lifetime.warn(`a mirror has ended, and keeps its last contents; open a new one. ${messageOf(reason)}`);
  }

  /** Applies an event, and returns what it has replaced. */
  #apply(event: WatchEvent): Replaced[] {
    if (event.kind === "snapshot") {
      return this.#replaceAll(new Map(event.entries.map(({ key, value }) => [key, value])));
    }
    const was = this.#values.get(event.key);
    if (event.kind === "put") this.#values.set(event.key, event.value);
    else this.#values.delete(event.key);
    return [[event.key, was]];
  }

  #replaceAll(after: Map<string, Value>): Replaced[] {
    const before = this.#values;
    this.#values = after;
    const changedKeys = [...new Set([...before.keys(), ...after.keys()])].filter((key) => {
      const was = before.get(key);
      const now = after.get(key);
      return was === undefined || now === undefined || !valuesEqual(was, now);
    });
    return changedKeys.map((key) => [key, before.get(key)]);
  }

  /** Reports the changes of one command or snapshot. */
  #reportChanges(replaced: readonly Replaced[]): void {
    if (replaced.length === 0) return;
    const previous = new Map<string, Value | undefined>();
    // A command may delete an expired key and write it again. The program has not seen the state in between.
    for (const [key, was] of replaced) if (!previous.has(key)) previous.set(key, was);
    this.#notify(this.#options.onChange, replaced.map(([key]) => key), previous);
  }

  #reportStaleness(): void {
    if (this.isStale === this.#wasStale) return;
    this.#wasStale = !this.#wasStale;
    this.#notify(this.#options.onStale, this.#wasStale);
  }

  /** Calls a callback of the program. Its failure must not stop the mirror. */
  #notify<Args extends unknown[]>(callback: ((...args: Args) => void) | undefined, ...args: Args): void {
    // The callback may be async, and an unhandled rejection would end the process.
    new Promise<void>((resolve) => resolve(callback?.(...args)))
      .catch((error) => this.#lifetime.reportFailure("clerkTaskFailed", "a callback of mirror() has thrown", error));
  }
}
