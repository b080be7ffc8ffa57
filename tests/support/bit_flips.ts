/**
 * Corrupts a store in memory, as faulty RAM or a faulty runtime would.
 *
 * @module
 */
import { stub } from "@std/testing/mock";
import { storedOf } from "../../kv/state/entry.ts";
import { entryCodec } from "../../kv/state/entry_codec.ts";
import { Store } from "../../kv/state/store.ts";
import { SnapshotCheck } from "../../kv/machine/snapshot_check.ts";
import { setThresholds } from "./thresholds.ts";

/** Flips bits in the last byte of a value, and returns how the value is stored. */
export function flipBits(store: Store, key: string, bits = 1): "packed" | "loose" {
  const { read } = entryCodec;
  const items: Uint8Array[] = [];
  using _read = stub(entryCodec, "read", (slab, start, end, key) => {
    items.push(slab.bytes.subarray(start, end));
    return read(slab, start, end, key);
  });
  const entry = store.entry(key)!;
  const value = items[0] ?? storedOf(entry);
  const last = value.length - 1;
  if (typeof value !== "string") value[last]! ^= bits;
  else Object.assign(entry, { value: value.slice(0, last) + String.fromCharCode(value.charCodeAt(last) ^ bits) });
  return items.length > 0 ? "packed" : "loose";
}

/** Finds the stores of running servers, by a key that is put into them. */
export class WrittenStores implements Disposable {
  readonly #stores: Store[] = [];
  readonly #put = Store.prototype.put;

  constructor(key: string) {
    const stores = this.#stores;
    const put = this.#put;
    Store.prototype.put = function (...args) {
      if (args[0] === key) stores.push(this);
      return put.apply(this, args);
    };
  }

  /** The leader's store. */
  get first(): Store {
    return this.#stores[0]!;
  }

  [Symbol.dispose](): void {
    Store.prototype.put = this.#put;
  }
}

/** Packs even a small store, and lets it save snapshots of wrong values. */
export function withoutValueChecks(): Disposable {
  const stack = new DisposableStack();
  stack.use(setThresholds({ "kvEntry.smallStoreKeys": 0, "kvPackedMap.leafSize": 4, "kvScrub.keys": 0 }));
  stack.use(stub(SnapshotCheck.prototype, "checkFrame", () => {}));
  return stack;
}
