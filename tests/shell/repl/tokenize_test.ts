/** Tests how typed lines are split into words, and which ambiguous lines are rejected. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { tokenize } from "../../../shell/repl/tokenize.ts";
import { slow } from "../../support/slow.ts";

const readable: readonly (readonly [line: string, words: readonly string[]])[] = [
  ["", []],
  ["   \t ", []],
  ["get color", ["get", "color"]],
  ["  get \t color  ", ["get", "color"]],
  ['put greeting "hello world"', ["put", "greeting", "hello world"]],
  ["put greeting 'hello world'", ["put", "greeting", "hello world"]],
  ['put empty ""', ["put", "empty", ""]],
  ["put empty ''", ["put", "empty", ""]],
  ["put a b\\ c", ["put", "a", "b c"]],
  ['put a "b\\nc\\td\\\\\\""', ["put", "a", 'b\nc\td\\"']],
  ['put a "b\\qc"', ["put", "a", "b\\qc"]],
  ["put a 'b\\nc'", ["put", "a", "b\\nc"]],
  [`put a "it's"`, ["put", "a", "it's"]],
  [`put a it\\'s`, ["put", "a", "it's"]],
  [`put a 'it'"'"'s'`, ["put", "a", "it's"]],
  [`put a 'it'\\''s'`, ["put", "a", "it's"]],
  ["append color -green", ["append", "color", "-green"]],
  ["# get color", []],
  ["  # a comment with an 'open quote", []],
  ["put tag #1", ["put", "tag", "#1"]],
  ["put emoji 👍🏽é", ["put", "emoji", "👍🏽é"]],
  // These words are taken literally.
  ["put a it's", ["put", "a", "it's"]],
  ['put pipe 5"', ["put", "pipe", '5"']],
  ['put user {"name":"Ada"}', ["put", "user", '{"name":"Ada"}']],
  ['put user {"name": "Ada Lovelace", "age": 36} --json', [
    "put",
    "user",
    '{"name": "Ada Lovelace", "age": 36}',
    "--json",
  ]],
  ['put user {"a":"say \\"hi\\"","b":"C:\\\\temp\\n"}', ["put", "user", '{"a":"say \\"hi\\"","b":"C:\\\\temp\\n"}']],
  ["put list [1, 2]", ["put", "list", "[1, 2]"]],
  ["put range [a b]", ["put", "range", "[a", "b]"]],
  ["put p C:\\temp\\new", ["put", "p", "C:\\temp\\new"]],
  ["put p C:\\temp\\", ["put", "p", "C:\\temp\\"]],
  ["put p C:\\\\temp", ["put", "p", "C:\\temp"]],
  ["put p 'C:\\temp\\new'", ["put", "p", "C:\\temp\\new"]],
  ["put re \\d+\\.\\d*", ["put", "re", "\\d+\\.\\d*"]],
  ['scan --prefix="my keys" --json', ["scan", "--prefix=my keys", "--json"]],
];

for (const [line, words] of readable) {
  Deno.test(`tokenize reads ${JSON.stringify(line)}`, () => {
    assertEquals(tokenize(line), { kind: "words", words });
  });
}

const unreadable: readonly (readonly [line: string, message: string])[] = [
  ['put "abc', 'the quote opened at column 5 is never closed; close it, or escape it as \\"'],
  ["put a 'abc", "the quote opened at column 7 is never closed; close it, or escape it as \\'"],
  ['put "abc\\"', "never closed"],
  ['put "abc\\', "never closed"],
  ['put csv "a","b"', ',"b" directly follows a closing quote'],
  ['put a b"c d"', 'the quote within b"c does not join words'],
  ["put don't won't", "does not join words"],
  ["put p \\\\server\\share", "write '\\\\server\\share' if all of them belong to the word"],
  ["put p C:\\my\\ files", "only some of the backslashes"],
  ['put p "C:\\temp\\new"', "write 'C:\\temp\\new' if this is a path"],
];

for (const [line, message] of unreadable) {
  Deno.test(`tokenize rejects ${JSON.stringify(line)}`, () => {
    const tokens = tokenize(line);
    assertStringIncludes(tokens.kind === "unreadable" ? tokens.message : JSON.stringify(tokens), message);
  });
}

Deno.test("tokenize reads a value of the maximum length, however it is quoted", () => {
  const value = "x".repeat(1024 * 1024);
  for (const written of [value, `"${value}"`, `'${value}'`, JSON.stringify({ value })]) {
    const tokens = tokenize(`put key ${written}`);
    assertEquals(tokens.kind === "words" && (tokens.words[2]?.length ?? 0) >= value.length, true);
  }
});

slow.test("tokenize stops searching for JSON after 16 lone brackets", () => {
  const lastWord = (before: string): string | undefined => {
    const tokens = tokenize(`mget ${before} x [1, 2]`);
    return tokens.kind === "words" ? tokens.words.at(-1) : undefined;
  };
  assertEquals(lastWord("[ ".repeat(15) + "[a] [1] '[' a[ ".repeat(20)), "[1, 2]");
  assertEquals(lastWord("[ ".repeat(16)), "2]");
  assertEquals(lastWord("[ ".repeat(10_000)), "2]");
});

Deno.test("tokenize: in a complete line, an unclosed bracket is text", () => {
  assertEquals(tokenize("put key [1").kind, "unfinished");
  assertEquals(tokenize("put key [1", true), { kind: "words", words: ["put", "key", "[1"] });
});
