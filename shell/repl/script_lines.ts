/**
 * The lines of a script, with a preview of those that have arrived but have not run yet.
 *
 * @module
 */
import { realClock } from "../../raft/internal.ts";

/** How long a preview waits for input, in milliseconds. The writer of a pipe may itself be waiting for an answer. */
const previewTimeoutMs = 200;

/** A preview ends after this many characters. */
const maxPreviewLength = 64 * 1024;

/** Yields each line of its source once, whether or not it was previewed. */
export class ScriptLines implements AsyncIterable<string> {
  readonly #source: AsyncGenerator<string>;
  readonly #previewed: Promise<IteratorResult<string>>[] = [];

  constructor(source: AsyncGenerator<string>) {
    this.#source = source;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<string> {
    try {
      for (;;) {
        const next = await (this.#previewed.shift() ?? this.#source.next());
        if (next.done) return;
        yield next.value;
      }
    } finally {
      // Not awaited, because it queues behind a read that a preview has left pending.
      this.#source.return(undefined).catch(() => {});
    }
  }

  /** Yields the following lines without consuming them. A failed read is thrown only when its line is consumed. */
  async *preview(): AsyncGenerator<string> {
    const timeout = Promise.withResolvers<null>();
    const timer = realClock.after(previewTimeoutMs, () => timeout.resolve(null));
    using _timer = { [Symbol.dispose]: () => timer.cancel() };
    for (let at = 0, length = 0; length < maxPreviewLength; at++) {
      this.#previewed[at] ??= this.#source.next();
      const next = await Promise.race([this.#previewed[at], timeout.promise]).catch(() => null);
      if (!next || next.done) return;
      length += next.value.length + 1;
      yield next.value;
    }
  }
}
