/** Tests the TOML that a settings file may contain. */
import { assertEquals, assertThrows } from "@std/assert";
import { type Assignment, parseFile, plainNumber } from "../../../raft/settings/syntax.ts";

function parse(text: string): Assignment[] {
  return [...parseFile(text, (problem, line) => {
    throw new Error(`line ${line}: ${problem}`);
  })];
}

const values: readonly (readonly [written: string, ...items: string[]])[] = [
  ["[\n  \"a\",\n  'b',\n]", "a", "b"],
  ['[ # the "first"\n  "a#]" # one\n  # , "c"\n  , "b"]#end', "a#]", "b"],
  ['["a", """b"""]', "a", "b"],
  ["true#x", "true"],
  ["10_000#x", "10_000"],
  ['"a"#x', "a"],
  ["n7#1 # unquoted", "n7#1"],
  ['"""\na,\\\n    b"""', "a,b"],
  ['"""say "a"\\t""b"""""', 'say "a"\t""b""'],
  ["'''\nC:\\new\n'''", "C:\\new\n"],
  ['""', ""],
];

for (const [written, ...items] of values) {
  Deno.test(`settings file: reads ${JSON.stringify(written)}`, () => {
    for (const lineEnd of ["\n", "\r\n"]) {
      const text = `# first\n\n"a" = ${written}\n  b=2`.replaceAll("\n", lineEnd);
      assertEquals(parse(text), [
        { name: "a", items, written, line: 3 },
        { name: "b", items: ["2"], written: "2", line: 3 + written.split("\n").length },
      ]);
    }
  });
}

const invalid: readonly (readonly [text: string, problem: string])[] = [
  ['a = [\n  "b",\n', "line 1: the file ends before the closing bracket"],
  ['a = [\n  "b",\nc = 1', 'line 1: there is "c = 1" before the closing bracket'],
  ['a = ["b"] "c"', "after the closing bracket"],
  ['a = [\n]\nb = "c\nd = "e"', 'line 3: its opening quote is never closed: "c'],
  ['a = """b\n', "line 1: its opening quote is never closed"],
];

for (const [text, problem] of invalid) {
  Deno.test(`settings file: rejects ${JSON.stringify(text)}`, () => {
    assertThrows(() => parse(text), Error, problem);
  });
}

Deno.test("settings file: numbers may be written in all of TOML's notations", () => {
  for (const text of ["10_000", "+10000", "0x27_10", "0o23420", "0b10011100010000", "1e4", "10000.0"]) {
    assertEquals(plainNumber(text), "10000", text);
  }
  for (const text of ["10__000", "_1", "5s", "0b2", "9007199254740993"]) assertEquals(plainNumber(text), text);
});
