/**
 * The archive of the key changes that no longer fit into a node's watch history (`watches.ts`).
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
import { isBefore, type PlacedChange, type WatchPosition } from "./change_block.ts";
import { ChangeIndex, firstWhere, overlaps, type WatchSelection } from "./change_index.ts";
import { stemLengthOf } from "../stems.ts";
import { countWork } from "../../raft/common/hooks/work.ts";

/**
 * A range of keys, from `key` through `lastKey`, whose changes were discarded. `index` is the index of the last
 * discarded change.
 */
interface Gap {
  readonly key: string;
  readonly lastKey: string;
  index: number;
}

type Item = PlacedChange | Gap;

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

  /** The archive answers no read from this index or an earlier one. */
  get floor(): number {
    return this.#floor;
  }

  /**
   * Records that the history drops a change. Returns true if the key lies in a gap. Otherwise the caller must
   * {@link add} the change.
   */
  discards(key: string, index: number, clusterTimeMs: number): boolean {
    if (clusterTimeMs >= this.#current.startMs + generationMs) {
      this.#floor = Math.max(this.#floor, this.#previous.lastIndex);
      this.#previous = this.#current;
      this.#current = new Generation(clusterTimeMs);
    }
    return this.#current.discards(key, index);
  }

  /** Stores a change. `maxBytes` is the capacity of a generation. */
  add(change: PlacedChange, maxBytes: number): void {
    this.#current.add(change, maxBytes);
  }

  /** Returns the changes of the selected keys from a position on, in order. Returns null if some may be missing. */
  read(selection: WatchSelection, from: WatchPosition): readonly PlacedChange[] | null {
    const generations = [this.#previous, this.#current].filter(({ lastIndex }) => lastIndex >= from.index);
    if (from.index <= this.#floor || generations.some((one) => one.hasGap(selection, from.index))) return null;
    return generations.flatMap((one) => one.find(selection, from));
  }
}

class Generation {
  readonly startMs: number;
  /** The index of the last change that was added. */
  lastIndex = 0;
  /** The changes that were kept, in log order. None of their keys lies in a gap. */
  #changes: PlacedChange[] = [];
  #keys = new ChangeIndex();
  /** Sorted by key, and disjoint. */
  #gaps: readonly Gap[] = [];
  /** The gap that discarded the last change. Consecutive changes often have similar keys. */
  #lastGap: Gap | undefined;
  /** The weight of all changes and gaps. */
  #bytes = 0;

  constructor(startMs: number) {
    this.startMs = startMs;
  }

  discards(key: string, index: number): boolean {
    this.lastIndex = index;
    let gap = this.#lastGap;
    if (gap === undefined || key < gap.key || key > gap.lastKey) {
      gap = this.#gaps[this.#gapFrom(key)];
      if (gap === undefined || key < gap.key) return false;
      this.#lastGap = gap;
    }
    gap.index = index;
    return true;
  }

  add(change: PlacedChange, maxBytes: number): void {
    this.#changes.push(change);
    this.#keys.keys.push(change.key);
    this.#bytes += weightOf(change);
    if (this.#bytes <= maxBytes) return;
    countWork(this.#changes.length);
    const items = shrink([...this.#gaps, ...this.#changes].sort(byKey), maxBytes / 2);
    const kept = new Set(items);
    this.#changes = this.#changes.filter((one) => kept.has(one));
    this.#keys = new ChangeIndex(this.#changes.map(({ key }) => key));
    this.#gaps = items.filter((item) => "lastKey" in item);
    this.#lastGap = undefined;
    this.#bytes = totalWeightOf(items);
  }

  /** Returns the stored changes of the selected keys from a position on, in order. */
  find(selection: WatchSelection, from: WatchPosition): PlacedChange[] {
    return this.#keys.find(selection, this.#countBefore(from)).flatMap((at) => this.#changes[at] ?? []);
  }

  /** Whether a change of a selected key, at `index` or later, may have been discarded. */
  hasGap(selection: WatchSelection, index: number): boolean {
    for (let at = this.#gapFrom(selection.key);; at++) {
      const gap = this.#gaps[at];
      if (gap === undefined || !overlaps(selection, gap.key, gap.lastKey)) return false;
      if (gap.index >= index) return true;
    }
  }

  #countBefore(position: WatchPosition): number {
    return firstWhere(this.#changes.length, (at) => !isBefore(this.#changes[at] ?? position, position));
  }

  /** Returns the position of the first gap that does not end before `key`. */
  #gapFrom(key: string): number {
    const gaps = this.#gaps;
    return firstWhere(gaps.length, (at) => (gaps[at]?.lastKey ?? "") >= key);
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
  const first = items[0];
  const last = items.at(-1);
  if (first === undefined || last === undefined || totalWeightOf(items) <= maxBytes) return items;
  const lastKey = "lastKey" in last ? last.lastKey : last.key;
  let shared = 0;
  while (shared < first.key.length && first.key[shared] === lastKey[shared]) shared++;
  // Nobody watches a part of an index. A gap up to its end spares the archive the further entries of a load or a build.
  const stemLength = stemLengthOf(first.key);
  if (stemLength > 0 && stemLength <= shared) {
    const end = `${lastKey.slice(0, stemLength)}\uffff`;
    return [gapOf(items, first.key, end > lastKey ? end : lastKey)];
  }
  const groups = groupsOf(items, shared);
  if (groups.length === 1 || groups.length * minShareBytes > maxBytes) return [gapOf(items, first.key, lastKey)];
  let freeBytes = maxBytes;
  for (const [at, group] of groups.toSorted((left, right) => left.bytes - right.bytes).entries()) {
    const share = freeBytes / (groups.length - at);
    if (group.bytes > share) {
      group.members = shrink(group.members, share);
      group.bytes = totalWeightOf(group.members);
    }
    freeBytes -= group.bytes;
  }
  return ([] as Item[]).concat(...groups.map(({ members }) => members));
}

/** Splits sorted items wherever their keys differ at `position`. */
function groupsOf(items: readonly Item[], position: number): { members: readonly Item[]; bytes: number }[] {
  const groups = [];
  for (let start = 0, end; start < items.length; start = end) {
    const unit = items[start]?.key[position];
    end = start + firstWhere(items.length - start, (at) => items[start + at]?.key[position] !== unit);
    const members = items.slice(start, end);
    groups.push({ members, bytes: totalWeightOf(members) });
  }
  return groups;
}

function gapOf(items: readonly Item[], key: string, lastKey: string): Gap {
  return { key, lastKey, index: items.reduce((highest, { index }) => Math.max(highest, index), 0) };
}

function weightOf(item: Item): number {
  return Math.max(minItemBytes, item.key.length + ("lastKey" in item ? item.lastKey.length : item.bytes));
}

function totalWeightOf(items: readonly Item[]): number {
  return items.reduce((sum, item) => sum + weightOf(item), 0);
}

function byKey(left: Item, right: Item): number {
  if (left.key < right.key) return -1;
  return left.key > right.key ? 1 : 0;
}
