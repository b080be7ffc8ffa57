/**
 * One command or read on the state. A write takes effect at once, and its inverse is recorded. When the command throws,
 * the inverses run in reverse order. So a command's cost depends on what it touches, not on the size of the state.
 *
 * Three things are deferred until the command has succeeded:
 *
 * - **Copying the objects that the command stores in the state.** Until then the command keeps using its own objects,
 *   so `(lists[name] ??= []).push(item)` works. Meanwhile the state holds an empty placeholder. When the command reads
 *   the placeholder, it gets its own object back, which is called a *stand-in*. At the end, the stand-in is copied into
 *   the placeholder. The stand-in may be a constant of the program, so it is then reset to the contents that it had
 *   when it was stored; see `own_objects.ts`.
 * - **Changes to Dates, Uint8Arrays and ReplicatedMaps.** These *opaque* objects get no proxy. The command changes a
 *   copy instead, which is also a stand-in; see `copy.ts`.
 * - **Deletions** from objects, Maps and Sets. If a key were deleted at once, an undo would have to restore the key
 *   order by rewriting up to 10,000 keys. So a key is only marked as deleted, and keeps its position.
 *
 * @module
 */
import { AliasCheck, lossCheck } from "./alterations.ts";
import { type Change, changeCodes, keysTo, largeCollectionsIn } from "./changes.ts";
import { closeCopy, lateChange } from "./closed_copies.ts";
import { isBypassed } from "./collection_views.ts";
import { type Container, entriesOf, removeKey, restore } from "./container.ts";
import {
  type Alteration,
  assignOpaque,
  copyAt,
  type CopyObserver,
  copyOpaque,
  emptyLike,
  isOpaque,
  isSameOpaque,
  isScalar,
  LargeCollection,
  type Opaque,
  pathOf,
  type Place,
  proxyKey,
  rewordedError,
  type Run,
  StateError,
  type View,
} from "./copy.ts";
import type { InheritedNames } from "./inherited.ts";
import type { CommandMaps } from "./moved_maps.ts";
import { OwnObjects } from "./own_objects.ts";
import { closeMap, ReplicatedMap, strayPropertyOf } from "./replicated_map.ts";
import { replicatedMessages } from "./replicated_messages.ts";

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
   * The path in the state at which the command stored the object. For a copy of an {@link Opaque} object, this is the
   * path of the original.
   */
  readonly place: Place;
  /** Whether `value` is a copy of an opaque object. */
  readonly isCopy: boolean;
}

/** The proxies, writes and undo log of one command or read. */
export class Transaction implements View, Run {
  readonly kind: TransactionKind;
  /** Decides which members of `Object.prototype` are visible on state objects; null if none are. */
  readonly names: InheritedNames | null;
  /** Reports a value that behaves differently once it is stored (see `alterations.ts`); null if nobody listens. */
  readonly report: ((alteration: Alteration) => void) | null;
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
  /** The stand-in of each placeholder, and of each opaque state object that the command has accessed. */
  #standIns: Map<object, StandIn> | null = null;
  /** The command works on copies of {@link Opaque} state objects. This maps each copy to its original. */
  #copies: Map<object, Opaque> | null = null;
  #own: OwnObjects | null = null;
  /**
   * When the command stores a ReplicatedMap (the *source*), the state gets a copy. This field records the source of
   * each copy. If the source is one of the command's own objects, {@link finish} resets its contents, so it may no
   * longer match the copy. In that case the copy is recorded as its own source.
   */
  #sources: Map<LargeCollection, LargeCollection> | null = null;
  /** The wrappers ("views") through which the command accesses Maps and Sets; see `collection_views.ts`. */
  #views: (readonly [object, Place])[] | null = null;
  /** See {@link onEnd}. */
  #endHandlers: (readonly [settle: () => void, close: () => void])[] | null = null;
  #deleted: Map<Container, Set<unknown>> | null = null;
  /** Containers whose whole content is saved in the undo log. Deletions from these containers need not be deferred. */
  #saved: Set<Container> | null = null;
  /**
   * Objects that were removed from the state. The command may still write to them, but their entries do not count
   * towards the limit on the number of entries.
   */
  #detached: Set<object> | null = null;
  /** Pairs of an opaque state object and the command's copy. {@link commit} writes each copy back to its original. */
  readonly #changed: (readonly [Opaque, object])[] = [];
  /** The command's changes, in order. */
  readonly #changes: Change[] = [];
  #lastChange: Change | null = null;
  /** Whether the command has changed an object that had already been removed from the state. */
  #hasChangedRemoved = false;
  /** Arrays that may have holes. */
  #sparse: Map<unknown[], Place> | null = null;

  constructor(
    entries: number,
    kind: TransactionKind,
    createProxy: CreateProxy,
    names: InheritedNames | null = null,
    report: ((alteration: Alteration) => void) | null = null,
  ) {
    this.names = names;
    this.report = report;
    this.#entries = entries;
    this.kind = kind;
    this.#createProxy = createProxy;
  }

  /** The number of properties, items and members in the whole state. It is valid right after {@link finish}. */
  get entries(): number {
    return this.#entries;
  }

  get valueObserver(): CopyObserver | undefined {
    return this.kind === "oldCommand" ? undefined : lossCheck;
  }

  onEnd(settle: () => void, close: () => void): void {
    this.#endHandlers ??= [];
    this.#endHandlers.push([settle, close]);
  }

  assertOpen(place?: Place): void {
    if (this.#isOpen) return;
    const part = place === undefined ? "a part of the state" : pathOf(place);
    throw rewordedError(
      replicatedMessages.ended,
      `Cannot use ${part} after its command or read has ended: return what you need, or schedule a command with ` +
        "context.after",
    );
  }

  /** Throws unless this transaction belongs to a command that is still running. */
  assertWritable(place: Place): void {
    if (!this.#isOpen) throw lateChange(place);
    if (this.kind === "read") throw new StateError("Cannot change the state in a read: use a command");
    if (this.#isFinishing) throw new StateError(replicatedMessages.changeInGetter);
  }

  /**
   * Ends the transaction. From now on, any use of a proxy throws an error. Changing the copy of an opaque object
   * throws, too.
   */
  close(): void {
    this.#isOpen = false;
    for (const [copy, original] of this.#copies ?? []) {
      const { place } = this.#standIns?.get(original) as StandIn;
      if (copy instanceof ReplicatedMap) closeMap(copy, place);
      else closeCopy(copy, place);
    }
    for (const [, close] of this.#endHandlers ?? []) close();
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
    if (this.kind === "command" && (value instanceof Map || value instanceof Set)) {
      this.#views ??= [];
      this.#views.push([proxy, place]);
    }
    return proxy;
  }

  #wrapOpaque(original: Opaque, place: Place): object {
    const copy = copyOpaque(original);
    if (this.kind === "command") {
      if (copy instanceof LargeCollection) copy.record();
      this.#copies ??= new Map();
      this.#copies.set(copy, original);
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
    if (this.#detached?.has(container)) {
      this.#hasChangedRemoved = true;
      return;
    }
    const keys = container === this.#lastChange?.container ? this.#lastChange.keys : keysTo(place);
    this.#lastChange = { container, code: changeCodes[code], keys, first, second, old };
    this.#changes.push(this.#lastChange);
  }

  /** The command's changes, in order; valid between {@link finish} and {@link commit}. */
  get changes(): readonly Change[] {
    // When a command replaces an object, the log entry may hold just a diff against the `old` object. This works only
    // if `old` is the same here as on the other replicas. But `old` may differ if the command has changed an object
    // after removing it from the state, or if deferred deletions are pending. In those cases, omit `old`, so that the
    // whole new object is logged.
    const canCompare = !this.#hasChangedRemoved && this.#deleted === null;
    return canCompare ? this.#changes : this.#changes.map((change) => ({ ...change, old: undefined }));
  }

  /** The opaque objects that {@link commit} will change, each with its new contents. */
  get changedCopies(): readonly (readonly [Opaque, object])[] {
    return this.#changed;
  }

  /** The ReplicatedMaps that {@link finish} has put into the state. */
  get storedMaps(): readonly LargeCollection[] {
    return this.#sources === null ? [] : [...this.#sources.keys()];
  }

  /** Allows temporary holes in an array. {@link finish} rejects any that remain. */
  allowHoles(array: unknown[], place: Place): void {
    this.#sparse ??= new Map();
    this.#sparse.set(array, place);
  }

  /** Whether the command has left a hole in an array so far. */
  hasHoles(array: unknown[]): boolean {
    return this.#sparse?.has(array) === true && firstHole(array) >= 0;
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
    this.#own ??= new OwnObjects((one) => this.#copies?.has(one) === true, this.report);
    this.#own.record(value as object, at);
    this.#setStandIn(original, { value: value as object, place: at, isCopy: false });
    if (this.#detached?.has(container)) this.#detached.add(original);
    return original;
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
   * Saves the whole content of a container in the undo log, and then performs the container's deferred deletions. If
   * the command later adds a deleted key again, that key comes last in the key order, as in plain JavaScript.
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
    for (const [view, place] of this.#views ?? []) {
      if (!isBypassed(view)) continue;
      throw new StateError(
        `Cannot change ${pathOf(place)} with a method of the built-in prototype: call its own method`,
      );
    }
    for (const [settle] of this.#endHandlers ?? []) settle();
    const options = this.#own !== null && this.kind === "command"
      ? { rejectsGetters: true, observer: this.#storeObserver() }
      : undefined;
    for (const [original, { value, place, isCopy }] of this.#standIns ?? []) {
      if (this.#detached?.has(original)) {
        // The command may have stored a ReplicatedMap and removed it again. The write that stored the map is still
        // logged, along with the map's placeholder. Other placeholders are empty, but a ReplicatedMap's placeholder
        // already holds the entries. Clear the placeholder to keep those entries out of the log.
        if (!isCopy && original instanceof ReplicatedMap) original.clear();
        continue;
      }
      if (original instanceof Uint8Array && original.length !== (value as Uint8Array).length) {
        throw new StateError(replicatedMessages.bufferResized);
      }
      // A placeholder can be filled now, because an undo would remove it from the state. An existing opaque object must
      // stay unchanged until `commit`.
      if (isCopy) this.#changeCopy(original as Opaque, value, place);
      else this.#entries += copyAt(value, place, original, options).entries;
    }
    for (const [array, place] of this.#sparse ?? []) {
      const at = this.#detached?.has(array) ? -1 : firstHole(array);
      if (at >= 0) throw new StateError(`${pathOf({ parent: place, key: at, depth: 0 })} is a hole: use splice`);
    }
    if (this.#entries > maxEntries) {
      throw new StateError(replicatedMessages.tooManyEntries(this.#entries, maxEntries));
    }
    this.#own?.reset();
  }

  /**
   * Returns the observer that {@link finish} uses while it copies the command's objects into the state. The observer
   * fills `#sources`, and refuses values that would behave differently once they are stored.
   */
  #storeObserver(): CopyObserver {
    const check = this.report === null ? null : new AliasCheck();
    for (const [copy, original] of this.#copies ?? []) {
      if (this.#detached?.has(original)) continue;
      check?.occupy(copy, (this.#standIns?.get(original) as StandIn).place);
    }
    return {
      visit: (source, copy, place, isStored) => {
        if (copy instanceof LargeCollection) {
          assertNoProperty(source, place);
          const isFromState = isStored || this.#copies?.has(source);
          this.#sources ??= new Map();
          this.#sources.set(copy, isFromState ? source as LargeCollection : copy);
        }
        const proxy = isStored && !this.#detached?.has(source) ? this.#proxies.get(source) : undefined;
        if (proxy !== undefined) check?.occupy(source, Reflect.get(proxy, proxyKey).place);
        check?.visit(source, copy, place, isStored);
      },
    };
  }

  /**
   * Describes the ReplicatedMaps of the state `root`, for `moved_maps.ts`; valid between {@link finish} and
   * {@link commit}.
   */
  mapsOf(root: object): CommandMaps {
    return {
      before: () =>
        [...largeCollectionsIn(root), ...[...this.#detached ?? []].filter((one) => one instanceof LargeCollection)]
          .filter((map) => !this.#sources?.has(map) && this.#standIns?.get(map)?.isCopy !== false),
      originOf: (map) => {
        const source = this.#sources?.get(map) ?? map;
        const original = this.#copies?.get(source) as LargeCollection | undefined;
        return { from: original ?? source, recorded: original === undefined ? [] : source.recorded() };
      },
    };
  }

  #changeCopy(original: Opaque, value: object, place: Place): void {
    if (this.kind !== "command") return void this.#changed.push([original, value]);
    assertNoProperty(value, place);
    const recorded = value instanceof LargeCollection ? value.recorded() : null;
    if (recorded === null ? isSameOpaque(original, value) : recorded.length === 0) return;
    this.#changed.push([original, value]);
    this.record(original, place, "assign", recorded ?? value);
  }

  /** Throws if a read has changed a copy of an opaque object, because that change would have no effect on the state. */
  assertUnchanged(): void {
    for (const [original, { value, place }] of this.#standIns ?? []) {
      if (!isSameOpaque(original as Opaque, value)) this.assertWritable(place);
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
    this.#own?.reset();
  }
}

/** Throws if a command has used a ReplicatedMap as an object, because the state would drop that write. */
function assertNoProperty(value: object, place: Place): void {
  const key = strayPropertyOf(value);
  if (key === undefined) return;
  throw new StateError(
    `Cannot set the property ${key} of ${pathOf(place)}, which is a ReplicatedMap: use set(key, value)`,
  );
}

/** Returns the index of the first hole, or -1. */
function firstHole(array: readonly unknown[]): number {
  return array.findIndex((_, at) => !(at in array));
}
