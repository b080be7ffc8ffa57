/** Tests the help of the command line. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { runProgram } from "../../shell/program.ts";
import { RecordedOutput } from "./fakes.ts";

/** Returns what the parser prints for a command line that must succeed. */
async function helpOf(line: string, variables: Readonly<Record<string, string>> = {}): Promise<string> {
  const output = new RecordedOutput();
  const sources = { variable: (name: string) => variables[name], readFile: () => "not TOML" };
  let printed = "";
  using _log = stub(console, "log", (text) => void (printed += text));
  const code = await runProgram(line.match(/\S+/g) ?? [], output, sources);
  assertEquals([code, output.notes], [0, []]);
  return printed;
}

const requests: readonly (readonly [line: string, usage: string])[] = [
  ["", "balsa"],
  ["--help", "balsa"],
  ["help", "balsa"],
  ["node -h", "balsa node"],
  ["get color --servers a:1 --help", "balsa get"],
  ["--servers a:1 member add -h", "balsa member add"],
  ["help member add", "balsa member add"],
  ["help lease grant", "balsa lease"],
];

for (const [line, usage] of requests) {
  Deno.test(`help: "balsa ${line}" works with any settings, and writes no colours into a pipe`, async () => {
    const help = await helpOf(line, { BALSA_TOKEN: "x", BALSA_DATA: "data", BALSA_CONFIG: "broken.toml" });
    assertMatch(help, new RegExp(`^Usage: +${usage} *(?:$|[-<])`, "m"));
    assertEquals([help, help.includes("\x1b")], [await helpOf(line), false]);
  });
}

Deno.test("help: txn shows its syntax", async () => {
  assertStringIncludes(await helpOf("txn --help"), '{"kind":"put","key":"a","value":"2"}');
});

Deno.test("help: the list of commands fits in 80 columns", async () => {
  const [list = ""] = (await helpOf("--help")).split("Examples:");
  assertEquals(list.split("\n").filter((line) => line.trimEnd().length > 80), []);
});

Deno.test("help: put describes standard input, and the unit of a plain TTL", async () => {
  assertMatch(await helpOf("put --help"), /standard\s+input[^]*milliseconds/);
});

Deno.test("help: a default or a requirement is shown once, in whole words", async () => {
  assertEquals((await helpOf("node --help")).match(/\(Default:\s+"balsa"\)/g)?.length, 1);
  assertStringIncludes(await helpOf("snapshot restore --help"), "(required)");
});
