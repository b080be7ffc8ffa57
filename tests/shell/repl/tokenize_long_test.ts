import { assertEquals } from "@std/assert";
import { tokenize } from "../../../shell/repl/tokenize.ts";

Deno.test("tokenize reads a line of the maximum length that consists of escapes", () => {
  const count = 8_000_000;
  const text = '\\"'.repeat(count);
  for (const [written, length] of [[`"${text}"`, count], [`["${text}"]`, 2 * count + 4]] as const) {
    const tokens = tokenize(`put key ${written}`);
    assertEquals(tokens.kind === "words" && tokens.words[2]?.length, length);
  }
});
