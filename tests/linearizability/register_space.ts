/**
 * The search space for checking the linearizability of a register (see `search.ts`), with lookahead. The reads reveal
 * which values must occur, so most wrong orders of writes are pruned as soon as they are tried, rather than when a
 * later read disagrees.
 *
 * An "observed value" is a value that some call in the history returned. Appends can only extend the register's value.
 * So the current value can lead to an observed value only if it is a prefix of that observed value. Each such prefix is
 * a "live" state. All other values are merged into one state, `hidden`, in which no read can match until a put or
 * delete replaces the value. This merging does not affect whether a history is found linearizable.
 *
 * An operation is "taken" once the search has added it to the linearization, and "untaken" until then.
 *
 * @module
 */
import { groupEqual, type SearchSpace } from "./search.ts";

/** An operation on a register. */
interface RegisterCall {
  /** The function. */
  readonly kind: "get" | "put" | "append" | "delete";
  /** The string that is put or appended; "" for other calls. */
  readonly text: string;
  /** The value that the call observed, or undefined if it observed nothing. */
  readonly observed: string | undefined;
}

/** The state that stands for all values that no remaining read can observe, even after appends. */
const hidden = 0;

/**
 * A live state: a prefix of `length` characters. The observed values with indexes in [low, high) are exactly those that
 * start with this prefix.
 */
interface LiveState {
  readonly low: number;
  readonly high: number;
  readonly length: number;
}

/** The search space of one register. */
export class RegisterSpace implements SearchSpace {
  readonly initial: number;
  readonly #calls: readonly RegisterCall[];
  readonly #values: ObservedValues;
  /** The states, indexed by state number. State 0 is `hidden`. */
  readonly #states: LiveState[] = [{ low: 0, high: 0, length: 0 }];
  readonly #numbers = new Map<string, number>();
  /** Memoized steps, keyed by `state * operation count + operation`. */
  readonly #transitions = new Map<number, readonly number[]>();
  /** For each operation, the index of the value that it observed, or -1 if it observed nothing. */
  readonly #observes: Int32Array;
  /** For each operation that replaces the value, the resulting state. It is -1 for other operations. */
  readonly #replacesBy: Int32Array;
  /** For each operation, whether it leads to the hidden state from every state. */
  readonly #alwaysHides: readonly boolean[];
  readonly #twinGroups: Int32Array;
  /** See {@linkcode Derivation.neededBy}. */
  readonly #neededBy: Int32Array;
  /**
   * True if some observed value cannot result from any order of the history's writes. The history is then not
   * linearizable.
   */
  readonly #isImpossible: boolean;
  /** For each observed value, the number of untaken operations that returned it. */
  readonly #readers: FenwickTree;
  /** For each observed value, the number of untaken puts that set the register to a non-empty prefix of that value. */
  readonly #sources: Int32Array;
  /** Number of untaken operations that set the register to "", which is a prefix of every value. */
  #emptySources = 0;

  constructor(calls: readonly RegisterCall[]) {
    this.#calls = calls;
    this.#values = new ObservedValues(calls.flatMap((call) => call.observed ?? []));
    this.#readers = new FenwickTree(this.#values.values.length);
    this.#sources = new Int32Array(this.#values.values.length);
    this.#observes = Int32Array.from(
      calls,
      (call) => call.observed === undefined ? -1 : this.#values.indexOf(call.observed),
    );
    this.#replacesBy = Int32Array.from(calls, (call) => replaces(call) ? this.#stateOf(call.text) : -1);
    this.#alwaysHides = calls.map((call, operation) => this.#findAlwaysHides(call, operation));
    this.#twinGroups = groupEqual(
      calls.map(({ kind, text, observed }) => JSON.stringify([kind, text, observed ?? null])),
    );
    this.initial = this.#stateOf("");
    const writes = calls.flatMap((call, operation): RegisterWrite[] =>
      call.kind === "get" ? [] : [{ operation, isAppend: call.kind === "append", text: call.text }]
    );
    const derivation = deriveValues(this.#values, writes, calls.length);
    this.#neededBy = derivation.neededBy;
    this.#isImpossible = derivation.isImpossible;
    for (let operation = 0; operation < calls.length; operation++) this.#count(operation, 1);
  }

  isReadOnly(operation: number): boolean {
    return this.#calls[operation]?.kind === "get";
  }

  next(state: number, operation: number): readonly number[] {
    const transition = state * this.#calls.length + operation;
    let states = this.#transitions.get(transition);
    if (states === undefined) {
      states = this.#step(state, operation);
      this.#transitions.set(transition, states);
    }
    return states;
  }

  /**
   * Whether any result could reveal that an operation with an unknown outcome took effect. This is false for a write
   * that always leads to the hidden state. No read matches that state, so a put or delete would have to overwrite the
   * write before the next read.
   */
  canMatter(operation: number): boolean {
    const call = this.#calls[operation];
    if (call === undefined || call.kind === "get" || this.#alwaysHides[operation]) return false;
    return call.kind !== "append" || call.text !== "";
  }

  twinGroup(operation: number): number {
    return this.#twinGroups[operation] ?? -1;
  }

  take(operation: number): void {
    this.#count(operation, -1);
  }

  untake(operation: number): void {
    this.#count(operation, 1);
  }

  settle(state: number): number {
    const { low, high } = this.#state(state);
    return this.#readers.sum(low, high) === 0 ? hidden : state;
  }

  isHopeless(before: number, operation: number, after: number): boolean {
    if (this.#isImpossible) return true;
    const { low, high } = this.#state(after);
    const needed = this.#neededBy[operation] ?? -1;
    if (needed >= 0 && (needed < low || needed >= high) && this.#isStillToBeSeen(needed, operation)) return true;
    // Consider an observed value that starts with the old state but not with the new state. Appends alone can no longer
    // produce this value. If an untaken operation must still observe the value, some untaken put or delete must first
    // reset the register to a prefix of the value. Without such a put or delete, the move is hopeless.
    if (this.#emptySources > (this.#isEmptySource(operation) ? 1 : 0)) return false;
    const left = this.#state(before);
    for (let value = left.low; value < left.high; value++) {
      if (value >= low && value < high) continue;
      if (this.#sources[value] === 0 && this.#isStillToBeSeen(value, operation)) return true;
    }
    return false;
  }

  /**
   * Whether the search can commit to a move and skip all alternatives. A move takes `operation` and then every matching
   * read. It must start and end in the hidden state, and `operation` must be of one of two kinds.
   *
   * The first kind always leads to the hidden state. Taken now, such an operation changes nothing. Taken later, it
   * might destroy a value that a read needs.
   *
   * The second kind is a put or delete. Because the move ends in the hidden state, it has taken all reads that could
   * observe the written value. Suppose that a valid linearization has this write and its reads at a later position. No
   * other operation observes the register between the write and the next put or delete. So moving the write and its
   * reads to the current position keeps the linearization valid.
   */
  isSureMove(before: number, operation: number, after: number): boolean {
    if (before !== hidden || after !== hidden) return false;
    return (this.#alwaysHides[operation] ?? false) || (this.#replacesBy[operation] ?? -1) >= 0;
  }

  #state(state: number): LiveState {
    return this.#states[state] ?? { low: 0, high: 0, length: 0 };
  }

  #step(state: number, operation: number): readonly number[] {
    const call = this.#calls[operation];
    if (call === undefined) return [];
    const { low, high, length } = this.#state(state);
    const observes = this.#observes[operation] ?? -1;
    if (call.observed !== undefined) {
      // Check that the register holds exactly the observed value. A prefix sorts before its extensions, so the observed
      // value must be the first in the state's range. It must also have the same length as the state's prefix.
      if (state === hidden || observes !== low || call.observed.length !== length) return [];
    }
    if (call.kind === "get") return [state];
    const replacement = this.#replacesBy[operation] ?? -1;
    if (replacement >= 0) return [replacement];
    if (state === hidden) return [hidden];
    const range = this.#values.narrow({ low, high }, length, call.text);
    return [this.#intern(range.low, range.high, length + call.text.length)];
  }

  #stateOf(text: string): number {
    const { low, high } = this.#values.rangeOf(text);
    return this.#intern(low, high, text.length);
  }

  #intern(low: number, high: number, length: number): number {
    if (low === high) return hidden;
    const key = `${low}:${length}`;
    let number = this.#numbers.get(key);
    if (number === undefined) {
      number = this.#states.length;
      this.#states.push({ low, high, length });
      this.#numbers.set(key, number);
    }
    return number;
  }

  #findAlwaysHides(call: RegisterCall, operation: number): boolean {
    if (call.kind === "get" || call.observed !== undefined) return false;
    if (call.kind !== "append") return this.#replacesBy[operation] === hidden;
    return !this.#values.longest.some((value) => value.includes(call.text));
  }

  #isEmptySource(operation: number): boolean {
    const call = this.#calls[operation];
    return call !== undefined && replaces(call) && call.text === "";
  }

  /** Whether an untaken operation other than `operation` must observe the value. */
  #isStillToBeSeen(value: number, operation: number): boolean {
    return this.#readers.at(value) > (this.#observes[operation] === value ? 1 : 0);
  }

  /** Adds the operation to the counts of untaken operations if `change` is 1, and removes it if `change` is -1. */
  #count(operation: number, change: number): void {
    const observes = this.#observes[operation] ?? -1;
    if (observes >= 0) this.#readers.add(observes, change);
    if (this.#isEmptySource(operation)) this.#emptySources += change;
    else {
      const replacement = this.#replacesBy[operation] ?? -1;
      if (replacement < 0) return;
      const { low, high } = this.#state(replacement);
      for (let value = low; value < high; value++) this.#sources[value] = (this.#sources[value] ?? 0) + change;
    }
  }
}

function replaces(call: RegisterCall): boolean {
  return call.kind === "put" || call.kind === "delete";
}

/** A half-open range [low, high) of indexes into {@linkcode ObservedValues.values}. */
interface ValueRange {
  /** The first index. */
  readonly low: number;
  /** The index after the last one in the range. It is at least `low`. */
  readonly high: number;
}

/** The distinct observed values. They are sorted by code unit, so values with a common prefix are adjacent. */
class ObservedValues {
  /** The sorted values. */
  readonly values: readonly string[];
  /** The values that are not a prefix of another value. A substring search needs to check only these. */
  readonly longest: readonly string[];
  readonly #indexes: ReadonlyMap<string, number>;

  constructor(values: Iterable<string>) {
    const sorted = [...new Set(values)].sort((left, right) => left < right ? -1 : left > right ? 1 : 0);
    this.values = sorted;
    this.longest = sorted.filter((value, index) => !(sorted[index + 1]?.startsWith(value) ?? false));
    this.#indexes = new Map(sorted.map((value, index) => [value, index]));
  }

  /** Returns the index of a value, or -1. */
  indexOf(value: string): number {
    return this.#indexes.get(value) ?? -1;
  }

  /** Returns the range of values that start with `prefix`. */
  rangeOf(prefix: string): ValueRange {
    return this.narrow({ low: 0, high: this.values.length }, 0, prefix);
  }

  /**
   * Takes a range of values that share their first `length` characters, and returns the subrange in which those
   * characters are followed by `text`.
   */
  narrow(range: ValueRange, length: number, text: string): ValueRange {
    const { low, high } = range;
    const end = length + text.length;
    const first = this.#search(low, high, (value) => value.slice(length, end) < text);
    return { low: first, high: this.#search(first, high, (value) => value.slice(length, end) <= text) };
  }

  /** Binary search for the first index in [low, high) at which `isBefore` is false. */
  #search(low: number, high: number, isBefore: (value: string) => boolean): number {
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (isBefore(this.values[middle] ?? "")) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** An operation that writes a register. */
interface RegisterWrite {
  /** The number of the operation. */
  readonly operation: number;
  /** True for an append. Any other write replaces the value; a delete replaces it with "". */
  readonly isAppend: boolean;
  /** The string that the operation appends or puts. */
  readonly text: string;
}

/** The result of {@linkcode deriveValues}. */
interface Derivation {
  /**
   * For each operation, the index of the longest observed value that is known to require the operation, or -1. The
   * search takes each operation only once. So the state after the operation must be a prefix of that value, or else the
   * value can no longer be produced.
   */
  readonly neededBy: Int32Array;
  /** Whether some observed value cannot be produced at all. */
  readonly isImpossible: boolean;
}

/**
 * Works out which writes produced each observed value. For example, "abc" was either put as a whole, or its last write
 * appended a suffix of "abc". In the second case, the function removes that suffix and continues backwards until it
 * reaches a put. As long as exactly one write matches at each step, the value certainly requires that write. If several
 * writes match, the function stops for that value.
 */
function deriveValues(
  observed: ObservedValues,
  writes: readonly RegisterWrite[],
  operationCount: number,
): Derivation {
  const table = new WriteTable(writes);
  const neededBy = new Int32Array(operationCount).fill(-1);
  let isImpossible = false;
  // The lengths of the prefixes that were already processed. The set is kept if the current value is a prefix of the
  // previous iteration's value. The two values then share their prefixes, which need not be processed twice.
  let passed = new Set<number>();
  for (let index = observed.values.length - 1; index >= 0; index--) {
    const value = observed.values[index] ?? "";
    const longer = observed.values[index + 1];
    if (longer === undefined || !longer.startsWith(value)) passed = new Set();
    let length = value.length;
    const used = new Set<RegisterWrite>();
    while (length > 0 && !passed.has(length)) {
      passed.add(length);
      const found = table.lastWrites(value, length);
      const only = found[0];
      // The value is impossible if no operation wrote this prefix, or if the only candidate is already needed for a
      // later part of the value.
      if (only === undefined || (found.length === 1 && used.has(only))) isImpossible = true;
      if (only === undefined || found.length > 1) break;
      used.add(only);
      if ((neededBy[only.operation] ?? -1) < 0) neededBy[only.operation] = index;
      if (!only.isAppend) break;
      length -= only.text.length;
    }
  }
  return { neededBy, isImpossible };
}

/** Finds writes by their text. */
class WriteTable {
  readonly #appends = new Map<string, RegisterWrite[]>();
  readonly #puts = new Map<string, RegisterWrite[]>();
  readonly #appendLengths: readonly number[];
  readonly #putLengths: ReadonlySet<number>;

  constructor(writes: readonly RegisterWrite[]) {
    for (const write of writes) {
      // An empty append changes nothing, so no value needs it.
      if (write.text === "") continue;
      const table = write.isAppend ? this.#appends : this.#puts;
      const same = table.get(write.text);
      if (same === undefined) table.set(write.text, [write]);
      else same.push(write);
    }
    this.#appendLengths = [...new Set([...this.#appends.keys()].map((text) => text.length))];
    this.#putLengths = new Set([...this.#puts.keys()].map((text) => text.length));
  }

  /**
   * Returns the writes that could have been the last step in producing the first `length` (> 0) characters of `value`.
   */
  lastWrites(value: string, length: number): readonly RegisterWrite[] {
    const found: RegisterWrite[] = [];
    if (this.#putLengths.has(length)) found.push(...this.#puts.get(value.slice(0, length)) ?? []);
    for (const appendLength of this.#appendLengths) {
      if (appendLength > length) continue;
      found.push(...this.#appends.get(value.slice(length - appendLength, length)) ?? []);
    }
    return found;
  }
}

/**
 * An array of counts that supports range sums, implemented as a binary indexed tree (Fenwick 1994). Updates and sums
 * take logarithmic time.
 */
class FenwickTree {
  readonly #counts: Int32Array;
  /** Node n (one-based) holds the sum of the k counts that end at position n, where k = `n & -n`. */
  readonly #nodes: Int32Array;

  constructor(length: number) {
    this.#counts = new Int32Array(length);
    this.#nodes = new Int32Array(length + 1);
  }

  /** The count at `index`. */
  at(index: number): number {
    return this.#counts[index] ?? 0;
  }

  /** Changes the count at `index`. */
  add(index: number, change: number): void {
    this.#counts[index] = this.at(index) + change;
    for (let node = index + 1; node < this.#nodes.length; node += node & -node) {
      this.#nodes[node] = (this.#nodes[node] ?? 0) + change;
    }
  }

  /** The sum of the counts from `low` up to but not including `high`. */
  sum(low: number, high: number): number {
    return this.#sumBefore(high) - this.#sumBefore(low);
  }

  #sumBefore(end: number): number {
    let sum = 0;
    for (let node = end; node > 0; node -= node & -node) sum += this.#nodes[node] ?? 0;
    return sum;
  }
}
