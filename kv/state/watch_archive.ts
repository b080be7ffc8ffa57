/**
 * The archive of the key changes that no longer fit into a node's watch history (the ring buffer in `watches.ts`).
 *
 * After a failover, a watch resumes at another node, from a position that is a few seconds old. At a high write rate,
 * the history does not reach that far back. But the watch needs only the changes of its own keys, and frequent writes
 * to other keys should not evict those changes.
 *
 * The archive therefore keeps the changes that the history drops. When the archive is full, it divides its capacity
 * fairly among the key prefixes. If a prefix exceeds its share, its changes are replaced with a *gap*: a range of keys,
 * and the index of the last change in that range. (A change's index is the sequence number of its command.) Further
 * changes of keys in a gap are not stored; they only raise the gap's index. A gap prevents a watch from resuming only
 * if the gap overlaps the watched keys, and the watch resumes at or before the gap's index.
 *
 * Gaps never shrink, so they would eventually cover all keys. The archive therefore starts a new, empty *generation* of
 * changes and gaps every minute, and keeps the latest two.
 *
 * @module
 */
import type { StoreEntry } from "./store.ts";

/** The keys of a watch: a single key, or all keys with a prefix. */
export interface WatchSelection {
  /** Whether `key` is a prefix. */
  readonly isPrefix: boolean;
  /** The key or the prefix; a prefix may be "". */
  readonly key: string;
}

/** The position after the last change that was read. It is valid on every node. */
export interface WatchPosition {
  /** The sequence number of the command to resume from; the changes of all earlier commands have been read. */
  readonly index: number;
  /** The number of changes to skip in the command at `index`, including changes to keys that are not watched. */
  readonly offset: number;
}

/** A change and its position. A read from that position starts with this change. */
export interface ArchivedChange extends WatchPosition {
  readonly key: string;
  /** Undefined if the key was deleted. */
  readonly entry: StoreEntry | undefined;
}

/**
 * A range of keys, from `key` through `lastKey`, whose changes were discarded. `index` is the index of the last
 * discarded change.
 */
interface Gap {
  readonly key: string;
  readonly lastKey: string;
  index: number;
}

type Item = ArchivedChange | Gap;

/** The duration of a generation, in milliseconds of cluster time. It is much longer than a failover. */
export const generationMs = 60_000;

/**
 * The minimum weight of an item (a change or a gap). An item's *weight* is how many bytes of a generation's capacity it
 * uses. The minimum weight bounds the number of items, which keeps sorting fast.
 */
const minItemBytes = 1024;

/**
 * The smallest share of the capacity that a prefix gets. It fits one gap, even if the gap's first and last keys have
 * the maximum size.
 */
const minShareBytes = 8 * 1024;

/** Whether a watch selects a key. */
export function selects({ isPrefix, key }: WatchSelection, other: string): boolean {
  return isPrefix ? other.startsWith(key) : other === key;
}

/** The changes that a history has dropped. The archive covers at least the last minute. */
export class WatchArchive {
  /** For the commands after this index, every change that the history dropped is either stored or covered by a gap. */
  #floor: number;
  #previous = new Generation(-Infinity);
  #current = new Generation(-Infinity);

  /** Creates an archive for the commands after `floor`. */
  constructor(floor: number) {
    this.#floor = floor;
  }

  /** Adds the change that the history has just dropped. `maxBytes` is the capacity of a generation. */
  add(change: ArchivedChange, clusterTimeMs: number, maxBytes: number): void {
    if (clusterTimeMs >= this.#current.startMs + generationMs) {
      this.#floor = Math.max(this.#floor, this.#previous.lastIndex);
      this.#previous = this.#current;
      this.#current = new Generation(clusterTimeMs);
    }
    this.#current.add(change, maxBytes);
  }

  /** Removes the changes at and after a position, because they were undone. */
  rollBack(position: WatchPosition): void {
    this.#previous.rollBack(position);
    this.#current.rollBack(position);
  }

  /** Returns the changes of the selected keys from a position on, in order. Returns null if some may be missing. */
  read(selection: WatchSelection, from: WatchPosition): readonly ArchivedChange[] | null {
    const generations = [this.#previous, this.#current].filter(({ lastIndex }) => lastIndex >= from.index);
    if (from.index <= this.#floor || generations.some((one) => one.hasGap(selection, from.index))) return null;
    return generations.flatMap(({ changes }) =>
      changes.filter((change) => !isBefore(change, from) && selects(selection, change.key))
    );
  }
}

class Generation {
  readonly startMs: number;
  /** The index of the last change that was added. */
  lastIndex = 0;
  /** The changes that were kept, in log order. None of their keys lies in a gap. */
  changes: ArchivedChange[] = [];
  /** Sorted by key, and disjoint. */
  #gaps: readonly Gap[] = [];
  /** The weight of all changes and gaps. */
  #bytes = 0;

  constructor(startMs: number) {
    this.startMs = startMs;
  }

  add(change: ArchivedChange, maxBytes: number): void {
    this.lastIndex = change.index;
    const gap = this.#gapFrom(change.key);
    if (gap !== undefined && gap.key <= change.key) {
      gap.index = change.index;
      return;
    }
    this.changes.push(change);
    this.#bytes += weightOf(change);
    if (this.#bytes <= maxBytes) return;
    const items = shrink([...this.#gaps, ...this.changes].sort(byKey), maxBytes / 2);
    const kept = new Set(items);
    this.changes = this.changes.filter((one) => kept.has(one));
    this.#gaps = items.filter((item) => "lastKey" in item);
    this.#bytes = totalWeightOf(items);
  }

  rollBack(position: WatchPosition): void {
    for (let last = this.changes.at(-1); last !== undefined && !isBefore(last, position); last = this.changes.at(-1)) {
      this.changes.pop();
      this.#bytes -= weightOf(last);
    }
  }

  /** Whether a change of a selected key, at `index` or later, may have been discarded. */
  hasGap(selection: WatchSelection, index: number): boolean {
    const { key } = selection;
    return this.#gaps.some((gap) =>
      gap.index >= index && gap.lastKey >= key && (gap.key <= key || selects(selection, gap.key))
    );
  }

  /** Returns the first gap that does not end before `key`. */
  #gapFrom(key: string): Gap | undefined {
    let [low, high] = [0, this.#gaps.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#gaps[middle]?.lastKey ?? "") < key) low = middle + 1;
      else high = middle;
    }
    return this.#gaps[low];
  }
}

/**
 * Reduces the total weight of `items` to at most `maxBytes`, by replacing changes with gaps. `items` must be sorted by
 * key.
 *
 * The items are grouped by the first character in which their keys differ, and each group is shrunk recursively. Each
 * group gets an equal share of `maxBytes`. If a group needs less than its share, the heavier groups get the rest. If
 * there is only one group, or the shares would be too small, all items become a single gap.
 */
function shrink(items: readonly Item[], maxBytes: number): readonly Item[] {
  const [first, last] = [items[0], items.at(-1)];
  if (first === undefined || last === undefined || totalWeightOf(items) <= maxBytes) return items;
  const lastKey = "lastKey" in last ? last.lastKey : last.key;
  let shared = 0;
  while (shared < first.key.length && first.key[shared] === lastKey[shared]) shared++;
  const groups = [...Map.groupBy(items, ({ key }) => key[shared]).values()]
    .map((members) => ({ members: members as readonly Item[], bytes: totalWeightOf(members) }));
  if (groups.length === 1 || groups.length * minShareBytes > maxBytes) {
    return [{ key: first.key, lastKey, index: items.reduce((highest, { index }) => Math.max(highest, index), 0) }];
  }
  let freeBytes = maxBytes;
  for (const [at, group] of groups.toSorted((left, right) => left.bytes - right.bytes).entries()) {
    group.members = shrink(group.members, freeBytes / (groups.length - at));
    freeBytes -= totalWeightOf(group.members);
  }
  return groups.flatMap(({ members }) => members);
}

function weightOf(item: Item): number {
  return Math.max(minItemBytes, item.key.length + ("lastKey" in item ? item.lastKey.length : item.entry?.bytes ?? 0));
}

function totalWeightOf(items: readonly Item[]): number {
  return items.reduce((sum, item) => sum + weightOf(item), 0);
}

function byKey(left: Item, right: Item): number {
  return left.key < right.key ? -1 : left.key > right.key ? 1 : 0;
}

function isBefore(left: WatchPosition, right: WatchPosition): boolean {
  return left.index < right.index || (left.index === right.index && left.offset < right.offset);
}
