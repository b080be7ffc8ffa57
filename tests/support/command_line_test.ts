import { assertEquals, assertThrows } from "@std/assert";
import { CommandLine, UsageError } from "./command_line.ts";

function parse(...args: string[]) {
  return new CommandLine(args, { options: ["seeds", "filter"], switches: ["trace", "no-checks"] });
}

Deno.test("CommandLine: reads options, repeated options and switches", () => {
  const line = parse("--seeds=5", "--filter", "a=b", "--no-checks", "--filter", "007");
  assertEquals([line.integer("seeds", 1), line.strings("filter"), line.string("filter")], [5, ["a=b", "007"], "007"]);
  assertEquals([line.has("no-checks"), line.has("trace")], [true, false]);
  assertEquals([parse().integer("seeds", 1), parse().strings("filter")], [undefined, []]);
});

Deno.test("CommandLine: rejects unknown arguments, missing values and numbers out of range", () => {
  assertThrows(() => parse("--seed", "1"), UsageError, "Unknown argument: --seed");
  assertThrows(() => parse("--trace", "7"), UsageError, "Unknown argument: 7");
  assertThrows(() => parse("--seeds", "--trace"), UsageError, "Cannot use --seeds without a value");
  for (const text of ["0", "1.5", "many"]) {
    assertThrows(() => parse("--seeds", text).integer("seeds", 1), UsageError, `Cannot use --seeds ${text}`);
  }
});
