/**
 * Reports all the required flags that a command line lacks. The parser would name only the first.
 *
 * @module
 */
import type { Command } from "../common/command.ts";
import { UsageError } from "../common/failure.ts";
import type { CommandLine } from "../repl/parser.ts";

/** Throws a UsageError, with the command's first example, if `line` lacks required flags. */
export function requireFlags<Context>(line: CommandLine, commands: readonly Command<Context>[]): void {
  const command = commands.find(({ name }) => name === line.names.join(" "));
  if (command === undefined) return;
  const known = line.command.getOptions(true).flatMap(({ flags }) => flags);
  const given = line.rest.filter((word) => word.startsWith("-")).map((word) => word.replace(/=.*/s, ""));
  // An unknown flag may be a misspelling of a required one, for which the parser has a suggestion.
  if (given.some((flag) => !known.includes(flag))) return;

  // Each requirement is met by any one of its flags.
  const requirements = line.command.getOptions(true).filter(({ required }) => required).map(({ flags }) => flags);
  const isMissing = (flags: readonly string[]): boolean => !flags.some((flag) => given.includes(flag));
  const missing = requirements.filter(isMissing);
  if (missing.length === 0) return;
  // If only these are missing, the command itself explains how to choose between them.
  const clusterFlags = ["--peers", "--join"];
  if (known.includes("--join") && isMissing(clusterFlags)) missing.push(clusterFlags);

  const list = new Intl.ListFormat("en").format(missing.map((flags) => flags.join(" or ")));
  const [, example] = command.examples?.[0] ?? [];
  const advice = example === undefined ? "" : `. For example:\n  ${example}`;
  throw new UsageError(`Cannot run ${command.name} without ${list}${advice}`);
}
