/**
 * Remembers where each kind of command lies in the log, while a start reads the log anyway. Whoever then looks for a
 * rare kind need not read a long log again. The first two bytes of a command, its *head*, stand for its kind.
 *
 * @module
 */
import type { LogIndex } from "../core/types.ts";

/** Consecutive entries. It is empty if `first` exceeds `last`. */
export interface Span {
  first: LogIndex;
  last: LogIndex;
}

/** The first and last index of each head. Overwritten entries still count. */
export class CommandSpans {
  readonly #seenAfter: LogIndex;
  readonly #spans = new Map<number, Span>();

  /** The commands up to `seenAfter` will not be added. */
  constructor(seenAfter: LogIndex) {
    this.#seenAfter = seenAfter;
  }

  /** Records a command. */
  add(index: LogIndex, command: Uint8Array): void {
    const head = (command[0] ?? 0) << 8 | (command[1] ?? 0);
    const span = this.#spans.get(head);
    if (span === undefined) return void this.#spans.set(head, { first: index, last: index });
    span.first = Math.min(span.first, index);
    span.last = Math.max(span.last, index);
  }

  /** Returns a span that contains every command after `after` whose head is wanted. */
  spanOf(isWanted: (head: Uint8Array) => boolean, after: LogIndex): Span {
    let first = after < this.#seenAfter ? 0 : Infinity;
    let last = this.#seenAfter;
    for (const [head, span] of this.#spans) {
      if (!isWanted(Uint8Array.of(head >> 8, head))) continue;
      first = Math.min(first, span.first);
      last = Math.max(last, span.last);
    }
    return { first: Math.max(first, after + 1), last };
  }
}
