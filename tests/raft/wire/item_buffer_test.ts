/** How much memory a connection can reserve for an item that has not arrived yet. */
import { assertEquals } from "@std/assert";
import { ItemBuffer } from "../../../raft/wire/item_buffer.ts";

/** Appends chunks of the given lengths to an item of `itemBytes`. Returns the sizes of the arrays that this allocates. */
function allocations(buffer: ItemBuffer, itemBytes: number, lengths: readonly number[]): number[] {
  const chunks = lengths.map((length) => new Uint8Array(length));
  const sizes: number[] = [];
  const original = Uint8Array;
  globalThis.Uint8Array = new Proxy(original, {
    construct(_, [size]) {
      sizes.push(size);
      return new original(size);
    },
  });
  try {
    for (const chunk of chunks) buffer.append(chunk, itemBytes);
  } finally {
    globalThis.Uint8Array = original;
  }
  return sizes;
}

Deno.test("item buffer: a new connection reserves 4 KiB, or twice what has arrived", () => {
  assertEquals(allocations(new ItemBuffer(), 4_000_000, [1, 4_000, 999, 5_000, 1]), [4_096, 10_000, 20_002]);
});

Deno.test("item buffer: after a large item, the next one needs one allocation", () => {
  const buffer = new ItemBuffer();
  allocations(buffer, 100_000, [50_000, 50_000]);
  assertEquals(allocations(buffer, 150_000, [1, 60_000, 89_999]), [150_000]);
  assertEquals(allocations(buffer, 4_000_000, [1]), [300_000]);
});

Deno.test("item buffer: neither many small items nor abandoned ones earn a larger reservation", () => {
  const buffer = new ItemBuffer();
  for (let count = 0; count < 100; count++) {
    allocations(buffer, 1_000, [500, 500]);
    assertEquals(allocations(buffer, 4_000_000, [1_000]), [4_096]);
    buffer.clear();
  }
});
