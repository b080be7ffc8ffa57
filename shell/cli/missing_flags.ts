/**
 * Reports all the required flags that a command line lacks. The parser would name only the first.
 *
 * @module
 */
import { requiredSettings } from "../../raft/internal.ts";
import type { Command } from "../common/command.ts";
import { UsageError } from "../common/failure.ts";
import { type CommandLine, flagOf, flagsIn } from "../repl/words.ts";

/** Throws a UsageError, with one of the command's examples, if `line` lacks required flags. */
export function requireFlags<Context>(line: CommandLine, commands: readonly Command<Context>[]): void {
  const command = commands.find(({ name }) => name === line.names.join(" "));
  if (command === undefined) return;
  const known = line.command.getOptions(true).flatMap(({ flags }) => flags);
  const given = flagsIn(line).map(({ flag }) => flag);
  const unknown = line.words.flatMap((word) => word.kind === "unknownFlag" ? [flagOf(word.text)] : []);
  const isServer = known.includes("--join");
  if (isServer && unknown.includes("--non-voter")) {
    throw new UsageError(
      `Cannot run ${command.name} with --non-voter: start the node with --join, then run: balsa member add NAME HOST:PORT --non-voter`,
    );
  }
  // An unknown flag may be a misspelling of a required one, for which the parser has a suggestion.
  if (unknown.length > 0) return;

  const settings = isServer ? requiredSettings((name) => given.includes(`--${name}`)) : [];
  const required = line.command.getOptions(true).filter(({ name, required }) => required || settings.includes(name));
  // Each requirement is met by any one of its flags.
  const isMissing = (flags: readonly string[]): boolean => !flags.some((flag) => given.includes(flag));
  const missing = required.map(({ flags }) => flags).filter(isMissing);
  if (missing.length === 0) return;
  // If only these are missing, the command itself explains how to choose between them.
  const clusterFlags = ["--peers", "--join"];
  const isNamedServer = isServer && required.some(({ name }) => name === "id");
  if (isNamedServer && isMissing(clusterFlags)) missing.push(clusterFlags);

  const list = new Intl.ListFormat("en").format(missing.map((flags) => flags.join(" or ")));
  const examples = command.examples?.map(([, example]) => example) ?? [];
  const named = examples.find((example) => example.includes("--id "));
  const lines = [`Cannot run ${command.name} without ${list}${exampleText(isNamedServer ? named : examples[0])}`];
  if (isServer && !isNamedServer) {
    lines.push(
      `One of several nodes cannot run without --id, --listen, --data, and --peers or --join${exampleText(named)}`,
    );
  }
  throw new UsageError(lines.join("\n"));
}

function exampleText(example: string | undefined): string {
  return example === undefined ? "" : `. For example:\n  ${example}`;
}
