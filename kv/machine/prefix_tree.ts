/**
 * A map with string keys that finds all keys that are prefixes of a string. It is a radix tree, so every operation
 * takes time in proportion to the length of its argument at most, whatever the size of the map.
 *
 * @module
 */

/** Except for the root, a node has an item or at least two children. */
interface Node<Item> {
  /** The text from the parent to this node. */
  label: string;
  item: Item | undefined;
  /** By the first code unit of their label; null for a leaf. */
  children: Map<number, Node<Item>> | null;
}

/** See the module comment. */
export class PrefixTree<Item> {
  readonly #root: Node<Item> = { label: "", item: undefined, children: null };

  /** Returns the item of a key. If there is none, adds the result of `create`. */
  getOrAdd(key: string, create: () => Item): Item {
    let node = this.#root;
    for (let at = 0; at < key.length;) {
      node.children ??= new Map<number, Node<Item>>();
      const { children } = node;
      const unit = key.charCodeAt(at);
      let child = children.get(unit) ?? { label: key.slice(at), item: undefined, children: null };
      let shared = 1;
      while (shared < child.label.length && child.label.charCodeAt(shared) === key.charCodeAt(at + shared)) shared++;
      if (shared < child.label.length) {
        const { label } = child;
        child.label = label.slice(shared);
        child = {
          label: label.slice(0, shared),
          item: undefined,
          children: new Map([[label.charCodeAt(shared), child]]),
        };
      }
      children.set(unit, child);
      node = child;
      at += shared;
    }
    node.item ??= create();
    return node.item;
  }

  /** Removes a key. */
  delete(key: string): void {
    let parent = this.#root;
    let node = this.#root;
    for (let at = 0; at < key.length; at += node.label.length) {
      const child = childOf(node, key, at);
      if (child === undefined) return;
      parent = node;
      node = child;
    }
    node.item = undefined;
    if (node.children === null && node !== this.#root) {
      parent.children?.delete(node.label.charCodeAt(0));
      node = parent;
    }
    if (node.children?.size === 0) node.children = null;
    if (node === this.#root || node.item !== undefined || node.children?.size !== 1) return;
    for (const only of node.children.values()) Object.assign(node, only, { label: node.label + only.label });
  }

  /** Returns the items of the keys that `text` starts with, shortest key first; null if there are none. */
  along(text: string): Item[] | null {
    let found: Item[] | null = null;
    let node: Node<Item> | undefined = this.#root;
    for (let at = 0; node !== undefined; node = childOf(node, text, at)) {
      at += node.label.length;
      if (node.item !== undefined) {
        found ??= [];
        found.push(node.item);
      }
      if (at === text.length) break;
    }
    return found;
  }
}

/** Returns the child whose label is in `text` at position `at`. */
function childOf<Item>({ children }: Node<Item>, text: string, at: number): Node<Item> | undefined {
  const child = children?.get(text.charCodeAt(at));
  return child !== undefined && text.startsWith(child.label, at) ? child : undefined;
}
