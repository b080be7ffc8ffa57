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

/** What a command that is about to commit does to the size. */
export interface Growth {
  /** Exactly what it adds to existing ReplicatedMaps; negative if they shrink. */
  readonly mapBytes: number;
  /** An upper bound of what else it adds; 0 only if nothing else changes in size. */
  readonly maxBytes: number;
  /** About how much memory it has written, whether or not that replaces other data. */
  readonly allocatedBytes: number;
  /** Returns the size after the command. */
  readonly measure: () => number;
}

/** Returns the bytes of a state, as `view` sees it. The time depends on the number of entries outside ReplicatedMaps. */
export function sizeOf(root: object, view?: Transaction): number {
  const copies = new Map<object, object>(view?.changedCopies);
  let bytes = 0;
  const visit = (value: unknown): void => {
    if (typeof value === "string") bytes += memoryOfText(value);
    if (typeof value !== "object" || value === null) return;
    if (value instanceof Uint8Array) bytes += value.length;
    if (value instanceof ReplicatedMap) bytes += memoryOfMap((copies.get(value) ?? value) as typeof value);
    if (isOpaque(value)) return;
    const deleted = view?.deletedFrom(value);
    for (const [key, inner] of entriesOf(value)) {
      if (deleted?.has(key)) continue;
      if (!(value instanceof Set)) visit(key);
      visit(inner);
    }
  };
  visit(root);
  return bytes;
}

/** Describes a finished command, whose changes take `loggedBytes` in the log, without visiting the state. */
export function growthOf(root: object, transaction: Transaction, loggedBytes: number): Growth {
  // Each new character is in the log, with at least one byte.
  let maxBytes = transaction.changes.every(keepsPlainSize) ? 0 : 2 * loggedBytes;
  let mapBytes = 0;
  let allocatedBytes = loggedBytes;
  for (const [original, copy] of transaction.changedCopies) {
    if (!(copy instanceof ReplicatedMap)) continue;
    mapBytes += memoryOfMap(copy) - memoryOfMap(original as typeof copy);
    allocatedBytes += allocationOfMap(copy);
  }
  // A copy of a map takes a few bytes in the log, but its whole size after a restart.
  for (const map of transaction.storedMaps) if (map instanceof ReplicatedMap) maxBytes += memoryOfMap(map);
  return { mapBytes, maxBytes, allocatedBytes, measure: () => sizeOf(root, transaction) };
}

/** Recognizes the usual changes of a state that grows in its maps: to an opaque object's contents, and to a counter. */
function keepsPlainSize({ code, second, old }: Change): boolean {
  return code === changeCodes.assign || (typeof old === "number" && typeof second === "number");
}
