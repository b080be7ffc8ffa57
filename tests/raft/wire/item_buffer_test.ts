/** How much memory a connection can reserve for an item that has not arrived yet. */
import { Buffer } from "node:buffer";
import { assertEquals } from "@std/assert";
import { ItemBuffer } from "../../../raft/wire/item_buffer.ts";

/** Appends chunks of the given lengths to an item of `itemBytes`. Returns the sizes of the arrays that this allocates. */
function allocations(buffer: ItemBuffer, itemBytes: number, lengths: readonly number[], isLent = false): number[] {
  const chunks = lengths.map((length) => new Uint8Array(length));
  const sizes: number[] = [];
  const original = Buffer.allocUnsafeSlow;
  Buffer.allocUnsafeSlow = (size) => {
    sizes.push(size);
    return original(size);
  };
  try {
    for (const chunk of chunks) buffer.append(chunk, itemBytes, isLent);
  } finally {
    Buffer.allocUnsafeSlow = original;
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

Deno.test("item buffer: lent items reuse one buffer, but never while another item is arriving in it", () => {
  const [first, second] = [new ItemBuffer(), new ItemBuffer()];
  allocations(first, 100_000, [50_000, 50_000], true);
  assertEquals(allocations(second, 90_000, [1, 89_999], true), []);
  first.append(Uint8Array.of(1), 2, true);
  second.append(Uint8Array.of(3), 2, true);
  assertEquals(first.append(Uint8Array.of(2), 2, true), Uint8Array.of(1, 2));
  assertEquals(second.append(Uint8Array.of(4), 2, true), Uint8Array.of(3, 4));
});
