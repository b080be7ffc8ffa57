import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { ChangeBlock } from "../../../kv/state/change_block.ts";
import { Entry, LooseEntry } from "../../../kv/state/entry.ts";

Deno.test("ChangeBlock: sealing copies the value of a put, but not the whole value for each append", () => {
  const put = "x".repeat(1_000);
  const appended = `${put}y`;
  const block = new ChangeBlock(null);
  block.push(1, 0, "k", new Entry(put, 1, put.length, 0), 0);
  block.push(2, 0, "k", new LooseEntry(appended, 2, appended.length, 0), 0);
  const encodeInto = TextEncoder.prototype.encodeInto.bind(new TextEncoder());
  const copied: string[] = [];
  using _encodeInto = stub(TextEncoder.prototype, "encodeInto", (text, target) => {
    copied.push(text);
    return encodeInto(text, target);
  });
  block.seal();
  assertEquals(copied, [put]);
  assertEquals([block.changeAt(0).value, block.changeAt(1).value], [put, appended]);
});
