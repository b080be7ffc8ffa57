/**
 * An ordered map with string keys. A consistent view can be taken at any time in O(1).
 *
 * It is a copy-on-write B-tree. Each map has an owner token, and stamps that token on the nodes that it creates. A map
 * *owns* the nodes that carry its current token, and changes only those nodes in place. Taking a view hands the current
 * root to the view and gives the map a new token. The map then owns no node. A later write first copies any node on its
 * path that the map does not own. All other nodes remain shared with the view. A view never changes; once it is
 * dropped, the garbage collector frees the nodes that only the view referenced.
 *
 * Deletion is top-down. Before a deletion descends into an underfull node, it merges that node with a sibling or
 * rebalances the two. As a result, no node below the root becomes empty, and deletion needs no second pass.
 *
 * Keys are ordered by UTF-16 code units, as `<` compares strings. This order is the same on every machine, regardless
 * of locale. For keys outside the Basic Multilingual Plane, it differs from the order of their UTF-8 bytes.
 *
 * How a leaf stores its entries is up to the leaf (`leaf.ts`).
 *
 * @module
 */
import { arrayLeaf, evenRanges, insertAt, type Leaf, lowerBound, type Owner, type Run } from "./leaf.ts";
import { invariant } from "../../core/invariant.ts";

/** An immutable view of an {@link OrderedMap}. */
export type OrderedMapView<Item> = Pick<OrderedMap<Item>, "size" | "get" | "range" | "rangeBack" | "count">;

/** Entries of an {@link OrderedMap} at one point in time. They can be iterated only once. */
export interface SinglePass<Item> extends Iterable<readonly [key: string, value: Item]> {
  /** Number of entries. */
  readonly size: number;
}

/** A range of an {@link OrderedMap} at one point in time, which can be read in any order until it is released. */
export interface PinnedView<Item> {
  /** They may include a few keys around the range. */
  readonly entries: OrderedMapView<Item>;
  /**
   * Unpins up to `count` leaves, and returns whether more are left. The entries must not be read after the first call.
   * Unless `settles` is false, the leaves also do the work that they have deferred.
   */
  release(count: number, settles?: boolean): boolean;
}

/** Maximum width of a branch. The *width* of a node is its number of children, or of keys if it is a leaf. */
const maxBranchWidth = 64;

/** A node below this share of its maximum width is merged or rebalanced before a deletion descends into it. */
const minShare = 1 / 4;

/** If two siblings together exceed this share of the maximum width, they are rebalanced instead of merged. */
const maxMergedShare = 3 / 4;

/**
 * A node that holds child nodes. Keys less than `separators[i]` are in `children[i]` or an earlier child. All other
 * keys are in a later child.
 */
interface Branch<Item> {
  readonly isLeaf: false;
  readonly owner: Owner;
  /** The keys that separate the children. There is one separator fewer than there are children. */
  readonly separators: string[];
  readonly children: Node<Item>[];
  /** The number of keys below this node. */
  size: number;
}

/** A leaf or a branch. */
type Node<Item> = Leaf<Item> | Branch<Item>;

/** The two nodes that replace a node that was too wide, and the key that separates them. */
interface Split<Item> {
  readonly left: Node<Item>;
  readonly separator: string;
  readonly right: Node<Item>;
}

/** An ordered map with string keys. `Item` must not include null or undefined. Undefined means "no such key". */
export class OrderedMap<Item> {
  readonly #emptyLeaf: (owner: Owner) => Leaf<Item>;
  #owner: Owner = {};
  #root: Node<Item>;
  /** The value that {@link set} replaced. */
  #previous: Item | undefined = undefined;
  /** Whether `#foundAt` is the position for the key of the running {@link set}. */
  #isPositionKnown = false;
  /**
   * These fields cache the last search of {@link get}, so that a following call with the same key need not repeat it.
   * `#foundAt` is negative if the key is missing. Any change to the map sets `#foundLeaf` to null.
   */
  #foundLeaf: Leaf<Item> | null = null;
  #foundKey = "";
  #foundAt = 0;
  /** The position of the child in each branch above the leaf, from the root down. */
  readonly #foundPath: number[] = [];
  /** False if the leaf is shared with a view or a copy, and so must not be changed in place. */
  #isFoundOwned = false;

  /** Creates an empty map. */
  constructor(emptyLeaf: (owner: Owner) => Leaf<Item> = arrayLeaf) {
    this.#emptyLeaf = emptyLeaf;
    this.#root = emptyLeaf(this.#owner);
  }

  /** Number of keys. */
  get size(): number {
    return this.#root.size;
  }

  /** Returns the value of a key, or undefined. */
  get(key: string): Item | undefined {
    const leaf = this.#leafFoundFor(key) ?? this.#find(key);
    return this.#foundAt < 0 ? undefined : leaf.itemAt(this.#foundAt, key);
  }

  /**
   * Yields the entries with `from <= key < until` in order; without `until` there is no upper bound. To modify the map
   * during iteration, iterate over a view.
   */
  range(from = "", until?: string): IterableIterator<readonly [string, Item]> {
    return walk(this.#root, from, until);
  }

  /** Like {@link range}, but yields the entries in descending order. */
  rangeBack(from = "", until?: string): IterableIterator<readonly [string, Item]> {
    return walkBack(this.#root, from, until);
  }

  /** Returns the number of keys with `from <= key < until`. Takes O(log n) time. */
  count(from = "", until?: string): number {
    return countKeys(this.#root, from, until);
  }

  /** Returns the key that has `rank` lesser keys, or undefined. Takes O(log n) time. */
  keyAt(rank: number): string | undefined {
    if (rank < 0 || rank >= this.size) return undefined;
    const [leaf, position] = locate(this.#root, rank);
    return leaf.keyAt(position);
  }

  /**
   * Returns the values of the keys with `start <= rank < end`. It reads no key, and so is much faster than a range, but
   * does not suit values that are derived from their keys.
   */
  itemsAt(start: number, end: number): Item[] {
    const first = Math.max(0, start);
    const items = new Array<Item>(Math.max(0, Math.min(end, this.size) - first));
    for (let done = 0; done < items.length;) {
      const [leaf, position] = locate(this.#root, first + done);
      const count = Math.min(leaf.size - position, items.length - done);
      for (let at = 0; at < count; at++) items[done + at] = leaf.itemAt(position + at, "");
      done += count;
    }
    return items;
  }

  /** Returns an immutable view of the current entries in O(1) time. Later writes copy the nodes that they change. */
  snapshotView(): OrderedMapView<Item> {
    return this.copy();
  }

  /**
   * Returns the current entries with `from <= key < until`, for a single iteration. This can need less memory than a
   * view. A view keeps all its values alive, even values that the map has overwritten since. A single pass releases the
   * entries as it yields them, so that they can be freed. The call visits each leaf of the range, but no entry.
   */
  singlePass(from = "", until?: string): SinglePass<Item> {
    const size = this.count(from, until);
    this.#share();
    const unread: Leaf<Item>[] = [];
    pinLeaves(this.#root, from, until, unread);
    const entries = drain(unread, from, until);
    abandonedPasses.register(entries, unread);
    return { size, [Symbol.iterator]: () => entries };
  }

  /** Like {@link singlePass}, for lookups and ranges. It keeps all its values until it is released. */
  pinnedView(from: string, until: string | undefined): PinnedView<Item> {
    const entries = this.copy();
    entries.#root = entries.#clipped(this.#root, from, until);
    const pinned: Leaf<Item>[] = [];
    pinLeaves(entries.#root, "", undefined, pinned);
    const release = (count: number, settles = true): boolean => {
      for (const leaf of pinned.splice(Math.max(0, pinned.length - count))) {
        leaf.unpin();
        if (settles) leaf.settle();
      }
      return pinned.length > 0;
    };
    return { entries, release };
  }

  /** Returns a tree of only those leaves that overlap a range, so that no search can reach another. */
  #clipped(node: Node<Item>, from: string, until: string | undefined): Node<Item> {
    if (node.isLeaf || (from === "" && until === undefined)) return node;
    const first = upperBound(node.separators, from);
    const last = until === undefined ? node.separators.length : upperBound(node.separators, until);
    const children = node.children.slice(first, last + 1)
      .map((child, at) => this.#clipped(child, at === 0 ? from : "", first + at === last ? until : undefined));
    return this.#newBranch(node.separators.slice(first, last), children);
  }

  /** Returns a copy of the map in O(1) time. Later writes to either map copy the nodes that they change. */
  copy(): OrderedMap<Item> {
    const copy = new OrderedMap(this.#emptyLeaf);
    copy.#root = this.#root;
    this.#share();
    return copy;
  }

  /** Sets the value of a key. Returns the previous value, or undefined. */
  set(key: string, value: Item): Item | undefined {
    const found = this.#leafFoundFor(key);
    this.#foundLeaf = null;
    if (found !== null && this.#foundAt >= 0 && this.#isFoundOwned && found.size <= found.maxSize) {
      const replaced = found.itemAt(this.#foundAt, key);
      found.replace(this.#foundAt, key, value);
      return replaced;
    }
    if (found !== null && this.#foundAt < 0 && this.#isFoundOwned && found.size < found.maxSize) {
      this.#resizeFoundPath(1);
      found.insert(~this.#foundAt, key, value);
      return undefined;
    }
    this.#previous = undefined;
    const root = this.#own(this.#root);
    this.#root = root;
    this.#isPositionKnown = found !== null;
    const split = root.isLeaf ? this.#setInLeaf(root, key, value, true) : this.#setInBranch(root, key, value, true);
    if (split !== null) this.#root = this.#newBranch([split.separator], [split.left, split.right]);
    const previous = this.#previous;
    this.#previous = undefined; // Do not keep a large value alive.
    return previous;
  }

  /** Like {@link set} for each key. The keys must ascend. It visits each node once. Returns the previous values. */
  setAll(keys: readonly string[], values: readonly Item[]): (Item | undefined)[] {
    const previous = new Array<Item | undefined>(keys.length).fill(undefined);
    if (keys.length === 0) return previous;
    this.#foundLeaf = null;
    let nodes = this.#setRun(this.#own(this.#root), { keys, items: values, previous }, 0, keys.length);
    while (nodes.length > 1) nodes = this.#branchesOver(nodes);
    this.#root = nodes[0] as Node<Item>;
    return previous;
  }

  /** Adds a leaf, which must have keys, all of them greater than those of the map. */
  appendLeaf(create: (owner: Owner) => Leaf<Item>): void {
    const leaf = create(this.#owner);
    this.#foundLeaf = null;
    if (this.size === 0) {
      this.#root = leaf;
      return;
    }
    const root = this.#own(this.#root);
    const sibling = this.#appendBelow(root, leaf);
    this.#root = sibling === null ? root : this.#newBranch([leaf.keyAt(0)], [root, sibling]);
  }

  /** Returns the number of nodes, by visiting all of them. */
  nodeCount(): number {
    return countNodes(this.#root);
  }

  /** Returns all leaves, for tests of their invariants. */
  leaves(): Leaf<Item>[] {
    return leavesOf(this.#root);
  }

  /** Removes a key. Returns its value, or undefined. */
  delete(key: string): Item | undefined {
    const previous = this.get(key);
    const found = this.#foundLeaf;
    this.#foundLeaf = null;
    if (previous === undefined) return undefined;
    if (found !== null && this.#isFoundOwned && !isUnderfull(found)) {
      this.#resizeFoundPath(-1);
      found.remove(this.#foundAt);
      return previous;
    }
    this.#root = this.#own(trimmedRoot(this.#root));
    let node: Node<Item> = this.#root;
    while (!node.isLeaf) {
      const child: Node<Item> = this.#childForDeletion(node, key);
      node.size--;
      node = child;
    }
    node.remove(node === found ? this.#foundAt : node.search(key));
    return previous;
  }

  /**
   * Like {@link delete} for each key. Ascending keys of one leaf are removed together, so that a leaf that compacts
   * itself does so once for all of them.
   */
  deleteAll(keys: readonly string[]): (Item | undefined)[] {
    const items: (Item | undefined)[] = [];
    while (items.length < keys.length) {
      items.push(...this.#deleteRunExceptLast(keys, items.length));
      // The last key of a run takes the usual path, which merges the leaf if it is now underfull.
      items.push(this.delete(keys[items.length] as string));
    }
    return items;
  }

  /** A *run* is the keys from `keys[from]` on that ascend within one leaf. Returns the removed items. */
  #deleteRunExceptLast(keys: readonly string[], from: number): Item[] {
    const first = keys[from] as string;
    const leaf = leafOf(this.#root, first);
    const positions = runIn(leaf, keys, from).slice(0, -1);
    if (positions.length === 0) return [];
    const items = positions.map((position, at) => leaf.itemAt(position, keys[from + at] as string));
    this.#foundLeaf = null;
    this.#root = this.#own(this.#root);
    let node: Node<Item> = this.#root;
    while (!node.isLeaf) {
      node.size -= positions.length;
      node = this.#ownChild(node, upperBound(node.separators, first));
    }
    node.removeAll(positions);
    return items;
  }

  #leafFoundFor(key: string): Leaf<Item> | null {
    return key === this.#foundKey ? this.#foundLeaf : null;
  }

  /** Searches for a key, and caches the result. */
  #find(key: string): Leaf<Item> {
    const owner = this.#owner;
    let node = this.#root;
    let isOwned = node.owner === owner;
    for (let depth = 0; !node.isLeaf; depth++) {
      const position = upperBound(node.separators, key);
      this.#foundPath[depth] = position;
      node = node.children[position] as Node<Item>;
      isOwned &&= node.owner === owner;
    }
    this.#foundLeaf = node;
    this.#foundKey = key;
    this.#foundAt = node.search(key);
    this.#isFoundOwned = isOwned;
    return node;
  }

  /** Counts added keys in the branches above the found leaf, without comparing keys again. */
  #resizeFoundPath(added: number): void {
    let node = this.#root;
    for (let depth = 0; !node.isLeaf; depth++) {
      node.size += added;
      node = node.children[this.#foundPath[depth] as number] as Node<Item>;
    }
  }

  /** Gives up the ownership of all nodes, because a view will share them. */
  #share(): void {
    this.#owner = {};
    this.#foundLeaf = null;
  }

  /**
   * Returns the child whose range includes `key`. First ensures that this map owns the child, and that the child has at
   * least two keys or children, so that a deletion cannot leave it empty. This map must own `branch`, which must have
   * at least two children.
   */
  #childForDeletion(branch: Branch<Item>, key: string): Node<Item> {
    const { separators, children } = branch;
    let position = upperBound(separators, key);
    const target = children[position];
    if (target !== undefined && isUnderfull(target)) {
      this.#mergeOrRebalance(branch, position);
      position = upperBound(separators, key);
    }
    return this.#ownChild(branch, position);
  }

  /** Returns a child of an owned branch, after replacing it with a copy if it is shared. */
  #ownChild({ children }: Branch<Item>, position: number): Node<Item> {
    const shared = children[position];
    invariant(shared !== undefined, "a branch has one more child than separators");
    const child = this.#own(shared);
    children[position] = child;
    return child;
  }

  /** Merges the child at `position` with a sibling, or rebalances the two. */
  #mergeOrRebalance(branch: Branch<Item>, position: number): void {
    const { separators, children } = branch;
    const at = Math.max(0, position - 1);
    const left = children[at];
    const right = children[at + 1];
    const separator = separators[at];
    if (left === undefined || right === undefined || separator === undefined) return;
    const owner = this.#owner;
    if (left.isLeaf && right.isLeaf) {
      const both = left.concat(right, owner);
      const leaves = both.size <= maxMergedShare * both.maxSize ? [both] : both.split(owner);
      children.splice(at, 2, ...leaves);
      separators.splice(at, 1, ...leaves.slice(1).map((leaf) => leaf.keyAt(0)));
    } else if (!left.isLeaf && !right.isLeaf) {
      const below = left.children.concat(right.children);
      const between = left.separators.concat(separator, right.separators);
      const isMerge = below.length <= maxMergedShare * maxBranchWidth;
      const cut = isMerge ? below.length : below.length >>> 1;
      const first = this.#newBranch(between.slice(0, cut - 1), below.slice(0, cut));
      const second = this.#newBranch(between.slice(cut), below.slice(cut));
      children.splice(at, 2, ...(isMerge ? [first] : [first, second]));
      separators.splice(at, 1, ...between.slice(cut - 1, cut));
    }
  }

  /** Returns the node if it may be changed in place, otherwise a copy. */
  #own(node: Node<Item>): Node<Item> {
    if (node.owner === this.#owner) return node;
    return node.isLeaf ? node.copy(this.#owner) : this.#newBranch(node.separators.slice(), node.children.slice());
  }

  #newBranch(separators: string[], children: Node<Item>[]): Branch<Item> {
    const size = children.reduce((sum, child) => sum + child.size, 0);
    return { isLeaf: false, owner: this.#owner, separators, children, size };
  }

  /** Adds a last leaf below an owned node. If the node cannot take it, returns a right sibling that has the leaf. */
  #appendBelow(node: Node<Item>, leaf: Leaf<Item>): Node<Item> | null {
    if (node.isLeaf) return leaf;
    const { separators, children } = node;
    const added = this.#appendBelow(this.#ownChild(node, separators.length), leaf);
    if (added !== null) {
      if (children.length >= maxBranchWidth) return this.#newBranch([], [added]);
      separators.push(leaf.keyAt(0));
      children.push(added);
    }
    node.size += leaf.size;
    return null;
  }

  /** Sets a key in an owned leaf. `isLast` is whether the leaf is the rightmost one of the tree. */
  #setInLeaf(leaf: Leaf<Item>, key: string, value: Item, isLast: boolean): Split<Item> | null {
    const { size } = leaf;
    let found = this.#foundAt;
    if (!this.#isPositionKnown) found = isLast && size > 0 && key > leaf.keyAt(size - 1) ? ~size : leaf.search(key);
    if (found >= 0) {
      this.#previous = leaf.itemAt(found, key);
      leaf.replace(found, key, value);
      return this.#splitIfWide(leaf);
    }
    // Keys are often inserted in ascending order, as during a restore. So if the new key is the greatest of the map,
    // split just before it, which leaves the left leaf full. In any other leaf, that would give each of a series of
    // descending keys a leaf of its own.
    if (isLast && found === ~size && size >= leaf.maxSize) {
      const right = this.#emptyLeaf(this.#owner);
      right.insert(0, key, value);
      // A copy drops the capacity that arrays gain as they grow.
      return { left: leaf.copy(this.#owner), separator: key, right };
    }
    leaf.insert(~found, key, value);
    return this.#splitIfWide(leaf);
  }

  #splitIfWide(leaf: Leaf<Item>): Split<Item> | null {
    if (leaf.size <= leaf.maxSize) return null;
    const [left, right] = leaf.split(this.#owner);
    return { left, separator: right.keyAt(0), right };
  }

  /** Sets a part of a run in or below an owned node. Returns the nodes that take its place. */
  #setRun(node: Node<Item>, run: Run<Item>, from: number, until: number): readonly Node<Item>[] {
    if (node.isLeaf) return node.setRun(run, from, until);
    const { separators, children } = node;
    for (let start = from; start < until;) {
      const position = upperBound(separators, run.keys[start] as string);
      const bound = separators[position];
      const end = bound === undefined ? until : lowerBound(run.keys, bound, start + 1, until);
      const child = this.#ownChild(node, position);
      node.size -= child.size;
      const nodes = this.#setRun(child, run, start, end);
      children[position] = nodes[0] as Node<Item>;
      for (let at = 0; at < nodes.length; at++) {
        const added = nodes[at] as Node<Item>;
        node.size += added.size;
        if (at === 0) continue;
        insertAt(separators, position + at - 1, firstKeyOf(added));
        insertAt(children, position + at, added);
      }
      start = end;
    }
    return children.length <= maxBranchWidth ? [node] : this.#branchesOver(children, separators);
  }

  /** Returns as few branches as can hold these nodes. */
  #branchesOver(nodes: readonly Node<Item>[], separators = nodes.slice(1).map(firstKeyOf)): Branch<Item>[] {
    return evenRanges(nodes.length, maxBranchWidth)
      .map(([start, end]) => this.#newBranch(separators.slice(start, end - 1), nodes.slice(start, end)));
  }

  /** Sets a key below an owned branch. */
  #setInBranch(branch: Branch<Item>, key: string, value: Item, isLast: boolean): Split<Item> | null {
    const { separators, children } = branch;
    const position = isLast && isAfter(separators, key) ? separators.length : upperBound(separators, key);
    const child = this.#ownChild(branch, position);
    const isLastChild = isLast && position === separators.length;
    const split = child.isLeaf
      ? this.#setInLeaf(child, key, value, isLastChild)
      : this.#setInBranch(child, key, value, isLastChild);
    if (this.#previous === undefined) branch.size++;
    if (split === null) return null;
    children[position] = split.left;
    insertAt(separators, position, split.separator);
    insertAt(children, position + 1, split.right);
    if (children.length <= maxBranchWidth) return null;
    const at = isLastChild ? children.length - 1 : children.length >>> 1;
    const rightChildren = children.splice(at);
    const rightSeparators = separators.splice(at);
    const separator = separators.pop() ?? "";
    const sibling = this.#newBranch(rightSeparators, rightChildren);
    branch.size -= sibling.size;
    return { left: branch, separator, right: sibling };
  }
}

/**
 * Unpins what a single pass has left unread, once the pass is garbage. Settling all these leaves at once would block the
 * event loop, so that is left to the next write or pass.
 */
const abandonedPasses = new FinalizationRegistry((unread: readonly Leaf<unknown>[]) => {
  for (const leaf of unread) leaf.unpin();
});

/** Pins the leaves that overlap a range, and adds them to `leaves` in descending order. */
function pinLeaves<Item>(node: Node<Item>, from: string, until: string | undefined, leaves: Leaf<Item>[]): void {
  if (node.isLeaf) {
    node.pin();
    leaves.push(node);
    return;
  }
  const { separators, children } = node;
  const first = upperBound(separators, from);
  const last = until === undefined ? separators.length : upperBound(separators, until);
  for (let at = last; at >= first; at--) pinLeaves(children[at] as Node<Item>, from, until, leaves);
}

/** Yields the entries of a stack of pinned leaves. Removes each leaf after reading it, so that it can be freed. */
function* drain<Item>(
  unread: Leaf<Item>[],
  from: string,
  until: string | undefined,
): IterableIterator<readonly [string, Item]> {
  for (let leaf = unread.at(-1); leaf !== undefined; leaf = unread.at(-1)) {
    const end = endIn(leaf, until);
    for (let at = startIn(leaf, from); at < end; at++) {
      const key = leaf.keyAt(at);
      yield [key, leaf.itemAt(at, key)];
    }
    unread.pop();
    leaf.unpin();
    leaf.settle();
  }
}

/** Skips branches with a single child at the top of the tree. */
function trimmedRoot<Item>(root: Node<Item>): Node<Item> {
  let node = root;
  while (!node.isLeaf && node.children.length === 1) {
    const [only] = node.children;
    if (only === undefined) return node;
    node = only;
  }
  return node;
}

/** Returns the position of the first key >= `from`. */
function startIn<Item>(leaf: Leaf<Item>, from: string): number {
  const found = from === "" ? 0 : leaf.search(from);
  return found < 0 ? ~found : found;
}

/** Returns the position after the last key < `until`. */
function endIn<Item>(leaf: Leaf<Item>, until: string | undefined): number {
  return until === undefined ? leaf.size : startIn(leaf, until);
}

/**
 * Returns the index of the first element > `key`. For a branch's separators, this is the index of the child that covers
 * `key`.
 */
function upperBound(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((keys[middle] ?? "") <= key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Whether `key` is greater than the last of `keys`. A restore adds only such keys, and so needs no search. */
function isAfter(keys: readonly string[], key: string): boolean {
  return keys.length > 0 && key > (keys[keys.length - 1] ?? "");
}

/** Returns the leaf whose range includes `key`. */
function leafOf<Item>(root: Node<Item>, key: string): Leaf<Item> {
  let node = root;
  while (!node.isLeaf) node = node.children[upperBound(node.separators, key)] as Node<Item>;
  return node;
}

/** Returns the least key in or below a node, which must have one. */
function firstKeyOf<Item>(node: Node<Item>): string {
  return locate(node, 0)[0].keyAt(0);
}

/** Returns the leaf and the position of the key with this rank, which must exist. */
function locate<Item>(root: Node<Item>, rank: number): readonly [leaf: Leaf<Item>, position: number] {
  let node = root;
  let position = rank;
  while (!node.isLeaf) {
    for (const child of node.children) {
      node = child;
      if (position < child.size) break;
      position -= child.size;
    }
  }
  return [node, position];
}

/** Returns the positions of the keys from `keys[from]` on, for as long as they are in the leaf and ascend. */
function runIn<Item>(leaf: Leaf<Item>, keys: readonly string[], from: number): number[] {
  const positions: number[] = [];
  for (let at = from; at < keys.length; at++) {
    const position = leaf.search(keys[at] as string);
    if (position <= (positions.at(-1) ?? -1)) break;
    positions.push(position);
  }
  return positions;
}

/** Yields the entries with `from <= key < until`, ascending. */
function* walk<Item>(
  node: Node<Item>,
  from: string,
  until: string | undefined,
): IterableIterator<readonly [string, Item]> {
  // Use an explicit stack, because nested generators would pass every entry through each level of the tree.
  const stack: { readonly branch: Branch<Item>; next: number }[] = [];
  let current: Node<Item> | undefined = node;
  let start = from;
  while (current !== undefined) {
    while (!current.isLeaf) {
      const first: number = upperBound(current.separators, start);
      const child: Node<Item> | undefined = current.children[first];
      if (child === undefined) return;
      stack.push({ branch: current, next: first + 1 });
      current = child;
    }
    // Only the last leaf of the range has to compare its keys.
    const parent = stack.at(-1);
    const above = parent?.branch.separators[parent.next - 1];
    const limit = above !== undefined && until !== undefined && above <= until ? undefined : until;
    for (let position = startIn(current, start); position < current.size; position++) {
      const key = current.keyAt(position);
      if (limit !== undefined && key >= limit) return;
      yield [key, current.itemAt(position, key)];
    }
    start = ""; // Read the leaves to the right from their start.
    current = undefined;
    for (let top = stack.at(-1); top !== undefined && current === undefined; top = stack.at(-1)) {
      current = top.branch.children[top.next];
      top.next++;
      if (current === undefined) stack.pop();
    }
  }
}

/** Yields the entries with `from <= key < until`, descending. */
function* walkBack<Item>(
  node: Node<Item>,
  from: string,
  until: string | undefined,
): IterableIterator<readonly [string, Item]> {
  const stack: { readonly branch: Branch<Item>; next: number }[] = [];
  let current: Node<Item> | undefined = node;
  let end = until;
  while (current !== undefined) {
    while (!current.isLeaf) {
      const last: number = end === undefined ? current.children.length - 1 : lowerBound(current.separators, end);
      const child: Node<Item> | undefined = current.children[last];
      if (child === undefined) return;
      stack.push({ branch: current, next: last - 1 });
      current = child;
    }
    const parent = stack.at(-1);
    const below = parent?.branch.separators[parent.next];
    const isInside = below !== undefined && below >= from;
    for (let position = endIn(current, end) - 1; position >= 0; position--) {
      const key = current.keyAt(position);
      if (!isInside && key < from) return;
      yield [key, current.itemAt(position, key)];
    }
    end = undefined; // Read the leaves to the left from their end.
    current = undefined;
    for (let top = stack.at(-1); top !== undefined && current === undefined; top = stack.at(-1)) {
      current = top.branch.children[top.next];
      top.next--;
      if (current === undefined) stack.pop();
    }
  }
}

/** Returns the number of keys with `from <= key < until`. */
function countKeys<Item>(node: Node<Item>, from: string, until: string | undefined): number {
  if (from === "" && until === undefined) return node.size;
  if (node.isLeaf) return Math.max(0, endIn(node, until) - startIn(node, from));
  const first = upperBound(node.separators, from);
  const last = until === undefined ? node.children.length - 1 : upperBound(node.separators, until);
  let count = 0;
  for (let at = first; at <= last; at++) {
    const child = node.children[at];
    // Only the outermost children can have keys outside the range.
    if (child !== undefined) count += countKeys(child, at === first ? from : "", at === last ? until : undefined);
  }
  return count;
}

/** Returns the number of children of a branch, or of keys of a leaf. */
function widthOf<Item>(node: Node<Item>): number {
  return node.isLeaf ? node.size : node.children.length;
}

function maxWidthOf<Item>(node: Node<Item>): number {
  return node.isLeaf ? node.maxSize : maxBranchWidth;
}

function isUnderfull<Item>(node: Node<Item>): boolean {
  return widthOf(node) < Math.max(2, minShare * maxWidthOf(node));
}

function leavesOf<Item>(node: Node<Item>): Leaf<Item>[] {
  return node.isLeaf ? [node] : node.children.flatMap(leavesOf);
}

/** Returns the number of nodes in a tree. */
function countNodes<Item>(node: Node<Item>): number {
  if (node.isLeaf) return 1;
  return node.children.reduce((count, child) => count + countNodes(child), 1);
}
