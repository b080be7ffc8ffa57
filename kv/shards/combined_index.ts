/**
 * The index of a read or a watch that spans shards: the sum of the shards' indexes.
 *
 * A shard's index grows with the wall clock (`raft/rsm/service/sequence.ts`), so the sum of some 300 shards exceeds the
 * integers that a number holds exactly. It therefore wraps around. It still changes with every command of any shard.
 *
 * @module
 */

/** A watch adds 1 to a sum, which must stay a safe integer. */
const modulus = Number.MAX_SAFE_INTEGER;

/** Adds the index of a shard, or the sum of further shards, to a sum. */
export function addIndex(sum: number, index: number): number {
  const untilWrap = modulus - index;
  return sum >= untilWrap ? sum - untilWrap : sum + index;
}
