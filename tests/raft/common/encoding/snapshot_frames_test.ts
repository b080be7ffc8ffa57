import { assert, assertEquals, assertThrows } from "@std/assert";
import { CborError, type CborValue, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { endFrame, frameOf, FrameReader } from "../../../../raft/common/encoding/snapshot_frames.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";

const writer = new CborWriter();
const frame = (item: CborValue): Uint8Array => frameOf(writer, () => writer.value(item));

function join(...parts: readonly Uint8Array[]): Uint8Array {
  writer.reset();
  for (const part of parts) writer.raw(part);
  return writer.finish();
}

/** Reads bytes in chunks of the given sizes, and overwrites each chunk as soon as it has been pushed. */
function read(bytes: Uint8Array, size: () => number): { items: string[]; rest: string; hasEnded: boolean } {
  const items: string[] = [];
  let rest = "";
  const reader = new FrameReader((item) => items.push(JSON.stringify(item)), (more) => rest += more.toHex());
  for (let at = 0; at < bytes.length;) {
    const chunk = bytes.slice(at, at + size());
    at += chunk.length;
    reader.push(chunk);
    chunk.fill(0xff);
  }
  return { items, rest, hasEnded: reader.hasEnded };
}

Deno.test("frames: items are read from chunks of any size, and bytes after the end frame are passed to onRest", () => {
  const items = [["head", 1], [], "x".repeat(300), 7];
  const bytes = join(...items.map(frame), endFrame, Uint8Array.of(1, 2, 3), endFrame);
  const random = new SeededRandom("cuts");
  const sizes = [
    () => 1,
    () => 3,
    () => bytes.length,
    ...Array.from({ length: 50 }, () => () => 1 + random.integer(99)),
  ];
  for (const size of sizes) {
    assertEquals(read(bytes, size), {
      items: items.map((item) => JSON.stringify(item)),
      rest: "01020300000000",
      hasEnded: true,
    });
  }
  assertEquals(read(bytes.subarray(0, 20), () => 7).hasEnded, false);
});

Deno.test("frames: a frame consists of a length prefix and one item", () => {
  assertEquals(frame([1, "a"]).toHex(), "00000004" + encodeCbor([1, "a"]).toHex());
});

Deno.test("frames: invalid frames are refused", () => {
  const push = (bytes: Uint8Array): void => new FrameReader(() => {}).push(bytes);
  assertThrows(() => push(Uint8Array.of(1, 0, 0, 1)), ShapeError, "a snapshot frame declares 16777217 bytes");
  assertThrows(() => push(Uint8Array.of(0, 0, 0, 2, 1, 1)), CborError, "1 bytes after the item");
  assertThrows(() => push(Uint8Array.of(0, 0, 0, 1, 0xff)), CborError);
  assertThrows(() => push(join(endFrame, endFrame)), ShapeError, "there are bytes after the last frame");
  const reader = new FrameReader(() => {});
  reader.push(endFrame);
  assert(reader.hasEnded);
  assertThrows(() => reader.push(Uint8Array.of(0)), ShapeError, "there are bytes after the last frame");
});

Deno.test("frames: an empty chunk after the end does not count as trailing bytes", () => {
  const reader = new FrameReader(() => {});
  for (const chunk of [frame(7), endFrame, new Uint8Array()]) reader.push(chunk);
  assert(reader.hasEnded);
  assertThrows(() => reader.push(Uint8Array.of(0)), ShapeError, "bytes after the last frame");
});

Deno.test("frames: frames that span chunks share a buffer, and the bytes after them are not overwritten", () => {
  const values = Array.from({ length: 100 }, (_, at) => new Uint8Array(200).fill(at));
  const tail = Uint8Array.from({ length: 250 }, (_, at) => at);
  const bytes = join(...values.map(frame), endFrame, tail);
  const buffers = new Set<ArrayBufferLike>();
  const rest: Uint8Array[] = [];
  const reader = new FrameReader((item) => {
    assert(item instanceof Uint8Array);
    assertEquals(item, values.shift());
    buffers.add(item.buffer);
  }, (more) => rest.push(more));
  for (let at = 0; at < bytes.length; at += 150) reader.push(bytes.slice(at, at + 150));
  assertEquals(values, []);
  assert(buffers.size <= 3, `${buffers.size} buffers`);
  assertEquals(join(...rest), tail);
});
