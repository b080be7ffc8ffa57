/**
 * Prints the heap bytes that a store uses per byte of string data after many small appends. Run it with
 * `--v8-flags=--expose-gc`.
 *
 * @module
 */
import { Store } from "../../kv/state/store.ts";
import { getHeapStatistics } from "node:v8";

const keys = 10;
const suffix = "0123456789";
const appends = 100_000;

function collectGarbage(): void {
  const collect: unknown = Reflect.get(globalThis, "gc");
  if (typeof collect !== "function") throw new Error("Cannot measure without --v8-flags=--expose-gc");
  collect();
}

function grow(store: Store): void {
  for (let key = 0; key < keys; key++) {
    for (let n = 0; n < appends; n++) store.append(`k${key}`, suffix);
  }
}

// V8 stores an appended string as a rope, and the store saves memory by reading a character, which flattens the rope.
// The optimizer might remove that read, so warm up first and measure the optimized code.
grow(new Store());
collectGarbage();
const before = getHeapStatistics().used_heap_size;
const store = new Store();
grow(store);
collectGarbage();
const held = getHeapStatistics().used_heap_size - before;
console.log((held / store.bytes).toFixed(2));
