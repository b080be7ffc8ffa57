/**
 * `deno task test [--long] [FILE | FOLDER]… [flags of deno test]` runs the given tests, or all tests if none are given.
 * Files named `*_long_test.ts` run only with `--long`, or when such a file is given as an argument. Tests are not type
 * checked, and each has a time limit.
 *
 * @module
 */
import { configFlags } from "./support/deno_config.ts";

const given = Deno.args.filter((argument) => argument !== "--long");
// Separates paths from flags and their values. `deno task` runs in the repository root, so an argument is a path if it
// contains the folder name `tests` or ends in `.ts`.
const paths = given.filter((argument, at) =>
  /(?:^|[\\/])tests(?:[\\/]|$)|\.ts$/.test(argument) && !argument.startsWith("-") && given[at - 1] !== "--filter"
);
const includesLong = Deno.args.includes("--long") || paths.some((path) => path.endsWith("_long_test.ts"));

const args = [
  "test",
  ...await configFlags(),
  "-A",
  "--no-check",
  "--parallel",
  "--preload=./tests/support/time_limit.ts",
];
if (!includesLong) args.push("--ignore=tests/**/*_long_test.ts");
args.push(...paths.length > 0 ? [] : ["tests/"], ...given);
const { code } = await new Deno.Command(Deno.execPath(), { args }).spawn().status;
Deno.exit(code);
