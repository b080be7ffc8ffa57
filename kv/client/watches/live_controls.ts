/**
 * What an event stream needs of a collection's live query. It stands here so that the HTTP API loads no collections.
 *
 * @module
 */
import { Internals } from "../internals.ts";
import type { KeyCalls } from "../key_calls.ts";

/** One result of a live query. The readers of equal queries get the same object. */
export interface SharedResult {
  /** The JSON of `{ records }`, on one line. */
  readonly json: string;
}

/** Follows the results of a live query. It holds nothing before the first call of `next`. */
export interface LiveReader {
  /** As `WatchProgress.dueMs`, for the query's watch and reads. */
  dueMs(): number;
  /** Resolves with the latest result once that differs from the previous one, or with null after {@link close}. */
  next(): Promise<SharedResult | null>;
  /** Frees everything at once. It is idempotent. */
  close(): void;
}

/** The internal part of a live query. */
export interface LiveControls {
  readonly clerk: KeyCalls;
  /** Returns a further reader, so that one query can serve many responses. Only the query's signal also ends it. */
  open(): LiveReader;
}

export const liveControls: Internals<object, LiveControls> = new Internals("live");

/** Returns undefined for anything but a live query. */
export function liveControlsOf(value: unknown): LiveControls | undefined {
  return liveControls.of(Object(value));
}
