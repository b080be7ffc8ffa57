/**
 * The actual changes to watched keys, as observed on the replicas: which command changed which keys, and how.
 *
 * @module
 */
import type { KvMachine } from "../../../kv/machine/machine.ts";

/** The state of a key after a command. */
export interface TrueChange {
  readonly key: string;
  /** The key's value, or "" if the key was deleted. */
  readonly value: string;
  /** The key's version, or 0 if the key was deleted. */
  readonly version: number;
}

/** Records the changes of each command, as observed on the first replica that executes the command. */
export class WatchTruth {
  readonly #prefix: string;
  /** The changes of each command, by ascending index. Commands that changed nothing are omitted. */
  readonly #changes = new Map<number, readonly TrueChange[]>();
  #state = new Map<string, TrueChange>();
  #lastIndex = 0;

  /** Tracks the keys with this prefix. */
  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  /** The index of the last command that changed a watched key, or 0. */
  lastChange(isWatched: (key: string) => boolean): number {
    return [...this.#changes].findLast(([, changes]) => changes.some(({ key }) => isWatched(key)))?.[0] ?? 0;
  }

  /** Records that a store has just executed the command at `index`. */
  executed(machine: KvMachine, index: number): void {
    if (index <= this.#lastIndex) return;
    this.#lastIndex = index;
    const page = machine.query({
      kind: "range",
      prefix: this.#prefix,
      from: "",
      to: null,
      cursor: null,
      limit: 1_000,
      reverse: false,
      keysOnly: false,
    });
    if (!("kind" in page) || page.kind !== "range") return;
    const state = new Map(page.entries.map(({ key, value, version }) => [key, { key, value: String(value), version }]));
    const changes: TrueChange[] = [];
    for (const [key, entry] of state) {
      const former = this.#state.get(key);
      if (former?.version !== entry.version || former.value !== entry.value) changes.push(entry);
    }
    for (const key of this.#state.keys()) {
      if (!state.has(key)) changes.push({ key, value: "", version: 0 });
    }
    this.#state = state;
    if (changes.length > 0) this.#changes.set(index, changes);
  }

  /** A command's changes to watched keys. Empty for most commands. */
  at(index: number, isWatched: (key: string) => boolean): readonly TrueChange[] {
    return this.#changes.get(index)?.filter(({ key }) => isWatched(key)) ?? [];
  }

  /** The index of the first command at or after `from` that changed a watched key, or Infinity. */
  next(from: number, isWatched: (key: string) => boolean): number {
    for (const [index, changes] of this.#changes) {
      if (index >= from && changes.some(({ key }) => isWatched(key))) return index;
    }
    return Infinity;
  }

  /** The state of the watched keys after a command. */
  stateAfter(index: number, isWatched: (key: string) => boolean): readonly TrueChange[] {
    const state = new Map<string, TrueChange>();
    for (const [at, changes] of this.#changes) {
      if (at > index) break;
      for (const change of changes) {
        if (change.version === 0) state.delete(change.key);
        else state.set(change.key, change);
      }
    }
    return [...state.values()].filter(({ key }) => isWatched(key)).sort((left, right) => left.key < right.key ? -1 : 1);
  }
}
