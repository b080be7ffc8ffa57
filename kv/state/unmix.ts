/**
 * The inverses of `mixWord` and `finishMix` (`checksums.ts`). Each factor is the inverse of one of theirs, modulo 2^32.
 *
 * @module
 */
import { mixWord } from "../../raft/common/encoding/checksums.ts";

/** Returns the state that `finishMix` turns into `finished`. */
export function stateBeforeFinish(finished: number): number {
  let mixed = Math.imul(finished ^ (finished >>> 16), 0x7ed1b41d);
  mixed = Math.imul(mixed ^ (mixed >>> 13) ^ (mixed >>> 26), 0xa5cb9243);
  return mixed ^ (mixed >>> 16);
}

/** Returns the state that `mixWord` turns into `after` with this word. */
export function stateBeforeWord(after: number, word: number): number {
  return joinedOf(after) ^ joinedOf(mixWord(0, word));
}

/** Returns the word with which `mixWord` turns `before` into `after`. */
export function wordBetween(before: number, after: number): number {
  const rotated = Math.imul(joinedOf(after) ^ before, 0x56ed309b);
  return Math.imul((rotated >>> 15) | (rotated << 17), 0xdee13bb1);
}

/** Undoes the last line of `mixWord`, which leaves the state XOR the scrambled word. */
function joinedOf(after: number): number {
  const rotated = Math.imul(after - 0xe6546b64, 0xcccccccd);
  return (rotated >>> 13) | (rotated << 19);
}
