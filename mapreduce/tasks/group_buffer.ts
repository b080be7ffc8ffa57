/**
 * Buffers the key-value pairs that a map task emits, grouped by key, until they are written to disk. Each key is
 * assigned a number, which serves as its index in several parallel arrays.
 *
 * Consecutive equal values are run-length encoded. If the job has a combine function, the buffer merges a key's values
 * into one whenever many have accumulated. So a common key takes no more memory than a rare one. Keys are assigned to
 * reduce tasks only when the buffer is drained.
 *
 * @module
 */
import { JobError } from "../errors.ts";
import type { CombineFunction, JobContext, PartitionFunction } from "../job.ts";
import type { Group } from "./run_file.ts";
import { truncate } from "../../raft/common/encoding/truncate.ts";

/**
 * Maximum length of a string that can be packed into a slot of {@link KeyTable}. Each of its characters must have a
 * code from 1 to 255.
 */
const maxPackedLength = 12;
/** Size of a slot, in 32-bit integers. */
const slotLength = 4;
/**
 * V8 represents a substring of at least this length as a reference into the original string, which keeps the whole
 * original in memory. Shorter substrings are copied.
 */
const shortestSlice = 13;
/**
 * Initial number of slots. It must be a power of two. The table grows so that at least half of the slots are always
 * free.
 */
const initialSlots = 4096;

/**
 * Assigns consecutive numbers, starting at 0, to distinct strings.
 *
 * A task with many keys spends most of its time on cache misses. A `Map` lookup reads four or five distant memory
 * locations, including the string itself. This table stores a short string inline, packed into twelve bytes next to its
 * number, so a lookup reads one location. With 200,000 words this makes word count twice as fast. Strings that cannot
 * be packed go into a `Map`.
 *
 * ```text
 * slot = characters 1 to 4 u32, 5 to 8 u32, 9 to 12 u32, number u32       a free slot is all zero
 * ```
 */
class KeyTable {
  /** Number of strings. */
  size = 0;
  #cells = new Int32Array(slotLength * initialSlots);
  /** Number of strings in {@link #cells}. */
  #packed = 0;
  readonly #others = new Map<string, number>();

  /** Returns a string's number. A new string gets the next unused number, which equals the previous {@link size}. */
  numberOf(text: string): number {
    const { length } = text;
    if (length === 0 || length > maxPackedLength) return this.#numberOfOther(text);
    let first = 0;
    let second = 0;
    let third = 0;
    let codes = 0;
    for (let position = 0; position < length; position++) {
      const code = text.charCodeAt(position);
      if (code === 0) return this.#numberOfOther(text);
      codes |= code;
      // Shift distances are taken modulo 32.
      if (position < 4) first |= code << (8 * position);
      else if (position < 8) second |= code << (8 * position);
      else third |= code << (8 * position);
    }
    if (codes > 255) return this.#numberOfOther(text);
    const cells = this.#cells;
    const cell = findCell(cells, first, second, third);
    if (cells[cell] !== 0) return cells[cell + 3] ?? 0;
    cells[cell] = first;
    cells[cell + 1] = second;
    cells[cell + 2] = third;
    cells[cell + 3] = this.size;
    if (2 * slotLength * ++this.#packed > cells.length) this.#grow();
    return this.size++;
  }

  /** Yields all strings, in no particular order. */
  *strings(): Generator<string> {
    yield* this.#others.keys();
    const codes: number[] = [];
    for (let cell = 0; cell < this.#cells.length; cell += slotLength) {
      if (this.#cells[cell] === 0) continue;
      codes.length = 0;
      for (let position = 0; position < maxPackedLength; position++) {
        const code = ((this.#cells[cell + (position >> 2)] ?? 0) >>> (8 * position)) & 255;
        if (code === 0) break;
        codes.push(code);
      }
      yield String.fromCharCode(...codes);
    }
  }

  #numberOfOther(text: string): number {
    const number = this.#others.get(text);
    if (number !== undefined) return number;
    this.#others.set(detachedCopy(text), this.size);
    return this.size++;
  }

  #grow(): void {
    const old = this.#cells;
    const cells = new Int32Array(2 * old.length);
    for (let from = 0; from < old.length; from += slotLength) {
      const first = old[from] ?? 0;
      const second = old[from + 1] ?? 0;
      const third = old[from + 2] ?? 0;
      if (first === 0) continue;
      const to = findCell(cells, first, second, third);
      cells[to] = first;
      cells[to + 1] = second;
      cells[to + 2] = third;
      cells[to + 3] = old[from + 3] ?? 0;
    }
    this.#cells = cells;
  }
}

/** Returns the index in `cells` of the slot that holds a packed string, or of the free slot where it belongs. */
function findCell(cells: Int32Array, first: number, second: number, third: number): number {
  let hash = Math.imul(first, 0x9e3779b1) ^ Math.imul(second, 0x85ebca77) ^ Math.imul(third, 0xc2b2ae3d);
  hash = Math.imul(hash ^ (hash >>> 15), 0x27d4eb2f);
  const last = cells.length - slotLength;
  for (let cell = (hash >>> 8) * slotLength & last;; cell = (cell + slotLength) & last) {
    if (cells[cell] === 0) return cell;
    if (cells[cell] === first && cells[cell + 1] === second && cells[cell + 2] === third) return cell;
  }
}

/** Returns a copy of a string. If `text` is a substring, the copy does not keep the original string in memory. */
function detachedCopy(text: string): string {
  return text.length < shortestSlice ? text : ` ${text}`.slice(1);
}

/** A key's values are combined when this many have accumulated. A run of equal values counts as one. */
const combineAt = 64;
/** Maximum number of values in one call of a combine function. */
const maxCombinedValues = 4096;
/** Overhead of a key in bytes: its entries in the table and the arrays. Estimated generously. */
const keyBytes = 100;
/** Overhead of a value in bytes: its entries in the arrays and the string header. */
const valueBytes = 32;
/** The earlier values of a key, with their repeat counts. The most recent value is stored separately. */
interface Earlier {
  readonly values: string[];
  readonly times: number[];
}

/** The pairs of a map task. */
export class GroupBuffer {
  /** Approximate size in bytes. */
  bytes = 0;
  readonly #combine: CombineFunction | null;
  readonly #context: JobContext;
  #keys = new KeyTable();
  /** Indexed by key number: the last value, its repeat count, and the values before it. */
  #values: string[] = [];
  #times: number[] = [];
  #earlier: (Earlier | null)[] = [];

  constructor(combine: CombineFunction | null, context: JobContext) {
    this.#combine = combine;
    this.#context = context;
  }

  /** Adds a pair. */
  add(key: string, value: string): void {
    const number = this.#keys.numberOf(key);
    if (number === this.#values.length) {
      this.#values.push(detachedCopy(value));
      this.#times.push(1);
      this.#earlier.push(null);
      this.bytes += keyBytes + valueBytes + 2 * (key.length + value.length);
    } else if (this.#values[number] === value) {
      this.#times[number] = (this.#times[number] ?? 0) + 1;
    } else {
      this.#addOther(number, key, detachedCopy(value));
    }
  }

  /** Combines the values of every key, if there is a combine function. */
  combineAll(): void {
    if (this.#combine === null) return;
    for (const key of this.#keys.strings()) this.#combineGroup(this.#keys.numberOf(key), key, this.#combine);
  }

  /** Empties the buffer: calls `write` once per partition, with that partition's groups in ascending key order. */
  drain(partition: PartitionFunction, reduces: number, write: (reduce: number, groups: Iterable<Group>) => void): void {
    const partitions: string[][] = Array.from({ length: reduces }, () => []);
    for (const key of this.#keys.strings()) partitions[partition(key, reduces)]?.push(key);
    // Without a comparison function, V8 compares the strings natively. The order is the same (by code unit), and
    // sorting takes less than half the time.
    for (const [reduce, keys] of partitions.entries()) write(reduce, this.#groups(keys.sort()));
    this.#keys = new KeyTable();
    this.#values = [];
    this.#times = [];
    this.#earlier = [];
    this.bytes = 0;
  }

  *#groups(keys: readonly string[]): Generator<Group> {
    const combine = this.#combine;
    for (const key of keys) {
      const group = this.#group(this.#keys.numberOf(key), key);
      if (combine === null || isSingle(group)) yield group;
      else yield { key, values: [combineGroup(combine, group, this.#context)], times: [1] };
    }
  }

  #group(number: number, key: string): Group {
    const value = this.#values[number] ?? "";
    const times = this.#times[number] ?? 0;
    const earlier = this.#earlier[number] ?? null;
    if (earlier === null) return { key, values: [value], times: [times] };
    return { key, values: [...earlier.values, value], times: [...earlier.times, times] };
  }

  /** Adds a value that differs from the previous one. */
  #addOther(number: number, key: string, value: string): void {
    let earlier = this.#earlier[number] ?? null;
    if (earlier === null) {
      earlier = { values: [], times: [] };
      this.#earlier[number] = earlier;
    }
    earlier.values.push(this.#values[number] ?? "");
    earlier.times.push(this.#times[number] ?? 0);
    this.#values[number] = value;
    this.#times[number] = 1;
    this.bytes += valueBytes + 2 * value.length;
    if (this.#combine !== null && earlier.values.length >= combineAt) this.#combineGroup(number, key, this.#combine);
  }

  #combineGroup(number: number, key: string, combine: CombineFunction): void {
    const group = this.#group(number, key);
    if (isSingle(group)) return;
    const value = combineGroup(combine, group, this.#context);
    this.bytes += 2 * value.length + valueBytes * (1 - group.values.length);
    for (const { length } of group.values) this.bytes -= 2 * length;
    this.#values[number] = value;
    this.#times[number] = 1;
    this.#earlier[number] = null;
  }
}

function isSingle({ values, times }: Group): boolean {
  return values.length === 1 && times[0] === 1;
}

/** Reduces a group to one value with a combine function, a few thousand values at a time. Validates the results. */
export function combineGroup(combine: CombineFunction, { key, values, times }: Group, context: JobContext): string {
  let batch: string[] = [];
  const combineBatch = (): void => {
    const value: unknown = combine(key, batch, context);
    if (typeof value !== "string") {
      throw new JobError(
        `Cannot combine the values of ${JSON.stringify(truncate(key, 40))}: combine returned something of type ` +
          `${typeof value}; it must return a string`,
      );
    }
    batch = [value];
  };
  for (let position = 0; position < values.length; position++) {
    const value = values[position] ?? "";
    for (let left = times[position] ?? 0; left > 0; left--) {
      batch.push(value);
      if (batch.length === maxCombinedValues) combineBatch();
    }
  }
  if (batch.length > 1) combineBatch();
  return batch[0] ?? "";
}

/**
 * Returns the reduce task of a key. Uses FNV-1a over the UTF-16 code units, low byte first, which is fast and
 * distributes similar keys evenly.
 */
export function hashPartition(key: string, reduces: number): number {
  let hash = 0x811c9dc5;
  for (let position = 0; position < key.length; position++) {
    const unit = key.charCodeAt(position);
    hash = Math.imul(hash ^ (unit & 0xff), 0x01000193);
    hash = Math.imul(hash ^ (unit >>> 8), 0x01000193);
  }
  return (hash >>> 0) % reduces;
}

/**
 * Returns the job's partition function, wrapped to validate its results. Returns {@link hashPartition} if the job has
 * no partition function.
 */
export function checkedPartition(partition: PartitionFunction | null): PartitionFunction {
  if (partition === null) return hashPartition;
  return (key, reduces) => {
    const index = partition(key, reduces);
    if (Number.isInteger(index) && index >= 0 && index < reduces) return index;
    throw new JobError(
      `Cannot partition the key ${JSON.stringify(truncate(key, 40))}: the job's partition function returned ` +
        `${String(index)}; it must return an integer from 0 to ${reduces - 1}`,
    );
  };
}
