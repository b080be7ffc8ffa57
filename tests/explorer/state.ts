/**
 * A state of the cluster is a few integers. Each is the number that an `Interner` has given to a part of the state:
 *
 *     [node a, node b, node c, history, message in flight, message in flight, …]
 *
 * The messages are in ascending order, so that equal sets look alike. An unused slot holds {@link noMessage}.
 *
 * @module
 */
import { ids } from "./bounds.ts";

/** A state of the cluster. */
export type State = Int32Array;

/** The position of the history. The nodes precede it, in the order of their ids. */
export const historySlot: number = ids.length;

/** The position of the first message. */
export const firstMessageSlot: number = historySlot + 1;

/** The content of a slot without a message. */
export const noMessage = 0;

/** Copies a state. For so few integers, a loop is several times faster than `set`. */
export function copyState(from: State, to: State): void {
  for (let slot = 0; slot < from.length; slot++) to[slot] = from[slot]!;
}

/** Orders states by their first difference. Returns a negative number, zero or a positive one. */
export function compareStates(one: State, other: State): number {
  for (let slot = 0; slot < one.length; slot++) {
    if (one[slot] !== other[slot]) return one[slot]! - other[slot]!;
  }
  return 0;
}

/** Inserts a number into the ascending ones from `start` up to `end`, which then end one position later. */
export function insertSorted(numbers: Int32Array, start: number, end: number, number: number): void {
  let position = end;
  for (; position > start && numbers[position - 1]! > number; position--) numbers[position] = numbers[position - 1]!;
  numbers[position] = number;
}
