/**
 * Undoes a command's changes to its *own objects*. These are the objects that the command assigns to the state, but did
 * not read from the state. After such an assignment, the command keeps working on the original object, and the state
 * gets a copy only when the command ends. This module then resets the original to the contents that it had at the time
 * of the assignment.
 *
 * The reason is that the object may be a constant of the program, as in `state.settings = defaults`. A later
 * `state.settings.theme = …` in the same command changes `defaults`. Without the reset, that constant would then differ
 * between the node that ran the command and the other nodes.
 *
 * @module
 */
import { entriesOf, restore } from "./container.ts";
import { type Alteration, assignOpaque, copyOpaque, isOpaque, maxDepth, type Place, proxyKey } from "./copy.ts";

type Entries = readonly (readonly [unknown, unknown])[];

/**
 * After an object is reset, one of its reset properties is watched ({@link onFirstRead}): if the program reads that
 * property later, a warning is reported. Setting up a watch takes several microseconds, so each `report` callback (see
 * the constructor of {@link OwnObjects}) gets at most this many watched objects.
 */
const maxWatched = 1000;
const watched = new WeakMap<object, number>();

/** The objects of one command. */
export class OwnObjects {
  /** The function that resets each object. */
  readonly #resets = new Map<object, () => void>();
  readonly #isFromState: (value: object) => boolean;
  readonly #report: ((alteration: Alteration) => void) | null;

  /** `report` is called if the program later uses a property that was reset. */
  constructor(isFromState: (value: object) => boolean, report: ((alteration: Alteration) => void) | null) {
    this.#isFromState = isFromState;
    this.#report = report;
  }

  /** Records the contents of an object, recursively. */
  record(value: object, place: Place): void {
    // Objects that are nested deeper than `maxDepth` are rejected when the command finishes.
    if (place.depth > maxDepth || this.#resets.has(value)) return;
    // Objects that the command found in the state are not reset: their changes belong to the state.
    if (this.#isFromState(value) || Reflect.get(value, proxyKey) !== undefined) return;
    if (isOpaque(value)) {
      const before = copyOpaque(value);
      this.#resets.set(value, () => assignOpaque(value, before));
      return;
    }
    const all = entriesOf(value);
    this.#resets.set(value, () => this.#reset(value, all, place));
    for (const [key, inner] of all) {
      if (typeof inner === "object" && inner !== null) {
        this.record(inner, { parent: place, key, depth: place.depth + 1 });
      }
    }
  }

  /** Resets all objects. */
  reset(): void {
    for (const reset of this.#resets.values()) {
      try {
        reset();
      } catch {
        // The reset ran a getter or setter of the object, which threw. An object with accessors is not plain data, so
        // the state does not contain it, and the error can be ignored.
      }
    }
    this.#resets.clear();
  }

  #reset(value: object, all: Entries, place: Place): void {
    const now = entriesOf(value);
    const changed = all.find(([key, inner], at) => !Object.is(key, now[at]?.[0]) || !Object.is(inner, now[at]?.[1]));
    if (changed === undefined && now.length === all.length) return;
    restore(value, all);
    const report = this.#report;
    if (changed === undefined || report === null || Object.getPrototypeOf(value) !== Object.prototype) return;
    const count = watched.get(report) ?? 0;
    if (count >= maxWatched) return;
    watched.set(report, count + 1);
    const [key, inner] = changed;
    const alteration = { kind: "reset", place: { parent: place, key, depth: place.depth + 1 } } as const;
    onFirstRead(value, key as string, inner, () => report(alteration));
  }
}

/**
 * Calls `notify` when a property is first read. To detect the read, it replaces the property with a temporary accessor.
 * The warning waits for a read because most objects are never used again after their reset.
 */
function onFirstRead(object: object, key: string, value: unknown, notify: () => void): void {
  const set = (value: unknown): void => void Reflect.defineProperty(object, key, { value, writable: true });
  const get = (): unknown => {
    set(value);
    notify();
    return value;
  };
  Reflect.defineProperty(object, key, { get, set });
}
