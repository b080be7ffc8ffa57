/**
 * An ordered map whose entries are outside the JavaScript heap. A major garbage collection visits every object, so a
 * few objects per key would stall a large store for seconds. This map has a few objects per leaf.
 *
 * It is an `OrderedMap` in which each leaf keeps its entries as *records* in a buffer of its own, its *slab*:
 *
 * ```text
 * slots   [ 0,  2080,  "big",  1040 ]      in key order: the offset of a record, or the key of a loose entry
 * loose   [ -,  -,     item,   -    ]      null while the leaf has only records
 * slab    | record | record | record | dead record | spare |
 * record  | size | key length | key | item |
 * ```
 *
 * A write overwrites the key's record, or adds a record in the spare space. If it can do neither, it *repacks* the
 * leaf: it copies the live entries into a new slab. There is no other compaction.
 *
 * A *loose* entry is an ordinary key and item. An entry is loose if the codec declines its item, if its write was
 * deferred (invariant 4), or if its leaf has never been full. So a small map has no slab.
 *
 * Invariants:
 * 1. **A slab has one writer**: the newest copy of its leaf. Splits and merges create new slabs, so a view reaches a
 *    slab through at most one leaf.
 * 2. **Bytes that a view can read never change.** A record is overwritten only if every view that could reach the slab
 *    has released it. Only a single pass releases slabs. Any other view, or an abandoned pass, costs each leaf that is
 *    written one more repack, and leaves the old slab to the garbage collector.
 * 3. **Dead and spare bytes are bounded in each leaf** (`allowedWaste`). The write or deletion that exceeds the bound
 *    repacks the leaf, so deleted data is freed without further writes.
 * 4. **A few writes to each leaf do not double the map during a snapshot.** A repack would keep two slabs while a full
 *    pass has yet to read the old one. So it is deferred until the pass releases the slab, or a part of the leaf
 *    (`deferredShare`) has changed. If the pass is abandoned, the next one takes its place.
 * 5. **A replaced slab is freed as soon as no view can read it**, without waiting for a garbage collection.
 * 6. **An item that refers to its slab is borrowed.** It is valid until the map is written or a pass advances; an item
 *    of a pass is valid until that pass advances. Keys are copies.
 *
 * @module
 */
import { type ItemCodec, PackedLeaf, type Packing } from "./packed_leaf.ts";
import type { Leaf, LeafLayout, Owner } from "../../../raft/common/collections/leaf.ts";
import { OrderedMap } from "../../../raft/common/collections/ordered_map.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

export type { ItemCodec };

const thresholds = defineThresholds("kvPackedMap", {
  /** Maximum number of entries in a leaf. Wider leaves mean fewer objects, but longer repacks. */
  leafSize: { normal: 128, tiny: 4 },
});

/** It has no `copy`, because of invariant 1. */
export type PackedMap<Item> = Omit<OrderedMap<Item>, "copy">;

/** Creates an empty map. */
export function packedMap<Item>(codec: ItemCodec<Item>): PackedMap<Item> {
  return new OrderedMap(new PackedLayout(codec));
}

class PackedLayout<Item> implements LeafLayout<Item>, Packing<Item> {
  readonly codec: ItemCodec<Item>;
  viewCount = 0;
  lastFullPass = 0;

  constructor(codec: ItemCodec<Item>) {
    this.codec = codec;
  }

  get maxSize(): number {
    return thresholds.leafSize;
  }

  emptyLeaf(owner: Owner): Leaf<Item> {
    return new PackedLeaf(this, owner);
  }

  addView(isFullPass: boolean): number {
    this.viewCount++;
    if (isFullPass) this.lastFullPass = this.viewCount;
    return this.viewCount;
  }
}
