/**
 * What the tables beside the store share: codecs of plain items, and a lookup in a single pass.
 *
 * @module
 */
import type { ItemCodec } from "./packed_map.ts";
import { readInteger, writeInteger } from "./record.ts";
import type { SinglePass } from "../../../raft/common/containers/ordered_map.ts";

/** Packs a non-negative safe integer. */
export const integerCodec: ItemCodec<number> = {
  sizeOf: () => 8,
  write: (integer, bytes, start) => writeInteger(bytes, start, integer),
  read: ({ bytes }, start) => readInteger(bytes, start),
};

/** Makes a map a set. */
export const keysOnlyCodec: ItemCodec<true> = { sizeOf: () => 0, write: () => {}, read: () => true };

/** Returns a function that finds keys in a pass. Each key must be greater than the one before it. */
export function lookupIn(pass: SinglePass<number>): (key: string) => number | undefined {
  const entries = pass[Symbol.iterator]();
  let next: IteratorResult<readonly [string, number]> | undefined;
  return (key) => {
    let found: number | undefined;
    for (next ??= entries.next(); !next.done && next.value[0] <= key; next = entries.next()) {
      if (next.value[0] === key) found = next.value[1];
    }
    return found;
  };
}
