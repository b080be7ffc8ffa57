/**
 * Estimates the memory of a state. The size is a function of the contents alone. Outside ReplicatedMaps, only strings
 * and bytes count, because the limit on entries bounds the rest.
 *
 * @module
 */
import { entriesOf } from "./container.ts";
import { isOpaque } from "./copy.ts";
import { allocationOfMap, memoryOfMap, ReplicatedMap } from "./replicated_map.ts";
import type { Transaction } from "./transaction.ts";

/** The size of a state, and of the part outside its ReplicatedMaps. */
export interface StateSize {
  readonly bytes: number;
  readonly plainBytes: number;
}

/** What a command that is about to commit does to the size. */
export interface Growth {
  /** Upper bounds of what it adds to the fields of {@link StateSize}. */
  readonly maxBytes: number;
  readonly maxPlainBytes: number;
  /** About how much memory it has written, whether or not that replaces other data. */
  readonly allocatedBytes: number;
  /** Returns the size after the command. */
  readonly measure: () => StateSize;
}

/** One such character makes a string take two bytes for each of its characters. */
const wideCharacter = /[\u0100-\uffff]/;

/** Measures a state, as `view` sees it. The time depends on the number of entries outside ReplicatedMaps. */
export function sizeOf(root: object, view?: Transaction): StateSize {
  const copies = new Map<object, object>(view?.changedCopies);
  let plainBytes = 0;
  let mapBytes = 0;
  const visit = (value: unknown): void => {
    if (typeof value === "string") plainBytes += wideCharacter.test(value) ? 2 * value.length : value.length;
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
  const maxPlainBytes = 2 * loggedBytes;
  let maxBytes = maxPlainBytes;
  let allocatedBytes = loggedBytes;
  for (const [original, copy] of transaction.changedCopies) {
    if (!(copy instanceof ReplicatedMap)) continue;
    maxBytes += Math.max(0, memoryOfMap(copy) - memoryOfMap(original as typeof copy));
    allocatedBytes += allocationOfMap(copy);
  }
  // A copy of a map takes a few bytes in the log, but its whole size after a restart.
  for (const map of transaction.storedMaps) if (map instanceof ReplicatedMap) maxBytes += memoryOfMap(map);
  return { maxBytes, maxPlainBytes, allocatedBytes, measure: () => sizeOf(root, transaction) };
}
