/**
 * Estimates the memory of a state. The size is a function of the contents alone. Outside ReplicatedMaps, only strings
 * and bytes count, because the limit on entries bounds the rest.
 *
 * @module
 */
import { type Change, changeCodes } from "./changes.ts";
import { entriesOf } from "./container.ts";
import { isOpaque } from "./copy.ts";
import { allocationOfMap, memoryOfMap, memoryOfText, ReplicatedMap } from "./replicated_map.ts";
import type { Transaction } from "./transaction.ts";

/** The size of a state, and of the part outside its ReplicatedMaps. */
export interface StateSize {
  readonly bytes: number;
  readonly plainBytes: number;
}

/** What a command that is about to commit does to the size. */
export interface Growth {
  /** Exactly what it adds to existing ReplicatedMaps; negative if they shrink. */
  readonly mapBytes: number;
  /** Upper bounds of what else it adds to the fields of {@link StateSize}; 0 only if nothing else changes in size. */
  readonly maxBytes: number;
  readonly maxPlainBytes: number;
  /** About how much memory it has written, whether or not that replaces other data. */
  readonly allocatedBytes: number;
  /** Returns the size after the command. */
  readonly measure: () => StateSize;
}

/** Measures a state, as `view` sees it. The time depends on the number of entries outside ReplicatedMaps. */
export function sizeOf(root: object, view?: Transaction): StateSize {
  const copies = new Map<object, object>(view?.changedCopies);
  let plainBytes = 0;
  let mapBytes = 0;
  const visit = (value: unknown): void => {
    if (typeof value === "string") plainBytes += memoryOfText(value);
    if (typeof value !== "object" || value === null) return;
    if (value instanceof Uint8Array) plainBytes += value.length;
    if (value instanceof ReplicatedMap) mapBytes += memoryOfMap((copies.get(value) ?? value) as typeof value);
    if (isOpaque(value)) return;
    const deleted = view?.deletedFrom(value);
    for (const [key, inner] of entriesOf(value)) {
      if (deleted?.has(key)) continue;
      if (!(value instanceof Set)) visit(key);
      visit(inner);
    }
  };
  visit(root);
  return { bytes: plainBytes + mapBytes, plainBytes };
}

/** Describes a finished command, whose changes take `loggedBytes` in the log, without visiting the state. */
export function growthOf(root: object, transaction: Transaction, loggedBytes: number): Growth {
  // Each new character is in the log, with at least one byte.
  const maxPlainBytes = transaction.changes.every(keepsPlainSize) ? 0 : 2 * loggedBytes;
  let mapBytes = 0;
  let maxBytes = maxPlainBytes;
  let allocatedBytes = loggedBytes;
  for (const [original, copy] of transaction.changedCopies) {
    if (!(copy instanceof ReplicatedMap)) continue;
    mapBytes += memoryOfMap(copy) - memoryOfMap(original as typeof copy);
    allocatedBytes += allocationOfMap(copy);
  }
  // A copy of a map takes a few bytes in the log, but its whole size after a restart.
  for (const map of transaction.storedMaps) if (map instanceof ReplicatedMap) maxBytes += memoryOfMap(map);
  return { mapBytes, maxBytes, maxPlainBytes, allocatedBytes, measure: () => sizeOf(root, transaction) };
}

/** Recognizes the usual changes of a state that grows in its maps: to an opaque object's contents, and to a counter. */
function keepsPlainSize({ code, second, old }: Change): boolean {
  return code === changeCodes.assign || (typeof old === "number" && typeof second === "number");
}
