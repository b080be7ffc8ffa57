/**
 * The output of the prompt's `help` command.
 *
 * @module
 */
import type { Flags } from "../common/command.ts";
import { CommandFailed } from "../common/failure.ts";
import { columnsOf, type HelpRow, inGroups } from "../common/help_groups.ts";
import { palette, renderTable, wrap } from "../common/render.ts";
import { columnsFor, type ShellCommand, type ShellContext } from "../common/session.ts";
import { suggestionFor } from "../common/suggestions.ts";

/** Returns the arguments of a command as help shows them. */
export function usageOf({ usage, arguments: given = "" }: ShellCommand): string {
  return usage ?? given;
}

/**
 * Prints a line for each command, in groups. If `topic` is given, it prints only the matching commands: "member"
 * matches "member add", "member list" and so on. If exactly one command matches, it prints that command's full help.
 */
export function printHelp(
  context: ShellContext,
  flags: Flags,
  commands: readonly ShellCommand[],
  topic: string | undefined,
): void {
  const { output } = context;
  const colors = palette(output.colors);
  const columns = columnsFor(context, flags);
  const isWide = columns === Infinity;
  const runnable = commands.filter(({ run }) => run !== undefined);
  if (topic === undefined) return printOverview(context, runnable, columns);
  const chosen = runnable.filter((command) => isAbout(command, topic.toLowerCase()));
  const [first, ...others] = chosen;
  if (first === undefined) {
    const suggestion = suggestionFor(topic) || "; type help for the list";
    throw new CommandFailed(`There is no command "${topic}"${suggestion}`);
  }
  if (isWide) {
    const rows = chosen.map((command) => [colors.strong(synopsisOf(command)), command.description]);
    output.result(renderTable(["command", "what it does"], rows, colors));
  } else if (others.length === 0) {
    output.result([
      colors.strong(synopsisOf(first)),
      ...wrap(first.description, columns),
      ...columnsOf(optionRowsOf(first), columns).map((line) => `  ${line}`),
    ].join("\n"));
  } else {
    output.result(columnsOf(chosen.map(briefRowOf), columns, colors.strong).join("\n"));
  }
  if (others.length === 0 && first.details !== undefined) output.result(["", ...first.details].join("\n"));
}

function printOverview({ output }: ShellContext, commands: readonly ShellCommand[], columns: number): void {
  const { strong } = palette(output.colors);
  const isWide = columns === Infinity;
  const all = commands.map((command): HelpRow =>
    isWide ? [synopsisOf(command), command.description] : briefRowOf(command)
  );
  const groups = inGroups(all).map(([heading, rows]) =>
    [strong(`${heading}:`), ...columnsOf(rows, columns)].join("\n")
  );
  output.result(groups.join("\n\n"));
  if (!isWide) output.result("\nhelp COMMAND describes one command; help --wide lists commands with arguments.");
  output.result(`${isWide ? "\n" : ""}Quote arguments that contain spaces: put greeting "hello world"`);
}

function synopsisOf(command: ShellCommand): string {
  return `${command.name} ${usageOf(command)}`.trim();
}

/** Returns a command's name, and its description up to the first semicolon. */
function briefRowOf({ name, description }: ShellCommand): HelpRow {
  return [name, description.replace(/;.*/, "")];
}

/** Returns each option with its description. The type is only for the parser, so `<n:integer>` becomes `<n>`. */
function optionRowsOf({ options }: ShellCommand): HelpRow[] {
  return (options ?? []).map(([definition, description]) => [definition.replace(/:[^>]*/, ""), description]);
}

/**
 * Returns whether `topic` selects the command. A topic may be the first words of the command's name, such as "member"
 * for "member add". It may also be the name followed by one of the command's `choices`, such as "lease grant".
 */
function isAbout({ name, choices = {} }: ShellCommand, topic: string): boolean {
  return `${name} `.startsWith(`${topic} `) ||
    Object.values(choices).flat().some((word) => topic === `${name} ${word}`);
}
