/**
 * A watch whose values are parsed as JSON. It is no generator, because closing one would wait for its next event.
 *
 * @module
 */
import { type JsonEntry, jsonEntryOf } from "../json.ts";
import { type Watch, type WatchEvent, withoutInternalKeys } from "../watches/watch.ts";

/** A {@link WatchEvent} with parsed values. */
export type JsonWatchEvent<Type = unknown> =
  | JsonEntry<Type> & { readonly kind: "put"; readonly index: number; readonly isLast: boolean }
  | Extract<WatchEvent, { readonly kind: "delete" }>
  | { readonly kind: "snapshot"; readonly entries: readonly JsonEntry<Type>[]; readonly index: number };

/** See `JsonCalls.watchJson`. */
export class JsonWatch<Type = unknown> implements AsyncIterableIterator<JsonWatchEvent<Type>>, AsyncDisposable {
  /** Resolves when the watch has started. The result is the first index from which the watch reports changes. */
  readonly started: Promise<number>;
  readonly #watch: Watch;

  /**
   * Created by `JsonCalls.watchJson`.
   *
   * @internal
   */
  constructor(watch: Watch) {
    this.#watch = withoutInternalKeys(watch);
    this.started = watch.started;
  }

  /** Returns the next event. On failure, rejects with a `ClerkError` and closes the watch. */
  async next(): Promise<IteratorResult<JsonWatchEvent<Type>, undefined>> {
    const result = await this.#watch.next();
    if (result.done) return result;
    try {
      return { done: false, value: jsonEventOf<Type>(result.value) };
    } catch (error) {
      // A `for await` loop does not close an iterator that throws.
      await this.return();
      throw error;
    }
  }

  /** Closes the watch. */
  async return(): Promise<IteratorResult<JsonWatchEvent<Type>, undefined>> {
    await this.#watch.return();
    return { done: true, value: undefined };
  }

  /** Returns the watch itself. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Closes the watch. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }
}

function jsonEventOf<Type>(event: WatchEvent): JsonWatchEvent<Type> {
  switch (event.kind) {
    case "put":
      return { ...event, ...jsonEntryOf<Type>(event, "watch") };
    case "delete":
      return event;
    case "snapshot":
      return { ...event, entries: event.entries.map((entry) => jsonEntryOf<Type>(entry, "watch")) };
  }
}
