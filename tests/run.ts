/**
 * `deno task test [--long] [FILE | FOLDER]… [flags of deno test]` runs the given tests, or all tests if none are given.
 * Files named `*_long_test.ts` run only with `--long`, or when such a file is given as an argument. Tests are not type
 * checked.
 *
 * @module
 */
import { configFlags } from "./support/deno_config.ts";

const given = Deno.args.filter((argument) => argument !== "--long");
const includesLong = Deno.args.includes("--long") || given.some((argument) => argument.endsWith("_long_test.ts"));
// `deno task` runs in the repository root, so a path to tests includes the `tests` folder.
const hasPath = given.some((argument, at) =>
  /(?:^|[\\/])tests(?:[\\/]|$)|\.ts$/.test(argument) && given[at - 1] !== "--filter"
);

const args = ["test", ...await configFlags(), "-A", "--no-check", "--parallel"];
if (!includesLong) args.push("--ignore=tests/**/*_long_test.ts");
args.push(...hasPath ? [] : ["tests/"], ...given);
const { code } = await new Deno.Command(Deno.execPath(), { args }).spawn().status;
Deno.exit(code);
