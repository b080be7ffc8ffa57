/**
 * Checks the events that one watcher receives against the actual changes. Each change must arrive exactly once and in
 * order, and the changes of one log entry must be grouped together.
 *
 * @module
 */
import type { WatchEvent } from "../../../kv/client/watches/watch.ts";
import type { TrueChange, WatchTruth } from "./watch_truth.ts";

export class WatchChecker {
  /** All changes below this index were delivered. It is null until the watch has started. */
  position: number | null = null;
  readonly #truth: WatchTruth;
  readonly #isWatched: (key: string) => boolean;
  /** The changes received so far from a log entry whose last change has not arrived yet. */
  #group: TrueChange[] = [];

  constructor(truth: WatchTruth, isWatched: (key: string) => boolean) {
    this.#truth = truth;
    this.#isWatched = isWatched;
  }

  /** Records that a watch starts or resumes at this position. */
  begin(position: number): void {
    this.position = position;
    // A partially delivered entry is delivered again in full.
    this.#group = [];
  }

  /** Whether all changes so far were delivered. */
  get isUpToDate(): boolean {
    return this.position !== null && this.position > this.#truth.lastChange(this.#isWatched);
  }

  /** Checks an event that the watcher received. Returns the problem, or null. */
  check(event: WatchEvent): string | null {
    if (event.kind === "snapshot") {
      const entries = event.entries.map(({ key, value, version }) => ({ key, value: String(value), version }));
      const missed = event.index + 1 < (this.position ?? 0);
      this.begin(event.index + 1);
      if (missed) return `a snapshot of index ${event.index} is older than events that were already delivered`;
      return this.#compare(
        `the snapshot of index ${event.index}`,
        entries,
        this.#truth.stateAfter(event.index, this.#isWatched),
      );
    }
    const { index, isLast } = event;
    const position = this.position ?? index;
    if (index < position) return `a change of index ${index} arrived after index ${position - 1} was already delivered`;
    const expected = this.#truth.next(position, this.#isWatched);
    if (index !== expected) {
      return `a change of index ${index} arrived, but the next change should have index ${expected}`;
    }
    this.position = index;
    this.#group.push(
      event.kind === "delete"
        ? { key: event.key, value: "", version: 0 }
        : { key: event.key, value: String(event.value), version: event.version },
    );
    if (!isLast) return null;
    const group = this.#group;
    this.begin(index + 1);
    return this.#compare(`the delivered group of index ${index}`, group, this.#truth.at(index, this.#isWatched));
  }

  #compare(what: string, delivered: readonly TrueChange[], truth: readonly TrueChange[]): string | null {
    const text = (changes: readonly TrueChange[]): string =>
      changes.map((change) => JSON.stringify(change)).sort().join();
    return text(delivered) === text(truth) ? null : `${what} is ${text(delivered)}, but should be ${text(truth)}`;
  }
}
