/**
 * The table of the commands that the interactive prompt accepts. Most of them also run as one-shot commands, such as
 * `balsa get KEY`. The parsers, completion and help are derived from this table.
 *
 * @module
 */
import { singleKeyCommands } from "./keys.ts";
import { leaseCommand } from "./lease.ts";
import { localNodeCommands } from "./local_nodes.ts";
import { lockCommand } from "./lock.ts";
import { memberCommands } from "./members.ts";
import { rangeCommands } from "./ranges.ts";
import { tokenCommands } from "./tokens.ts";
import { transactionCommand } from "./transaction.ts";
import { transferCommands } from "./transfer.ts";
import { upgradeCommands } from "./upgrade.ts";
import { watchCommand } from "./watch.ts";
import { CommandFailed, UsageError } from "../common/failure.ts";
import { type Flags, wideOption } from "../common/command.ts";
import { suggestionFor } from "../common/suggestions.ts";
import { palette, renderTable, width, wrap } from "../common/render.ts";
import { columnsFor, type ShellCommand, type ShellContext } from "../common/session.ts";

/** The commands on keys. */
export const keyCommands: readonly ShellCommand[] = [
  ...singleKeyCommands,
  ...rangeCommands,
  transactionCommand,
  watchCommand,
  leaseCommand,
  lockCommand,
  ...transferCommands,
];

/** The commands that are also available on the command line: key commands and cluster administration. */
export const clusterCommands: readonly ShellCommand[] = [
  ...keyCommands,
  ...memberCommands,
  ...upgradeCommands,
  ...tokenCommands,
];

/** The commands of the prompt, in the order in which help shows them. */
export const promptCommands: readonly ShellCommand[] = [
  ...clusterCommands,
  ...localNodeCommands,
  {
    name: "time",
    arguments: "<setting:string:switch>",
    usage: "<on|off>",
    description: "Show how long each call takes, or stop showing it",
    choices: { switch: ["on", "off"] },
    run(context, _flags, [setting]) {
      if (setting !== "on" && setting !== "off") {
        throw new UsageError(`Cannot set time to "${setting}"; type: time on, or: time off`);
      }
      context.showTime = setting === "on";
    },
  },
  {
    name: "clear",
    description: "Clear the screen",
    run({ output }) {
      if (output.isTerminal) output.control("\x1b[H\x1b[2J\x1b[3J");
    },
  },
  {
    name: "help",
    arguments: "[command...]",
    usage: "[command]",
    description: "Show this list, or the help for one command",
    options: [wideOption],
    run: (context, flags, words) => printHelp(context, flags, words.length === 0 ? undefined : words.join(" ")),
  },
  {
    name: "exit",
    description: "Exit the shell (or press Ctrl-D)",
    run(context) {
      context.isLeaving = true;
    },
  },
];

/** Returns the prompt commands that this shell supports. */
export function commandsFor(context: Pick<ShellContext, "isSharded" | "localNodes">): readonly ShellCommand[] {
  return promptCommands.filter(({ needsOneCluster, needsLocalNodes }) =>
    !(needsOneCluster && context.isSharded) && !(needsLocalNodes && context.localNodes === undefined)
  );
}

/** Returns the arguments of a command as help shows them. */
export function usageOf({ usage, arguments: given = "" }: ShellCommand): string {
  return usage ?? given;
}

/**
 * Prints a line for each command. If `name` is given, it prints only the matching commands: "member" matches "member
 * add", "member list" and so on. If exactly one command matches, it prints that command's full help.
 */
function printHelp(context: ShellContext, flags: Flags, name: string | undefined): void {
  const { output } = context;
  const colors = palette(output.colors);
  const columns = columnsFor(context, flags);
  const chosen = commandsFor(context).filter((command) =>
    command.run !== undefined && (name === undefined || isAbout(command, name.toLowerCase()))
  );
  const [first, ...others] = chosen;
  if (first === undefined) {
    const suggestion = suggestionFor(name ?? "") || "; type help for the list";
    throw new CommandFailed(`There is no command "${name}"${suggestion}`);
  }
  if (columns === Infinity) {
    const rows = chosen.map((command) => [
      colors.strong(`${command.name} ${usageOf(command)}`.trim()),
      command.description,
    ]);
    output.result(renderTable(["command", "what it does"], rows, colors));
  } else if (others.length === 0) {
    const options = (first.options ?? []).map(([definition, text]) =>
      [definition.replace(/:[^>]*/, ""), text] as const
    );
    output.result([
      colors.strong(`${first.name} ${usageOf(first)}`.trim()),
      ...wrap(first.description, columns),
      ...columnsOf(options, columns).map((line) => `  ${line}`),
    ].join("\n"));
  } else {
    const rows = chosen.map((command) => [command.name, command.description.replace(/;.*/, "")] as const);
    output.result(columnsOf(rows, columns, colors.strong).join("\n"));
  }
  if (others.length === 0 && first.details !== undefined) output.result(["", ...first.details].join("\n"));
  if (name !== undefined) return;
  if (columns < Infinity) {
    output.result("\nhelp COMMAND describes one command; help --wide lists commands with arguments.");
  }
  output.result(`${columns < Infinity ? "" : "\n"}Quote arguments that contain spaces: put greeting "hello world"`);
}

/**
 * Returns whether `topic` selects the command. A topic may be the first words of the command's name, such as "member"
 * for "member add". It may also be the name followed by one of the command's `choices`, such as "lease grant".
 */
function isAbout({ name, choices = {} }: ShellCommand, topic: string): boolean {
  return `${name} `.startsWith(`${topic} `) ||
    Object.values(choices).flat().some((word) => topic === `${name} ${word}`);
}

/** Formats pairs as two columns, wrapping the second. */
function columnsOf(
  rows: readonly (readonly [left: string, right: string])[],
  columns: number,
  paint = (text: string): string => text,
): string[] {
  const indent = Math.max(...rows.map(([left]) => width(left))) + 2;
  return rows.flatMap(([left, right]) =>
    wrap(right, columns - indent - 2).map((text, at) =>
      (at === 0 ? paint(left) + " ".repeat(indent - width(left)) : " ".repeat(indent)) + text
    )
  );
}
