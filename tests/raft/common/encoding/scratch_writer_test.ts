import { assert, assertEquals, assertStrictEquals, assertThrows } from "@std/assert";
import { withScratchWriter } from "../../../../raft/common/encoding/scratch_writer.ts";
import { copyingCodec } from "../../../../raft/rsm/machine/copying_codec.ts";
import { decodeOrdinary, encodeArgument } from "../../../../raft/replicate/state/codec.ts";

const idleWriter = () => withScratchWriter((writer) => writer);

Deno.test("scratch writer: it is reused, and empty after a failure", () => {
  const first = idleWriter();
  assertThrows(() => withScratchWriter((writer) => writer.value(["written", NaN])));
  assertEquals(withScratchWriter(({ length }) => length), 0);
  assertStrictEquals(idleWriter(), first);
});

Deno.test("scratch writer: the memory of a large command is not kept, even if it cannot be encoded", () => {
  const large = new Uint8Array(5_000_000);
  const { encode } = copyingCodec(undefined);
  for (
    const use of [() => encode(large), () => assertThrows(() => encode([large, NaN])), () => encodeArgument(large)]
  ) {
    use();
    assert(idleWriter().capacity < large.length);
  }
});

Deno.test("scratch writer: an argument outlives later ones, and is decoded into buffers of its own", () => {
  const pages = Array.from({ length: 200 }, (_, at) => new Uint8Array(30 * at).fill(at));
  const encoded = pages.map((page) => encodeArgument({ page }));
  assertEquals(encoded.map((bytes) => new Uint8Array(decodeOrdinary(bytes).page.buffer)), pages);
});
