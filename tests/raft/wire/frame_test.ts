/** Splitting a byte stream into frames. */
import { assert, assertEquals, assertLessOrEqual, assertStrictEquals } from "@std/assert";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import {
  finishFrame,
  FrameAssembler,
  type FrameProblem,
  isPing,
  pingFrame,
  startFrame,
} from "../../../raft/wire/frame.ts";
import { encodeFrame } from "./encode_frame.ts";
import { scaled } from "../../support/scaled.ts";
import { slow } from "../../support/slow.ts";
import { pushChunk } from "./push_chunk.ts";

/** An assembler that keeps copies of what it receives. */
function collect(
  maxFrameBytes: number,
): { assembler: FrameAssembler; items: string[]; push: (chunk: Uint8Array) => FrameProblem | null } {
  const items: string[] = [];
  const assembler = new FrameAssembler(maxFrameBytes);
  return { assembler, items, push: (chunk) => pushChunk(assembler, chunk, (item) => items.push(item.toHex())) };
}

function header(length: number): Uint8Array {
  return Uint8Array.of(length >>> 24, length >>> 16, length >>> 8, length);
}

function concatenate(...parts: readonly Uint8Array[]): Uint8Array {
  return Uint8Array.from(parts.flatMap((part) => [...part]));
}

/** Encodes a string as an item. */
function itemOf(text: string): Uint8Array {
  const writer = new CborWriter();
  writer.text(text);
  return writer.finish();
}

Deno.test("frame: a frame consists of a four-byte big-endian length and the item", () => {
  assertEquals(encodeFrame(Uint8Array.of(0xf6)).toHex(), "00000001f6");
  const long = encodeFrame(new Uint8Array(0x01_02_03));
  assertEquals(long.subarray(0, 4).toHex(), "00010203");
  assertEquals(long.length, 4 + 0x01_02_03);
  const writer = new CborWriter();
  for (const text of ["first", "second"]) {
    startFrame(writer);
    writer.text(text);
    assertEquals(finishFrame(writer), encodeFrame(itemOf(text)));
  }
});

Deno.test("frame: a ping is a frame that contains an empty array", () => {
  assertEquals(pingFrame.toHex(), "0000000180");
  assert(isPing(Uint8Array.of(0x80)));
  assert(!isPing(Uint8Array.of(0x81, 0x00)));
  assert(!isPing(Uint8Array.of(0xf6)));
});

Deno.test("frame: several frames in one chunk are all delivered", () => {
  const { assembler, items, push } = collect(10);
  assertEquals(push(Uint8Array.fromHex("00000001aa00000002bbcc00000001dd")), null);
  assertEquals(items, ["aa", "bbcc", "dd"]);
  assertEquals(assembler.frames, 3);
  assert(!assembler.isInFrame);
});

Deno.test("frame: frames are reassembled from chunks of any size", () => {
  const stream = Uint8Array.fromHex("00000001aa00000005bbccddeeff00000002" + "0102");
  for (let size = 1; size <= stream.length; size++) {
    const { items, push } = collect(10);
    for (let at = 0; at < stream.length; at += size) {
      assertEquals(push(stream.subarray(at, at + size)), null);
    }
    assertEquals(items, ["aa", "bbccddeeff", "0102"]);
  }
});

slow.test("frame: random frames that are split into random chunks arrive unchanged", () => {
  const random = new SeededRandom("frames");
  for (let round = 0; round < scaled(300); round++) {
    const sent = Array.from({ length: 1 + random.integer(20) }, () => {
      const length = 1 + random.integer(random.chance(0.1) ? 20_000 : 100);
      return Uint8Array.from({ length }, () => random.integer(256));
    });
    const stream = concatenate(...sent.map(encodeFrame));
    const { items, push } = collect(20_000);
    for (let at = 0; at < stream.length;) {
      const size = 1 + random.integer(random.chance(0.5) ? 10 : 9_000);
      // Imitate a reused read buffer, which overwrites any bytes that the assembler has not copied.
      const chunk = stream.slice(at, at + size);
      assertEquals(push(chunk), null);
      chunk.fill(0);
      at += size;
    }
    assertEquals(items, sent.map((item) => item.toHex()));
  }
});

Deno.test("frame: a length of 0 or above the limit is rejected", () => {
  const limit = 100;
  const tooLong = (lengthBytes: number): FrameProblem => ({
    description: `a frame of ${lengthBytes} bytes: ${limit} is the limit`,
    lengthBytes,
  });
  const cases: [length: number, problem: FrameProblem | null][] = [
    [0, { description: "a frame of length 0", lengthBytes: 0 }],
    [1, null],
    [limit, null],
    [limit + 1, tooLong(limit + 1)],
    [2 ** 31, tooLong(2 ** 31)],
    [2 ** 32 - 1, tooLong(2 ** 32 - 1)],
  ];
  for (const [length, problem] of cases) {
    for (const size of [1, 4]) {
      const { push } = collect(limit);
      const bytes = header(length);
      let found: FrameProblem | null = null;
      for (let at = 0; at < 4; at += size) found = push(bytes.subarray(at, at + size));
      assertEquals(found ?? (push(Uint8Array.of(1)), null), problem);
    }
  }
});

Deno.test("frame: nothing is delivered after an invalid length", () => {
  const { items, push } = collect(10);
  assertEquals(push(Uint8Array.fromHex("00000001aa0000000000000001bb")), {
    description: "a frame of length 0",
    lengthBytes: 0,
  });
  push(Uint8Array.fromHex("00000001cc"));
  assertEquals(items, ["aa"]);
});

Deno.test("frame: the limit may change between frames", () => {
  const { assembler, items, push } = collect(1);
  push(Uint8Array.fromHex("00000001aa"));
  assembler.maxFrameBytes = 2;
  assertEquals(push(Uint8Array.fromHex("00000002bbcc")), null);
  assertEquals(items, ["aa", "bbcc"]);
});

Deno.test("frame: the receiver may stop in the middle of a chunk", () => {
  const items: string[] = [];
  const assembler = new FrameAssembler(10);
  const problem = pushChunk(assembler, Uint8Array.fromHex("00000001aa00000001bb"), (item) => {
    items.push(item.toHex());
    assembler.stop();
  });
  assertEquals(problem, null);
  assertEquals(items, ["aa"]);
});

Deno.test("frame: an item is copied, and owned by the receiver, only if it spans several chunks", () => {
  const seen: { item: Uint8Array; isOwn: boolean }[] = [];
  const assembler = new FrameAssembler(10);
  const push = (chunk: Uint8Array) => pushChunk(assembler, chunk, (item, isOwn) => seen.push({ item, isOwn }));
  const chunk = Uint8Array.fromHex("00000001aa0000000301");
  push(chunk);
  push(Uint8Array.fromHex("0203"));
  assertEquals(seen.map(({ item, isOwn }) => [item.toHex(), isOwn]), [["aa", false], ["010203", true]]);
  assertStrictEquals(seen[0]?.item.buffer, chunk.buffer);
  assert(seen[1]?.item.buffer !== chunk.buffer);
});

Deno.test("frame: memory grows with the bytes received, not with the declared length", () => {
  const declared = 256 * 2 ** 20;
  const before = Deno.memoryUsage().external;
  const assemblers = Array.from({ length: 64 }, () => {
    const assembler = new FrameAssembler(declared);
    pushChunk(assembler, header(declared));
    pushChunk(assembler, new Uint8Array(1_000));
    return assembler;
  });
  // 16 GiB were declared in total; each assembler has allocated only its initial buffer.
  assertLessOrEqual(Deno.memoryUsage().external - before, 8 * 2 ** 20);
  assert(assemblers.every((assembler) => assembler.isInFrame));
});
