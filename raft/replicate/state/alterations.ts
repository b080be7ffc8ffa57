/**
 * Detects values that would behave differently once they are stored, such as an object in two places, which would become
 * two objects. They are refused. An *alteration* is a difference that loses no data; it causes one warning.
 *
 * Commands of old log entries are never checked, because every replica must give them the result that they had.
 *
 * @module
 */
import type { Emit } from "../../common/monitoring/events.ts";
import { type Alteration, type CopyObserver, pathOf, type Place, StateError } from "./copy.ts";
import { strayPropertyOf } from "./replicated_map.ts";

const messages: Readonly<Record<Alteration["kind"], (path: string) => string>> = {
  reordered: (path) =>
    `${path} was set to undefined, which deletes it, so the next assignment makes it the last key. Assign null to ` +
    "keep its position",
  reset: (path) =>
    `A command stored its own object, changed ${path}, and the program has used that object since. The change is in ` +
    "the state, but the object was reset when the command ended. Read the value from the state, or store a copy",
};

/** Throws if the copy of an object would lack some of its behaviour or its properties. */
export const lossCheck: CopyObserver = {
  visit(source, _copy, place, isStored) {
    if (isStored) return;
    if (Array.isArray(source) && Object.keys(source).length > source.length) {
      throw refusal(place, "an array with named properties", "put them into an object, or drop them with [...array]");
    }
    if (isMapWithProperties(source)) throw refusal(place, "a map or set with properties", "use its method set or add");
    if (source instanceof Uint8Array && Object.getPrototypeOf(source) !== Uint8Array.prototype) {
      throw refusal(
        place,
        "a Buffer or another subclass of Uint8Array",
        "convert it with new Uint8Array(buffer), and back with Buffer.from(bytes)",
      );
    }
  },
};

function refusal(place: Place, what: string, cure: string): StateError {
  return new StateError(`${pathOf(place)} is ${what}, which cannot be copied: ${cure}`);
}

/**
 * Like {@link lossCheck}, for copies that can be changed later. It also throws for an object in two places, because a
 * change to one of its copies would not reach the other.
 */
export class AliasCheck implements CopyObserver {
  /** Where each object was first found. */
  readonly #places = new Map<object, Place>();
  /** For each ArrayBuffer, the first Uint8Array that was found to use it. */
  #views: Map<ArrayBufferLike, readonly [Uint8Array, Place]> | null = null;

  visit(source: object, copy: object, place: Place, isStored: boolean): void {
    lossCheck.visit(source, copy, place, isStored);
    this.occupy(source, place);
  }

  /** Records that `source` is at `place`. Throws if the same object, or the same bytes, were found elsewhere. */
  occupy(source: object, place: Place): void {
    const other = this.#places.get(source);
    if (other !== undefined) {
      if (other === place || Object.isFrozen(source)) return;
      throw shared(
        other,
        place,
        "one object",
        "store it once and refer to it by an id, or use structuredClone(object)",
      );
    }
    this.#places.set(source, place);
    if (!(source instanceof Uint8Array)) return;
    this.#views ??= new Map();
    const first = this.#views.get(source.buffer);
    if (first === undefined) this.#views.set(source.buffer, [source, place]);
    else if (overlap(first[0], source)) {
      throw shared(first[1], place, "views of the same bytes", "copy them with slice()");
    }
  }
}

function shared(first: Place, second: Place, what: string, cure: string): StateError {
  return new StateError(
    `${pathOf(first)} and ${pathOf(second)} are ${what}, but the state would store two separate copies: ${cure}`,
  );
}

function isMapWithProperties(source: object): boolean {
  if (source instanceof Map || source instanceof Set) return Object.keys(source).length > 0;
  return strayPropertyOf(source) !== undefined;
}

function overlap(left: Uint8Array, right: Uint8Array): boolean {
  return left.byteOffset < right.byteOffset + right.length && right.byteOffset < left.byteOffset + left.length;
}

/**
 * Maximum number of warnings. Each top-level field gets its own warnings. Without a limit, a state whose top-level keys
 * are ids would flood the log.
 */
const maxWarnings = 32;

/** Returns a function that emits one warning for each kind of alteration and each top-level field. */
export function warnOnce(emit: Emit): (alteration: Alteration) => void {
  const reported = new Set<string>();
  return ({ kind, place }) => {
    if (reported.size >= maxWarnings) return;
    const key = `${kind} ${fieldOf(place)}`;
    if (reported.has(key)) return;
    reported.add(key);
    emit("valueAltered", messages[kind](pathOf(place)));
  };
}

function fieldOf(place: Place): string {
  let at = place;
  while (typeof at.parent !== "string" && at.depth > 2) at = at.parent;
  return typeof at.key === "string" ? at.key : "";
}
