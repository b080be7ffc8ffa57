/**
 * A command may move or copy a ReplicatedMap within the state, as in `state.archive = state.orders`. This module finds
 * the *origin* of such a map: the existing map that it came from. The log entry can then refer to the origin instead of
 * repeating its entries.
 *
 * The log identifies the origin by its digest and size. A path would not work, because the origin's path before the
 * command is unknown once array items have moved. Digests can collide, so the leader refers to an origin only if all
 * maps with this digest and size have the same entries.
 *
 * @module
 */
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import type { Move } from "./changes.ts";
import { textOfStored } from "./codec.ts";
import type { LargeCollection } from "./copy.ts";
import { encodedEntries, type EncodedEntry, type ReplicatedMap } from "./replicated_map.ts";

const thresholds = defineThresholds("movedMaps", {
  /** Smaller maps are logged whole, which is faster than searching the state for them. */
  minBytes: { normal: 256, tiny: 1 },
});

/** The maps of a command that has finished but is not committed yet. */
export interface CommandMaps {
  /** Returns the maps that the state had before the command, with their former entries. */
  readonly before: () => readonly LargeCollection[];
  /** Returns the origin of a newly stored map, and the changes that the command made to the origin. */
  readonly originOf: (map: LargeCollection) => Move;
}

/**
 * Returns a function that describes a newly stored map as its origin plus changes. That function returns null if the
 * map must be logged whole.
 */
export function moveFinder({ before, originOf }: CommandMaps): (map: LargeCollection) => Move | null {
  let stored: readonly LargeCollection[] | null = null;
  return (map) => {
    if (isSmall(map)) return null;
    const move = originOf(map);
    const { from } = move;
    stored ??= before();
    const candidates = stored.filter(({ digest, size }) => digest === from.digest && size === from.size);
    return candidates.length > 0 && candidates.every((one) => hasSameEntries(one, from)) ? move : null;
  };
}

function entriesIn(map: LargeCollection): IterableIterator<EncodedEntry> {
  return encodedEntries(map as ReplicatedMap<string, unknown>, "");
}

function isSmall(map: LargeCollection): boolean {
  let bytes = 0;
  for (const [key, value] of entriesIn(map)) {
    bytes += key.length + value.length;
    if (bytes >= thresholds.minBytes) return false;
  }
  return true;
}

/** Compares two maps of the same size. */
function hasSameEntries(left: LargeCollection, right: LargeCollection): boolean {
  if (left === right) return true;
  const others = entriesIn(right);
  for (const [key, value] of entriesIn(left)) {
    const other = others.next().value;
    if (key !== other?.[0] || (value !== other[1] && textOfStored(value) !== textOfStored(other[1]))) return false;
  }
  return true;
}
