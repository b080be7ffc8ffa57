/**
 * One command or read on the state. A write takes effect at once, and its inverse is recorded. When the command throws,
 * the inverses run in reverse order. So a command's cost depends on what it touches, not on the size of the state.
 *
 * Three things are deferred until the command has succeeded:
 *
 * - **Copying the objects that the command stores in the state.** Until then the command keeps using its own objects,
 *   so `(lists[name] ??= []).push(item)` works. The state holds an empty placeholder, and the command's object stands
 *   in for it. At the end the object is copied into the placeholder, and the command's own object is reset to its
 *   former contents. The reset matters because the object may be a constant of the program, and constants must not
 *   differ between replicas.
 * - **Changes to Dates, Uint8Arrays and ReplicatedMaps.** The command changes a copy; see `copy.ts`.
 * - **Deletions** from objects, Maps and Sets. Restoring a key to its position among 10,000 others would require
 *   rewriting all of them. A key that is only marked as deleted keeps its position.
 *
 * @module
 */
import { type Change, changeCodes, keysTo } from "./changes.ts";
import { type Container, entriesOf, removeKey, restore } from "./container.ts";
import {
  assignOpaque,
  copyAt,
  copyOpaque,
  emptyLike,
  isOpaque,
  isSameOpaque,
  isScalar,
  LargeCollection,
  maxDepth,
  type Opaque,
  pathOf,
  type Place,
  proxyKey,
  StateError,
  type View,
} from "./copy.ts";

/** Creates the proxy for `target`. */
export type CreateProxy = (transaction: Transaction, target: object, place: Place) => object;

/** What a transaction is for. */
export type TransactionKind =
  | "read"
  /** A command that runs only on this node. Its changes are recorded for the other replicas. */
  | "command"
  /**
   * A command that every replica runs, because its log entry predates cluster version 4. The meaning of such an entry
   * must never change, so this mode preserves the bugs of the release that wrote the entry.
   */
  | "oldCommand";

/** An object that the command uses in place of a state object. */
interface StandIn {
  readonly value: object;
  /**
   * The position at which the command stored the object. For a copy of an {@link Opaque} object, this is the position
   * of the original.
   */
  readonly place: Place;
  /** Whether `value` is a copy of an opaque object. */
  readonly isCopy: boolean;
}

/** The proxies, writes and undo log of one command or read. */
export class Transaction implements View {
  readonly kind: TransactionKind;
  readonly #createProxy: CreateProxy;
  /** The number of properties, items and members in the whole state. */
  #entries: number;
  #isOpen = true;
  /**
   * Whether the command has returned and its objects are being copied. Getters of those objects must not write to the
   * state.
   */
  #isFinishing = false;
  /** Inverses of the writes, oldest first. */
  readonly #undoLog: (() => void)[] = [];
  /** The proxy of each object, cached so that `===` works. */
  readonly #proxies = new Map<object, object>();
  /** Maps each state object to the object that the command uses in its place. */
  #standIns: Map<object, StandIn> | null = null;
  /** The copies that the command received for {@link Opaque} state objects. */
  #copies: Set<object> | null = null;
  /** Functions that reset the command's own objects to their contents at the time they were stored. */
  #contents: Map<object, () => void> | null = null;
  #deleted: Map<Container, Set<unknown>> | null = null;
  /** Containers whose whole content is in the undo log. Their keys can therefore be deleted immediately. */
  #saved: Set<Container> | null = null;
  /**
   * Objects that were removed from the state. The command may still write to them, but their entries do not count
   * towards the limit on the number of entries.
   */
  #detached: Set<object> | null = null;
  /** Opaque objects of the state, each with the command's copy. */
  readonly #changed: (readonly [Opaque, object])[] = [];
  /** The command's changes, in order. */
  readonly #changes: Change[] = [];
  #lastChange: Change | null = null;
  /** Whether the command has changed an object that had already been removed from the state. */
  #hasChangedRemoved = false;
  /** Arrays that may have holes. */
  #sparse: Map<unknown[], Place> | null = null;

  constructor(entries: number, kind: TransactionKind, createProxy: CreateProxy) {
    this.#entries = entries;
    this.kind = kind;
    this.#createProxy = createProxy;
  }

  /** The number of properties, items and members in the whole state. It is valid right after {@link finish}. */
  get entries(): number {
    return this.#entries;
  }

  assertOpen(): void {
    if (this.#isOpen) return;
    throw new StateError("Cannot use a part of the state after its command or read has ended: return what you need");
  }

  /** Throws unless this transaction belongs to a command that is still running. */
  assertWritable(): void {
    this.assertOpen();
    if (this.kind === "read") throw new StateError("Cannot change the state in a read: use a command");
    if (this.#isFinishing) throw new StateError("Cannot change the state in a getter: it runs after the command");
  }

  /** Makes every proxy throw from now on. */
  close(): void {
    this.#isOpen = false;
  }

  /**
   * Returns the proxy or stand-in through which the command sees `value`. The value is stored under `key` in `parent`.
   */
  wrap(value: unknown, parent: Place | string, key?: unknown): unknown {
    if (typeof value !== "object" || value === null) return value;
    const standIn = this.#standIns?.get(value);
    if (standIn !== undefined) return standIn.value;
    let proxy = this.#proxies.get(value);
    if (proxy !== undefined) return proxy;
    const place = { parent, key, depth: typeof parent === "string" ? 1 : parent.depth + 1, target: value };
    if (isOpaque(value)) return this.#wrapOpaque(value, place);
    proxy = this.#createProxy(this, value, place);
    this.#proxies.set(value, proxy);
    return proxy;
  }

  #wrapOpaque(original: Opaque, place: Place): object {
    const copy = copyOpaque(original);
    if (this.kind === "command") {
      if (copy instanceof LargeCollection) copy.record();
      (this.#copies ??= new Set()).add(copy);
    }
    return this.#setStandIn(original, { value: copy, place, isCopy: true });
  }

  standInFor(original: object): object | undefined {
    return this.#standIns?.get(original)?.value;
  }

  #setStandIn(original: object, standIn: StandIn): object {
    this.#standIns ??= new Map();
    this.#standIns.set(original, standIn);
    return standIn.value;
  }

  /**
   * Records a change to a state object so that the other replicas can replay it. Call this before making the change.
   */
  record(
    container: object,
    place: Place,
    code: keyof typeof changeCodes,
    first?: unknown,
    second?: unknown,
    old?: unknown,
  ): void {
    if (this.kind !== "command") return;
    if (this.#detached?.has(container)) return void (this.#hasChangedRemoved = true);
    const keys = container === this.#lastChange?.container ? this.#lastChange.keys : keysTo(place);
    this.#lastChange = { container, code: changeCodes[code], keys, first, second, old };
    this.#changes.push(this.#lastChange);
  }

  /** The command's changes, in order; valid between {@link finish} and {@link commit}. */
  get changes(): readonly Change[] {
    // A replaced object is diffed against the new one. The diff would be wrong if the other replicas have a different
    // old object.
    const canCompare = !this.#hasChangedRemoved && this.#deleted === null;
    return canCompare ? this.#changes : this.#changes.map((change) => ({ ...change, old: undefined }));
  }

  /** Allows temporary holes in an array. {@link finish} rejects any that remain. */
  allowHoles(array: unknown[], place: Place): void {
    this.#sparse ??= new Map();
    this.#sparse.set(array, place);
  }

  /** Records the inverse of a write that is about to be made. */
  onUndo(inverse: () => void): void {
    this.#undoLog.push(inverse);
  }

  /**
   * Returns what to store when the command assigns `value` to `key` of `container`. A scalar is stored as it is. For an
   * object, an empty placeholder is stored.
   */
  prepareValue(value: unknown, container: object, place: Place, key: unknown): unknown {
    if (isScalar(value)) return value;
    const at: Place = { parent: place, key, depth: place.depth + 1 };
    const original = emptyLike(value, at);
    this.#recordContent(value, at.depth);
    this.#setStandIn(original, { value: value as object, place: at, isCopy: false });
    if (this.#detached?.has(container)) this.#detached.add(original);
    return original;
  }

  /** Records the contents of one of the command's own objects, recursively. */
  #recordContent(value: unknown, depth: number): void {
    // Objects that are nested deeper than `maxDepth` are rejected when the command finishes.
    if (typeof value !== "object" || value === null || depth > maxDepth || this.#contents?.has(value)) return;
    // Objects that the command found in the state are not reset: their changes belong to the state.
    if (this.#copies?.has(value) || Reflect.get(value, proxyKey) !== undefined) return;
    this.#contents ??= new Map();
    if (isOpaque(value)) {
      const before = copyOpaque(value);
      this.#contents.set(value, () => assignOpaque(value, before));
    } else {
      const all = entriesOf(value);
      this.#contents.set(value, () => hasContents(value, all) || restore(value, all));
      for (const [, inner] of all) this.#recordContent(inner, depth + 1);
    }
  }

  #restoreOwn(): void {
    for (const [value, restoreValue] of this.#contents ?? []) {
      this.#contents?.delete(value);
      try {
        restoreValue();
      } catch {
        // A getter or setter of the object has thrown, so the object is not plain data and is not in the state.
      }
    }
  }

  /** Records that `container` has gained `count` entries. */
  grow(container: object, count: number): void {
    if (!this.#detached?.has(container)) this.#entries += count;
  }

  /** Records that `value` was removed from `container`. */
  release(value: unknown, container: object): void {
    if (!isScalar(value) && !this.#detached?.has(container)) this.#entries -= this.#detach(value);
  }

  /** Marks an object and all objects in it as removed. Returns the number of their entries. */
  #detach(value: unknown): number {
    if (typeof value !== "object" || value === null) return 0;
    this.#detached ??= new Set();
    this.#detached.add(value);
    if (isOpaque(value)) return 0;
    const deleted = this.deletedFrom(value);
    let entries = 0;
    for (const [key, inner] of entriesOf(value)) if (!deleted?.has(key)) entries += 1 + this.#detach(inner);
    return entries;
  }

  deletedFrom(container: object): ReadonlySet<unknown> | undefined {
    return this.#deleted?.get(container as Container);
  }

  /** Deletes an existing key. */
  delete(container: Container, key: unknown): void {
    if (this.#saved?.has(container)) return removeKey(container, key);
    this.#deleted ??= new Map();
    const deleted = this.#deleted.get(container);
    if (deleted === undefined) this.#deleted.set(container, new Set([key]));
    else deleted.add(key);
  }

  /**
   * Saves the whole content of a container in the undo log, and removes the keys that are marked as deleted. If such a
   * key is added again, it then becomes the container's last key.
   */
  save(container: Container): void {
    if (this.#saved?.has(container)) return;
    const all = entriesOf(container);
    this.onUndo(() => restore(container, all));
    this.#saved ??= new Set();
    this.#saved.add(container);
    for (const key of this.deletedFrom(container) ?? []) removeKey(container, key);
    this.#deleted?.delete(container);
  }

  /**
   * Copies the command's objects into the state. Throws if the result is not a valid state. {@link commit} must follow.
   */
  finish(maxEntries: number): void {
    this.#isFinishing = true;
    for (const [original, { value, place, isCopy }] of this.#standIns ?? []) {
      if (this.#detached?.has(original)) continue;
      if (original instanceof Uint8Array && original.length !== (value as Uint8Array).length) {
        throw new StateError("Cannot transfer or resize the buffer of a Uint8Array in the state: put in a new one");
      }
      // A new object is invisible until the command succeeds, so it can be filled now. An existing object is only
      // updated by `commit`.
      if (isCopy) this.#changeCopy(original as Opaque, value, place);
      else this.#entries += copyAt(value, place, original, this.kind === "oldCommand").entries;
    }
    for (const [array, place] of this.#sparse ?? []) {
      const at = this.#detached?.has(array) ? -1 : Array.from(array, (_, key) => key in array).indexOf(false);
      if (at >= 0) throw new StateError(`${pathOf({ parent: place, key: at, depth: 0 })} is a hole: use splice`);
    }
    if (this.#entries > maxEntries) {
      throw new StateError(
        `The state would have ${this.#entries} entries: ${maxEntries} is the limit. Keep a large collection in ` +
          "a ReplicatedMap, whose entries do not count",
      );
    }
    this.#restoreOwn();
  }

  #changeCopy(original: Opaque, value: object, place: Place): void {
    this.#changed.push([original, value]);
    if (this.kind !== "command") return;
    const recorded = value instanceof LargeCollection ? value.recorded() : null;
    if (recorded === null ? isSameOpaque(original, value) : recorded.length === 0) return;
    this.record(original, place, "assign", recorded ?? value);
  }

  /** Throws if a read has changed a copy of an opaque object, because that change would have no effect on the state. */
  assertUnchanged(): void {
    for (const [original, { value }] of this.#standIns ?? []) {
      if (!isSameOpaque(original as Opaque, value)) this.assertWritable();
    }
  }

  /** Applies the deferred changes. */
  commit(): void {
    for (const [original, copy] of this.#changed) assignOpaque(original, copy);
    for (const [container, keys] of this.#deleted ?? []) for (const key of keys) removeKey(container, key);
  }

  /** Rolls back the state, and resets the command's own objects to their contents at the time they were stored. */
  undo(): void {
    for (let inverse = this.#undoLog.pop(); inverse !== undefined; inverse = this.#undoLog.pop()) inverse();
    this.#restoreOwn();
  }
}

/** Whether `all` is the exact content of `value`, in this order. */
function hasContents(value: object, all: readonly (readonly [unknown, unknown])[]): boolean {
  const now = entriesOf(value);
  return now.length === all.length &&
    now.every(([key, inner], at) => Object.is(key, all[at]?.[0]) && Object.is(inner, all[at]?.[1]));
}
