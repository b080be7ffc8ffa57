/**
 * Tests decoding text in the forms that editors, spreadsheets and other systems produce. The input may be split into
 * blocks of any size.
 */
import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { decodeText, readLines, readText, TextError, type TextOptions } from "../../../../raft/common/encoding/text.ts";

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Encodes UTF-16 without a BOM, little-endian by default. */
function utf16(text: string, isLittle = true): Uint8Array {
  const view = new DataView(new ArrayBuffer(2 * text.length));
  for (let at = 0; at < text.length; at++) view.setUint16(2 * at, text.charCodeAt(at), isLittle);
  return new Uint8Array(view.buffer);
}

/** Yields the bytes in blocks of this size, reusing one buffer. */
async function* blocksOf(bytes: Uint8Array, size: number): AsyncGenerator<Uint8Array> {
  const block = new Uint8Array(size);
  for (let at = 0; at < bytes.length; at += size) {
    const part = bytes.subarray(at, at + size);
    block.set(part);
    yield await Promise.resolve(block.subarray(0, part.length));
  }
}

async function linesIn(bytes: Uint8Array, size: number, options: TextOptions = {}): Promise<string[]> {
  return (await Array.fromAsync(readLines(blocksOf(bytes, size), options))).flat();
}

const lines = ["grün", "", "日本 👍🏽", "\ufeffsecond mark", "end"];
const written: Readonly<Record<string, Uint8Array>> = {
  "UTF-8": encode(lines.join("\n")),
  "a line feed at the end": encode(`${lines.join("\n")}\n`),
  "CRLF line endings": encode(`${lines.join("\r\n")}\r\n`),
  "CR line endings": encode(`${lines.join("\r")}\r`),
  "a byte-order mark": encode(`\ufeff${lines.join("\n")}`),
};

for (const [form, bytes] of Object.entries(written)) {
  Deno.test(`text: input with ${form} yields the same lines, in blocks of any size`, async () => {
    for (const size of [1, 2, 3, 4, 5, 7, bytes.length]) assertEquals(await linesIn(bytes, size), lines, `${size}`);
    const text = await readText(blocksOf(bytes, 3));
    assertEquals(text.replace(/\r\n?/g, "\n").replace(/\n$/, ""), lines.join("\n"));
    assertEquals(decodeText(bytes), text);
  });
}

const otherEncodings: Readonly<Record<string, Uint8Array>> = {
  "UTF-16": utf16("\ufeffkey,value\r\na,1"),
  "big-endian UTF-16": utf16("\ufeffkey,value\na,1", false),
  "UTF-16 without a BOM": utf16("key,value\na,1"),
  "big-endian UTF-16 without a BOM": utf16("key,value\na,1", false),
  "UTF-16 without ASCII": utf16("\ufeff日本"),
  "UTF-32": new Uint8Array([0xff, 0xfe, 0, 0, 65, 0, 0, 0]),
};

for (const [encoding, bytes] of Object.entries(otherEncodings)) {
  Deno.test(`text: ${encoding} is refused before any line is yielded`, async () => {
    for (const size of [1, 2, 3, bytes.length]) {
      await assertRejects(() => readLines(blocksOf(bytes, size)).next(), TextError, "save it as UTF-8");
    }
    await assertRejects(() => readText(blocksOf(bytes, 3)), TextError, "save it as UTF-8");
    assertThrows(() => decodeText(bytes), TextError, "save it as UTF-8");
  });
}

Deno.test("text: a zero byte after the first line is data", async () => {
  for (const size of [1, 100]) assertEquals(await linesIn(encode("a\n\0b\0\n"), size), ["a", "\0b\0"]);
});

Deno.test("text: a short complete line is yielded without waiting for more input", async () => {
  async function* pipe(): AsyncGenerator<Uint8Array> {
    yield await Promise.resolve(encode("?\n"));
    throw new Error("waits for the answer");
  }
  assertEquals((await readLines(pipe()).next()).value, ["?"]);
});

Deno.test("text: invalid UTF-8 is refused with a message that gives the line, the byte and a remedy", async () => {
  const bytes = new Uint8Array([...encode("first\nsecond Caf"), 0xe9, ...encode("\nthird")]);
  for (const size of [1, 4, 100]) {
    const error = await assertRejects(() => linesIn(bytes, size), TextError);
    assertEquals(error.message.split(";")[0], 'line 2 is not UTF-8: the byte 0xe9 follows "second Caf"');
  }
  assertThrows(() => decodeText(bytes), TextError, "line 2 is not UTF-8");
  await assertRejects(() => readText(blocksOf(bytes, 3)), TextError, "iconv");
});

Deno.test("text: with replacesInvalid, invalid bytes are decoded as U+FFFD", async () => {
  const bytes = new Uint8Array([65, 0xe9, 10, 66, 10]);
  assertEquals(await linesIn(bytes, 3, { replacesInvalid: true }), ["A\ufffd", "B"]);
});

Deno.test("text: the line length limit applies regardless of block boundaries", async () => {
  for (const size of [1, 3, 100]) {
    assertEquals(await linesIn(encode("12345\n12345"), size, { maxLineBytes: 5 }), ["12345", "12345"]);
    await assertRejects(
      () => linesIn(encode("1\n123456\n1"), size, { maxLineBytes: 5 }),
      TextError,
      "line 2 is too long",
    );
  }
});

Deno.test("text: the line length limit counts bytes, not characters", async () => {
  for (const size of [1, 3, 100]) {
    assertEquals(await linesIn(encode("1\néé1\n1"), size, { maxLineBytes: 5 }), ["1", "éé1", "1"]);
    await assertRejects(() => linesIn(encode("1\nééé\n1"), size, { maxLineBytes: 5 }), TextError, "line 2 is too long");
  }
});

Deno.test("text: a valid U+FFFD is not mistaken for the invalid byte that follows it", () => {
  const bytes = new Uint8Array([...encode("\ufffd\na\ufffdb"), 0xe9]);
  assertThrows(() => decodeText(bytes), TextError, 'line 2 is not UTF-8: the byte 0xe9 follows "a\ufffdb"');
});
