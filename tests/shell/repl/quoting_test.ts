/** Tests that quoted text is data, however many lines it has. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { runBatch } from "../../../shell/repl/line_runner.ts";
import { onOneLine, quoted } from "../../../shell/repl/tokenize.ts";
import { renderField } from "../../../shell/common/render.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { fakeContext } from "../fakes.ts";
import { slow } from "../../support/slow.ts";

async function run(script: string): Promise<{ exitCode: number; values: unknown[]; notes: readonly string[] }> {
  const { context, output, store } = fakeContext();
  const exitCode = await runBatch(context, new Blob([script]).stream());
  return { exitCode, values: [...store.values], notes: output.notes };
}

const fragments = [..."\"'\\\n\n\r\t #{}[]-n\x1b\u2028é👍“”‘’\u00a0", "c:", "--json", "\nput intruder x\n", "\nexit\n"];

/** Ways to quote a value. A CR is always escaped, because CRLF is a line ending. */
const styles: readonly ((value: string) => string)[] = [
  quoted,
  (value) => quoted(value).replace(/\\./g, (escape) => escape === "\\n" ? "\n" : escape),
  (value) => `'${value.replaceAll("'", "'\\''").replaceAll("\r", `'"\\r"'`)}'`,
];

slow.test("any quoted string is stored unchanged and runs no other command, also from the history", async () => {
  for (let seed = 1; seed <= 150; seed++) {
    const random = seededRandom(seed);
    const pick = (): string => fragments[Math.floor(random() * fragments.length)] ?? "";
    const value = Array.from({ length: seed % 15 }, pick).join("");
    const typed = styles.map((style, at) => `put typed${at} ${style(value)}`);
    const recalled = styles.map((style, at) => onOneLine(`put recalled${at} ${style(value)}`));
    const commands = [...typed, ...recalled];
    const values = commands.map((command) => [command.split(" ")[1], value]);
    assertEquals(await run(commands.join("\n")), { exitCode: 0, values, notes: [] }, `seed ${seed}`);
    assertEquals(recalled.filter((line) => line.includes("\n")), [], `seed ${seed}`);
  }
});

slow.test("no pasted line runs, whatever precedes the quote and however it is curled", async () => {
  for (let seed = 1; seed <= 200; seed++) {
    const random = seededRandom(seed);
    const pick = (choices: readonly string[]): string => choices[Math.floor(random() * choices.length)] ?? "";
    const [opener, closer] = pick(['""', "''", "“”", "‘’", "„“", "””", "«»"]);
    const start = pick(["put a MOTD=", "put a b\u00a0", "put a say(", "put a b ", "export A=", "MOTD=", "put a {b:"]);
    const parts = ["\nput intruder x\n", "\nexit\n", "\n", " ", "\u00a0", "#", "[", "é", "--json"];
    const text = Array.from({ length: seed % 8 }, () => pick(parts)).join("");
    const firstWords = pick(["To reset:", "Reset:", ""]);
    const script = `${start}${opener}${firstWords}${text}\nput intruder x\n${closer}\nput after 1`;
    const { exitCode, values } = await run(script);
    assertEquals([exitCode, values], [1, [["after", "1"]]], `seed ${seed}: ${JSON.stringify(script)}`);
  }
});

Deno.test("an open quote is refused once, with its line and the cure, and later lines keep their numbers", async () => {
  for (
    const [first, inner, last, cure] of [
      ['put note\u00a0"To reset:', '\\"', '"', "type an ordinary space"],
      ["put note\u202f“To reset:", "it’s", "”", "type an ordinary space"],
      ["put a B='To reset:", '"', "'", "put straight quotes around the whole value"],
      ['put a X="word', '"pair"', 'put b 12"', "put straight quotes around the whole value"],
      ["put a “Note:", "# comment", "”", "No line runs up to the closing quote"],
    ]
  ) {
    const { values, notes } = await run(`${first}\n${inner}\nput intruder x\n${last}\n`.repeat(2));
    assertEquals([values, notes.map((note) => note.split(":")[0])], [[], ["line 1", "line 5"]], first);
    assertStringIncludes(notes[1] ?? "", cure);
  }
});

Deno.test("apostrophes, inch marks and paired quotes are stored as typed", async () => {
  for (
    const value of ["it's", "it’s", '12"', "12”", `5'11"`, "5''", 'b"c', "“b”", 'b="c"', "1\u00a0km", '["\u00a0"]']
  ) {
    assertEquals(await run(`put a ${value}\nput b 1`), { exitCode: 0, values: [["a", value], ["b", "1"]], notes: [] });
  }
});

Deno.test("a quote that is never closed is refused, and the advice stores it", async () => {
  const { exitCode, values, notes } = await run(`put a 'href="'\nput b href="\nput c 1`);
  assertEquals([exitCode, values, notes.length], [1, [["a", 'href="']], 1]);
  assertStringIncludes(notes.join(), 'line 2: Cannot read the line: the quote in href=" does not start a quoted value');
});

Deno.test("a refused line with an inch mark fails only itself", async () => {
  const { exitCode, values } = await run('put tv 55" screen\nput b 1');
  assertEquals([exitCode, values], [1, [["b", "1"]]]);
});

for (
  const [lines, problem] of [
    ['"one\nput intruder x\n', "the quote opened at column 7 is never closed"],
    ['"one\\\nput intruder x\n', "the quote opened at column 7 is never closed"],
    [`"one\ntwo" 'three\nput intruder x\n`, "the quote opened at column 6 of the command's line 2"],
    ['"say\n"hi" and\nput intruder x\n"\n', 'hi" directly follows a closing quote'],
  ]
) {
  Deno.test(`nothing runs within ${JSON.stringify(lines)}`, async () => {
    const { exitCode, values, notes } = await run(`put a 1\nput b ${lines}`);
    assertEquals([exitCode, values, notes.length], [1, [["a", "1"]], 1]);
    assertStringIncludes(notes.join(), `line 2: Cannot read the line: ${problem}`);
  });
}

Deno.test("nothing runs within a quoted value that follows a rejected key", async () => {
  for (const key of ["ada's", "\\\\server\\share", "C:\\my\\ files"]) {
    const { values, notes } = await run(`put ${key} "it's one\nput intruder x\n"\nput a 1`);
    assertEquals([values, notes.length], [[["a", "1"]], 1], key);
  }
});

Deno.test("a rejected line whose quotes are closed does not continue", async () => {
  for (const words of ['b separator=", "', "don't won't", `ada's "it's"`, "\\\\server\\share it's"]) {
    const { values, notes } = await run(`put ${words}\nput a 1`);
    assertEquals([values, notes.length], [[["a", "1"]], 1], words);
  }
});

Deno.test("an escape that scan prints is read, or refused with advice that works", async () => {
  const line = (character: string) => `put a ${renderField(`one\n${character}`, /\n/)}`;
  assertEquals((await run(line("\x1b"))).values, [["a", "one\n\x1b"]]);
  for (const [character = "", escape = ""] of [["\b", "\\b"], ["\f", "\\f"]]) {
    const { exitCode, values, notes } = await run(line(character));
    assertEquals([exitCode, values], [1, []]);
    const [, control, text] = /write (\S+) for the control character, or (\S+) for/.exec(notes.join()) ?? [];
    assertEquals((await run(`put a "${control}"\nput b "${text}"`)).values, [["a", character], ["b", escape]]);
  }
});

Deno.test("paths, single quotes and JSON keep their backslashes", async () => {
  const cases = { '"C:\\foo\\bar"': "C:\\foo\\bar", "'\\b\\u001b'": "\\b\\u001b", '["\\b\\u001b"]': '["\\b\\u001b"]' };
  for (const [written, value] of Object.entries(cases)) {
    assertEquals((await run(`put a ${written}`)).values, [["a", value]]);
  }
});

Deno.test("the advice for a value that resembles a Windows path gives both meanings", async () => {
  const { notes } = await run('put a "x:\\n  y: 1"');
  const [, path, text] = /write (.*) if this is a path, or else (.*)/.exec(notes.join()) ?? [];
  assertEquals((await run(`put a ${path}\nput b ${text}`)).values, [["a", "x:\\n  y: 1"], ["b", "x:\n  y: 1"]]);
});

Deno.test("the advice for an object that is not JSON stores it as it was typed", async () => {
  for (const value of ['{name: "Ada"}', '{ name: "Ada" }', "{name: 'Ada', tags: ['a b']}", '[a, "b"]', "{age: 36}"]) {
    const { values, notes } = await run(`put j ${value}`);
    assertEquals(values, []);
    const advised = /(?:the whole value:|spaces: put j) (.*)/.exec(notes.join())?.[1];
    assertEquals((await run(`put j ${advised}`)).values, [["j", value]], notes.join());
  }
});

Deno.test("a mistake beside a valid JSON value is not blamed on that value", async () => {
  for (const line of ['put "a"b [1, 2]', 'put [1, 2] "a"b', '[1, 2] "a"b']) {
    assertStringIncludes((await run(line)).notes.join(), "directly follows a closing quote", line);
  }
});
