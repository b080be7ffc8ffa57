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
 * @module
 */

/** An immutable view of an {@link OrderedMap}. */
export interface OrderedMapView<Item> {
  /** Number of keys. */
  readonly size: number;
  /** Returns the value of a key, or undefined. */
  get(key: string): Item | undefined;
  /**
   * Yields the entries with `from <= key < until` in order; without `until` there is no upper bound. Do not modify the
   * map during iteration.
   */
  range(from?: string, until?: string): IterableIterator<readonly [key: string, value: Item]>;
  /** Like {@link range}, but yields the entries in descending order. */
  rangeBack(from?: string, until?: string): IterableIterator<readonly [key: string, value: Item]>;
  /** Returns the number of entries in {@link range}. Takes O(log n) time. */
  count(from?: string, until?: string): number;
}

/** Entries of an {@link OrderedMap} at one point in time. They can be iterated only once. */
export interface SinglePass<Item> extends Iterable<readonly [key: string, value: Item]> {
  /** Number of entries. */
  readonly size: number;
}

/** Maximum width of a node. The width is the number of keys in a leaf, or of children in a branch. */
const maxWidth = 64;

/** A node with fewer children or keys than this is merged or rebalanced before a deletion descends into it. */
const minWidth = 16;

/** Maximum width of a merged node. If two siblings together are wider, they are rebalanced instead of merged. */
const maxMergedWidth = 48;

/** Identifies the map that may change a node in place. */
type Owner = Record<never, never>;

/** A node that holds entries. The keys are in ascending order, and `keys[i]` maps to `values[i]`. */
interface Leaf<Item> {
  readonly isLeaf: true;
  readonly owner: Owner;
  keys: string[];
  values: Item[];
}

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

/** An ordered map with string keys. `Item` must not include null or undefined. Undefined means "no such key". */
export class OrderedMap<Item> implements OrderedMapView<Item> {
  #owner: Owner = {};
  #root: Node<Item> = { isLeaf: true, owner: this.#owner, keys: [], values: [] };
  /** The separator key between the two halves of the node that was split last. The parent reads the key from here. */
  #splitKey = "";
  /** The value that {@link set} replaced. */
  #previous: Item | undefined = undefined;
  /**
   * These three fields cache where {@link get} last found a key, so that a following {@link set} of the same key need
   * not search the tree again. `#foundLeaf` is null if the leaf is shared with a view or a copy, and so must not be
   * changed in place. Any change to the map clears the cache.
   */
  #foundLeaf: Leaf<Item> | null = null;
  #foundKey = "";
  #foundAt = 0;

  /** Number of keys. */
  get size(): number {
    return sizeOf(this.#root);
  }

  /** Returns the value of a key, or undefined. */
  get(key: string): Item | undefined {
    const owner = this.#owner;
    let node = this.#root;
    let isOwned = node.owner === owner;
    while (!node.isLeaf) {
      const child: Node<Item> | undefined = node.children[upperBound(node.separators, key)];
      if (child === undefined) return undefined;
      isOwned &&= child.owner === owner;
      node = child;
    }
    const at = lowerBound(node.keys, key);
    const found = node.keys[at];
    if (found !== key) return undefined;
    this.#foundLeaf = isOwned ? node : null;
    this.#foundKey = found;
    this.#foundAt = at;
    return node.values[at];
  }

  /**
   * Returns a string that equals `key`. If {@link get} has just found the key, it is the map's own copy, which costs no
   * memory to keep.
   */
  shared(key: string): string {
    return key === this.#foundKey ? this.#foundKey : key;
  }

  /**
   * Yields the entries with `from <= key < until` in order. To modify the map during iteration, iterate over a view.
   */
  range(from = "", until?: string): IterableIterator<readonly [string, Item]> {
    return walk(this.#root, from, until);
  }

  /** Like {@link range}, but yields the entries in descending order. */
  rangeBack(from = "", until?: string): IterableIterator<readonly [string, Item]> {
    return walkBack(this.#root, from, until);
  }

  /** Returns the number of keys with `from <= key < until`. */
  count(from = "", until?: string): number {
    return countKeys(this.#root, from, until);
  }

  /** Returns an immutable view of the current entries in O(1) time. Later writes copy the nodes that they change. */
  snapshotView(): OrderedMapView<Item> {
    return this.copy();
  }

  /**
   * Returns the current entries with `from <= key < until`, for a single iteration. This can need less memory than a
   * view. A view keeps all its values alive, even values that the map has overwritten since. A single pass releases the
   * entries as it yields them, so that they can be freed. The call takes O(log n) time.
   */
  singlePass(from = "", until?: string): SinglePass<Item> {
    const size = this.count(from, until);
    const entries = drain([this.copy().#root], from, until);
    return { size, [Symbol.iterator]: () => entries };
  }

  /** Returns a copy of the map in O(1) time. Later writes to either map copy the nodes that they change. */
  copy(): OrderedMap<Item> {
    const copy = new OrderedMap<Item>();
    copy.#root = this.#root;
    this.#owner = {};
    this.#foundLeaf = null;
    return copy;
  }

  /** Sets the value of a key. Returns the previous value, or undefined. */
  set(key: string, value: Item): Item | undefined {
    const found = this.#foundLeaf;
    this.#foundLeaf = null;
    if (found !== null && key === this.#foundKey) {
      const replaced = found.values[this.#foundAt];
      found.values[this.#foundAt] = value;
      return replaced;
    }
    this.#previous = undefined;
    const root = this.#own(this.#root);
    this.#root = root;
    const right = root.isLeaf ? this.#setInLeaf(root, key, value, true) : this.#setInBranch(root, key, value, true);
    if (right !== null) this.#root = this.#newBranch([this.#splitKey], [root, right]);
    const previous = this.#previous;
    this.#previous = undefined; // Do not keep a large value alive.
    return previous;
  }

  /** Returns the number of nodes, by visiting all of them. */
  nodeCount(): number {
    return countNodes(this.#root);
  }

  /** Removes a key. Returns its value, or undefined. */
  delete(key: string): Item | undefined {
    const previous = find(this.#root, key);
    this.#foundLeaf = null;
    if (previous === undefined) return undefined;
    this.#root = this.#own(trimmedRoot(this.#root));
    let node: Node<Item> = this.#root;
    while (!node.isLeaf) {
      const child: Node<Item> | null = this.#childForDeletion(node, key);
      if (child === null) return undefined; // Impossible: a branch has one more child than separators.
      node.size--;
      node = child;
    }
    const position = lowerBound(node.keys, key);
    node.keys.splice(position, 1);
    node.values.splice(position, 1);
    return previous;
  }

  /**
   * Returns the child whose range includes `key`. First ensures that this map owns the child, and that the child has at
   * least two keys or children, so that a deletion cannot leave it empty. This map must own `branch`, which must have
   * at least two children.
   */
  #childForDeletion(branch: Branch<Item>, key: string): Node<Item> | null {
    const { separators, children } = branch;
    const target = children[upperBound(separators, key)];
    if (target !== undefined && widthOf(target) < minWidth) this.#mergeOrRebalance(branch, upperBound(separators, key));
    const position = upperBound(separators, key);
    const shared = children[position];
    if (shared === undefined) return null;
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
    const isMerge = widthOf(left) + widthOf(right) <= maxMergedWidth;
    const owner = this.#owner;
    if (left.isLeaf && right.isLeaf) {
      const keys = left.keys.concat(right.keys);
      const values = left.values.concat(right.values);
      const cut = isMerge ? keys.length : keys.length >>> 1;
      const nodes: Leaf<Item>[] = [{ isLeaf: true, owner, keys: keys.slice(0, cut), values: values.slice(0, cut) }];
      if (!isMerge) nodes.push({ isLeaf: true, owner, keys: keys.slice(cut), values: values.slice(cut) });
      children.splice(at, 2, ...nodes);
      separators.splice(at, 1, ...keys.slice(cut, cut + 1));
    } else if (!left.isLeaf && !right.isLeaf) {
      const below = left.children.concat(right.children);
      const between = left.separators.concat(separator, right.separators);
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
    return node.isLeaf
      ? { isLeaf: true, owner: this.#owner, keys: node.keys.slice(), values: node.values.slice() }
      : this.#newBranch(node.separators.slice(), node.children.slice());
  }

  #newBranch(separators: string[], children: Node<Item>[]): Branch<Item> {
    const size = children.reduce((sum, child) => sum + sizeOf(child), 0);
    return { isLeaf: false, owner: this.#owner, separators, children, size };
  }

  /**
   * Sets a key in an owned leaf. Returns the new right sibling if the leaf was split. `isLast` is whether the leaf is
   * the rightmost one of the tree.
   */
  #setInLeaf(leaf: Leaf<Item>, key: string, value: Item, isLast: boolean): Leaf<Item> | null {
    const { keys, values } = leaf;
    const position = isLast && isAfter(keys, key) ? keys.length : lowerBound(keys, key);
    if (keys[position] === key) {
      this.#previous = values[position];
      values[position] = value;
      return null;
    }
    insertAt(keys, position, key);
    insertAt(values, position, value);
    if (keys.length <= maxWidth) return null;
    // Keys are often inserted in ascending order, as during a restore. So if the new key is the greatest of the map,
    // split just before it, which leaves the left leaf full. In any other leaf, that would give each of a series of
    // descending keys a leaf of its own.
    const at = isLast && position === maxWidth ? position : keys.length >>> 1;
    // Copy both halves, because an array that shrinks in place keeps its capacity.
    leaf.keys = keys.slice(0, at);
    leaf.values = values.slice(0, at);
    this.#splitKey = keys[at] ?? "";
    return { isLeaf: true, owner: this.#owner, keys: keys.slice(at), values: values.slice(at) };
  }

  /** Sets a key below an owned branch. Returns the new right sibling if the branch was split. */
  #setInBranch(branch: Branch<Item>, key: string, value: Item, isLast: boolean): Branch<Item> | null {
    const { separators, children } = branch;
    const position = isLast && isAfter(separators, key) ? separators.length : upperBound(separators, key);
    const shared = children[position];
    if (shared === undefined) return null; // Impossible: a branch has one more child than separators.
    const child = this.#own(shared);
    children[position] = child;
    const isLastChild = isLast && position === separators.length;
    const right = child.isLeaf
      ? this.#setInLeaf(child, key, value, isLastChild)
      : this.#setInBranch(child, key, value, isLastChild);
    if (this.#previous === undefined) branch.size++;
    if (right === null) return null;
    insertAt(separators, position, this.#splitKey);
    insertAt<Node<Item>>(children, position + 1, right);
    if (children.length <= maxWidth) return null;
    const at = isLastChild ? children.length - 1 : children.length >>> 1;
    const rightChildren = children.splice(at);
    const rightSeparators = separators.splice(at);
    this.#splitKey = separators.pop() ?? "";
    const sibling = this.#newBranch(rightSeparators, rightChildren);
    branch.size -= sibling.size;
    return sibling;
  }
}

/**
 * Yields the entries of the subtrees on the stack `pending`, starting with the subtree on top. Keeps no reference to a
 * node after visiting it, so that the node can be freed.
 */
function* drain<Item>(
  pending: Node<Item>[],
  from: string,
  until: string | undefined,
): IterableIterator<readonly [string, Item]> {
  for (let leaf = nextLeaf(pending, from, until); leaf !== undefined; leaf = nextLeaf(pending, from, until)) {
    yield* walk(leaf, from, until);
  }
}

/**
 * Pops nodes from the stack `pending` until it finds a leaf, and returns that leaf. When it pops a branch, it pushes
 * those children of the branch that overlap the range.
 */
function nextLeaf<Item>(pending: Node<Item>[], from: string, until: string | undefined): Leaf<Item> | undefined {
  let node = pending.pop();
  for (; node !== undefined && !node.isLeaf; node = pending.pop()) {
    const { separators, children } = node;
    const last = until === undefined ? separators.length : upperBound(separators, until);
    pending.push(...children.slice(upperBound(separators, from), last + 1).reverse());
  }
  return node;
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

/** Returns the index of the first element >= `key`. */
function lowerBound(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((keys[middle] ?? "") < key) low = middle + 1;
    else high = middle;
  }
  return low;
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

/** Inserts an item in place. */
function insertAt<T>(array: T[], position: number, item: T): void {
  // A loop over at most 65 slots is several times as fast here as splice or copyWithin.
  let moved = item;
  for (let slot = position; slot < array.length; slot++) {
    const pushedOut = array[slot] ?? item;
    array[slot] = moved;
    moved = pushedOut;
  }
  array.push(moved);
}

/** Returns the value of a key, or undefined. */
function find<Item>(root: Node<Item>, key: string): Item | undefined {
  let node = root;
  while (!node.isLeaf) {
    const child = node.children[upperBound(node.separators, key)];
    if (child === undefined) return undefined;
    node = child;
  }
  const position = lowerBound(node.keys, key);
  return node.keys[position] === key ? node.values[position] : undefined;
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
    const { keys, values } = current;
    for (let position = lowerBound(keys, start); position < keys.length; position++) {
      const key = keys[position];
      const value = values[position];
      if (key === undefined || value === undefined || (until !== undefined && key >= until)) return;
      yield [key, value];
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
    const { keys, values } = current;
    for (let position = (end === undefined ? keys.length : lowerBound(keys, end)) - 1; position >= 0; position--) {
      const key = keys[position];
      const value = values[position];
      if (key === undefined || value === undefined || key < from) return;
      yield [key, value];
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
  if (from === "" && until === undefined) return sizeOf(node);
  if (node.isLeaf) {
    const end = until === undefined ? node.keys.length : lowerBound(node.keys, until);
    return Math.max(0, end - lowerBound(node.keys, from));
  }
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

/** Returns the number of keys in or below a node. */
function sizeOf<Item>(node: Node<Item>): number {
  return node.isLeaf ? node.keys.length : node.size;
}

/** Returns the number of children of a branch, or of keys of a leaf. */
function widthOf<Item>(node: Node<Item>): number {
  return node.isLeaf ? node.keys.length : node.children.length;
}

/** Returns the number of nodes in a tree. */
function countNodes<Item>(node: Node<Item>): number {
  if (node.isLeaf) return 1;
  return node.children.reduce((count, child) => count + countNodes(child), 1);
}
