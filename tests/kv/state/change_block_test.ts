import { assertEquals, assertLess } from "@std/assert";
import { stub } from "@std/testing/mock";
import { Buffer } from "node:buffer";
import { ChangeBlock } from "../../../kv/state/change_block.ts";
import { Entry, LooseEntry } from "../../../kv/state/entry.ts";
import { entryOf } from "../../../kv/state/new_entry.ts";
import { Utf8Text } from "../../../raft/common/encoding/utf8_text.ts";

Deno.test("ChangeBlock: sealing copies the value of a put, but not the whole value for each append", () => {
  const put = "x".repeat(1_000);
  const appended = `${put}y`;
  const block = new ChangeBlock(null);
  block.push(1, 0, "k", new Entry(put, 1, put.length, 0), 0);
  block.push(2, 0, "k", new LooseEntry(appended, 2, appended.length, 0), 0);
  const { utf8Write } = Buffer.prototype;
  const copied: string[] = [];
  using _utf8Write = stub(Buffer.prototype, "utf8Write", function (this: Uint8Array, text: string, ...range: number[]) {
    copied.push(text);
    return utf8Write.call(this, text, ...range);
  });
  block.seal();
  assertEquals(copied, [put]);
  assertEquals([block.changeAt(0).value, block.changeAt(1).value], [put, appended]);
});

Deno.test("ChangeBlock: a sealed block keeps no space for undone changes, also if they were undone after a seal", () => {
  const encoded = (text: string) => entryOf(new Utf8Text(new TextEncoder().encode(text)), 1);
  const { allocUnsafeSlow } = Buffer;
  let capacity = 0;
  using _ = stub(Buffer, "allocUnsafeSlow", (bytes) => allocUnsafeSlow(capacity = bytes));
  const block = new ChangeBlock(null);
  const pushUndone = () => block.push(9, 0, "undone", encoded("u".repeat(8_000)), 0);
  pushUndone();
  block.pop();
  block.push(1, 0, "a", encoded("é".repeat(100)), 0);
  block.push(2, 0, "b", new Entry("ascii", 1, 5, 0), 0);
  for (let round = 0; round < 3; round++) {
    pushUndone();
    block.seal();
    block.pop();
    block.seal();
    assertLess(capacity, 2 * 205);
    assertEquals([block.changeAt(0).value, block.changeAt(1).value], ["é".repeat(100), "ascii"]);
  }
});

Deno.test("ChangeBlock: a block with as much text as the previous one allocates one buffer", () => {
  const entry = entryOf(new Utf8Text(new Uint8Array(1_000).fill(65)), 1);
  const fill = (block: ChangeBlock) => {
    for (let index = 1; index <= 16; index++) block.push(index, 0, "k", entry, 0);
    block.seal();
    return block;
  };
  const previous = fill(new ChangeBlock(null));
  const { allocUnsafeSlow } = Buffer;
  const sizes: number[] = [];
  using _ = stub(Buffer, "allocUnsafeSlow", (bytes) => (sizes.push(bytes), allocUnsafeSlow(bytes)));
  fill(new ChangeBlock(null, previous));
  assertEquals(sizes, [17_000]);
});
