/**
 * Tests how a command line is prepared for the parser. The parser would drop an empty value, and would take a value
 * such as `-5` for an option. Such values are therefore *hidden* behind a prefix, and *revealed* after parsing.
 */
import { Command as Parser } from "@cliffy/command";
import { assertEquals, assertThrows } from "@std/assert";
import { connectCommand } from "../../shell/cli/connect.ts";
import type { Option } from "../../shell/common/command.ts";
import { clusterCommands } from "../../shell/commands/table.ts";
import { addCommands, hideWord, markValues, revealWord, revealWords } from "../../shell/repl/parser.ts";
import { readCommandLine } from "../../shell/repl/words.ts";
import { UsageError } from "../../shell/common/failure.ts";

const sharedOptions: readonly Option[] = [["--servers <addresses:string>", ""]];
const root = new Parser();
addCommands(root, clusterCommands.map((command) => ({ ...command, sharedOptions })), () => {});
addCommands(root, [connectCommand], () => {});

const mark = (words: readonly string[]): string[] => markValues(readCommandLine(root, words));
const hidden = hideWord;

const cases: readonly (readonly [words: readonly string[], expected: readonly string[]])[] = [
  [["append", "color", "-green", "--servers", "a:1"], ["append", "color", hidden("-green"), "--servers=a:1"]],
  [["--servers", "a:1", "append", "color", "-green"], ["append", "--servers=a:1", "color", hidden("-green")]],
  [["put", "t", "-5"], ["put", "t", hidden("-5")]],
  [["put", "t", ""], ["put", "t", hidden("")]],
  [["put", "-h"], ["put", "-h"]],
  [["put", "t", "--misspelt"], ["put", "t", "--misspelt"]],
  [["put", "t", "--- title"], ["put", "t", hidden("--- title")]],
  [["put", "--servers", "a:1", "--", "--k", "-"], ["put", "--servers=a:1", hidden("--k"), hidden("-")]],
  [["scan", "--prefix", "-x", "--json"], ["scan", "--prefix=-x", "--json"]],
  [["scan", "--prefix", "--x"], ["scan", "--prefix=--x"]],
  [["scan", "--prefix=--json"], ["scan", "--prefix=--json"]],
  [["scan", "--prefix"], ["scan", "--prefix"]],
  [["leader", "transfer", ""], ["leader", "transfer", hidden("")]],
  [["member", "--servers", "a:1", "list", "-x"], ["member", "list", "--servers=a:1", "-x"]],
  [["connect", "--", "deno", "--help"], ["connect", hidden("deno"), hidden("--help")]],
  [["member", "list", "--", "-x"], ["member", "list", "--", "-x"]],
];

for (const [words, expected] of cases) {
  Deno.test(`words: ${JSON.stringify(words)}`, () => assertEquals(mark(words), expected));
}

Deno.test("words: an option with an empty value is rejected by every command", () => {
  const lines = [["get", "k", "--servers", ""], ["get", "k", "--servers="], ["token", "add", "app", "--prefix", ""]];
  for (const words of lines) assertThrows(() => mark(words), UsageError, "its value is empty; leave --");
  assertEquals(mark(["put", "--", "--servers", ""]), ["put", hidden("--servers"), hidden("")], "a key, not an option");
});

Deno.test("words: revealing a hidden word returns the original word", () => {
  for (const word of ["", "-", "--help", "plain", "\0"]) assertEquals(revealWord(hideWord(word)), word);
  assertEquals(revealWords(`Too many arguments: ${hideWord("-x")}`), "Too many arguments: -x");
});
