/** The slices of a nearly full state's snapshot. */
import { assertEquals } from "@std/assert";
import { hurried } from "../../../raft/replicate/hurried_slices.ts";

Deno.test("slices are joined only while changes are ahead, up to a limit, and keep their order", () => {
  const sliceBytes = 512 * 1024;
  const slices = [1, 2, 3, 4, 5, 6].map((byte) => new Uint8Array(sliceBytes).fill(byte));
  const rangesAt = (changedBytes: number): string =>
    Array.from(hurried(slices, () => changedBytes), (slice) => `${slice[0]}-${slice.at(-1)}`).join();
  assertEquals(rangesAt(0), "1-1,2-2,3-3,4-4,5-5,6-6");
  assertEquals(rangesAt(sliceBytes / 8), "1-2,3-3,4-4,5-5,6-6");
  assertEquals(rangesAt(Infinity), "1-4,5-6");
});
