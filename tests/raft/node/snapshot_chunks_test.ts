/** The chunks between a program and storage. */
import { assertEquals } from "@std/assert";
import { chunksToSave } from "../../../raft/node/snapshot_chunks.ts";

Deno.test("a chunk that the program changes later is saved as it was yielded", async () => {
  const chunks = [Uint8Array.of(1), Uint8ClampedArray.of(2)];
  const saved = await Array.fromAsync(chunksToSave(1, chunks, new AbortController().signal), (copy, at) => {
    chunks[at].fill(0);
    return copy.slice();
  });
  assertEquals(saved, [Uint8Array.of(1), Uint8Array.of(2)]);
});
