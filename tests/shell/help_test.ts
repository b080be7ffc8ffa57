/** Tests the help of the command line. */
import { assertArrayIncludes, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { commands } from "../../shell/cli/table.ts";
import { commandsFor } from "../../shell/commands/table.ts";
import { runProgram } from "../../shell/program.ts";
import { LineRunner } from "../../shell/repl/line_runner.ts";
import { fakeContext, RecordedOutput } from "./fakes.ts";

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
  ["shards -h", "balsa shards"],
  ["shards put -h", "balsa shards put"],
  ["completions -h", "balsa completions"],
  ["node -h", "balsa node"],
  ["get --servers a:1 --help", "balsa get"],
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

/** Returns the first word of each line that is not a continuation, by heading. */
function groupsOf(help: string): Record<string, string[]> {
  const sections = [...help.matchAll(/^([A-Z][\w ]+):\n((?:.+\n?)+)/gm)];
  return Object.fromEntries(
    sections.map(([, heading, lines = ""]) => [heading, lines.match(/(?<=^ {0,2})[\w-]+/gm) ?? []]),
  );
}

const lists = [["", ["help", "completions"], ["completions"]], ["shards ", [], undefined]] as const;
for (const [path, builtIn, others] of lists) {
  Deno.test(`help: "balsa ${path}--help" lists each command once, in groups, with put, append and get first`, async () => {
    const { Options: options, Examples: examples, ...groups } = groupsOf(await helpOf(`${path}--help`));
    const listed = Object.values(groups).flat();
    assertEquals(Object.keys(groups).slice(0, 4), ["First steps", "Keys", "Coordination", "Cluster"]);
    assertEquals(listed.slice(0, 3), ["put", "append", "get"]);
    const names = commands.flatMap(({ name }) => name.match(new RegExp(`(?<=^${path})\\S+$`)) ?? []);
    assertEquals(listed.toSorted(), [...names, ...builtIn].sort());
    assertEquals(groups["Other"], others && [...others], "a new command needs a group in help_groups.ts");
    assertArrayIncludes(options ?? [], ["-h", "--config", "--token"]);
    assertArrayIncludes(examples ?? [], ["Add"]);
  });
}

Deno.test("help: the prompt lists its commands in the same groups, on a terminal and in a pipe", async () => {
  for (const isTerminal of [true, false]) {
    const { context, output } = fakeContext({ isTerminal });
    await new LineRunner(context).run("help");
    const groups = groupsOf(output.results.join("\n"));
    assertEquals(Object.keys(groups).slice(0, 4), ["First steps", "Keys", "Coordination", "Cluster"]);
    assertEquals(groups["First steps"], ["put", "append", "get", "help", "exit"]);
    assertEquals(groups["Other"], ["time", "clear"]);
    assertEquals(Object.values(groups).flat().length, commandsFor(context).filter(({ run }) => run).length);
  }
});

Deno.test("help: the prompt lists arguments in a pipe and with --wide, and otherwise points to --wide", async () => {
  const cases = [["help", true, false], ["help --wide", true, true], ["help", false, true]] as const;
  for (const [line, isTerminal, isWide] of cases) {
    const { context, output } = fakeContext({ isTerminal });
    await new LineRunner(context).run(line);
    const help = output.results.join("\n");
    assertEquals([/^get <key>/m.test(help), help.includes("help --wide lists")], [isWide, !isWide], help);
  }
});

Deno.test("help: txn shows its syntax", async () => {
  assertStringIncludes(await helpOf("txn --help"), '{"kind":"put","key":"a","value":"2"}');
});

Deno.test("help: the list of commands fits in 80 columns", async () => {
  const [list = ""] = (await helpOf("--help")).split("Examples:");
  assertEquals(list.split("\n").filter((line) => line.trimEnd().length > 80), []);
});

Deno.test("help: put describes standard input", async () => {
  assertMatch(await helpOf("put --help"), /standard\s+input/);
});

Deno.test("help: a default or a requirement is shown once, in whole words", async () => {
  assertEquals((await helpOf("node --help")).match(/\(Default:\s+"balsa"\)/g)?.length, 1);
  assertStringIncludes(await helpOf("snapshot restore --help"), "(required)");
});
