/** A repair writes the whole log of a large store into one segment. */
import { assertEquals, assertRejects } from "@std/assert";
import { readSegment } from "../../../raft/storage/wal.ts";

/** A directory whose file claims a size, and has three bytes. */
function directoryWith(size: number) {
  const file = { size: () => Promise.resolve(size), read: () => Promise.resolve(Uint8Array.of(1, 2, 3)), close() {} };
  return { directory: "data", open: () => Promise.resolve(file) };
}

Deno.test("a segment of several GiB is read, and one that no record can address is damaged", async () => {
  assertEquals(await readSegment(directoryWith(5 * 2 ** 30), 1), Uint8Array.of(1, 2, 3));
  await assertRejects(() => readSegment(directoryWith(2 ** 35 + 1), 1), Error, "are possible");
});
