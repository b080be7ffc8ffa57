/**
 * The commands on a cluster and those of the prompt. Line reader, one-shot commands, completion and help are made from this table.
 *
 * @module
 */
import { singleKeyCommands } from "./keys.ts";
import { leaseCommand } from "./lease.ts";
import { lockCommand } from "./lock.ts";
import { memberCommands } from "./members.ts";
import { tokenCommands } from "./tokens.ts";
import { transactionCommand } from "./transaction.ts";
import { transferCommands } from "./transfer.ts";
import { watchCommand } from "./watch.ts";
import { CommandFailed, UsageError } from "../common/failure.ts";
import { type Flags, wideOption } from "../common/command.ts";
import { suggestionFor } from "../common/suggestions.ts";
import { palette, renderTable, width, wrap } from "../common/render.ts";
import { columnsFor, type ShellCommand, type ShellContext } from "../common/session.ts";

/** The commands on keys. */
export const keyCommands: readonly ShellCommand[] = [
  ...singleKeyCommands,
  ...[transactionCommand, watchCommand, leaseCommand, lockCommand],
  ...transferCommands,
];

/** The commands that the command line offers, too: those on keys, and those on the cluster itself. */
export const clusterCommands: readonly ShellCommand[] = [...keyCommands, ...memberCommands, ...tokenCommands];

/** The commands of the prompt, in the order in which help shows them. */
export const promptCommands: readonly ShellCommand[] = [
  ...clusterCommands,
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
    description: "Show this list, or one command",
    options: [wideOption],
    run: (context, flags, words) => printHelp(context, flags, words.length === 0 ? undefined : words.join(" ")),
  },
  {
    name: "exit",
    description: "Leave (so does Ctrl-D)",
    run(context) {
      context.isLeaving = true;
    },
  },
];

/** Returns the commands of the prompt that a store has. */
export function commandsFor({ isSharded }: Pick<ShellContext, "isSharded">): readonly ShellCommand[] {
  return promptCommands.filter(({ needsOneCluster = false }) => !(isSharded && needsOneCluster));
}

/** Returns the arguments of a command as help shows them. */
export function usageOf({ usage, arguments: given = "" }: ShellCommand): string {
  return usage ?? given;
}

/** Prints a line for each command, or for those whose first words are `name`; of a single one, all there is to know. */
function printHelp(context: ShellContext, flags: Flags, name: string | undefined): void {
  const { output } = context;
  const colors = palette(output.colors);
  const room = columnsFor(context, flags);
  const chosen = commandsFor(context).filter((command) =>
    command.run !== undefined && (name === undefined || `${command.name} `.startsWith(`${name.toLowerCase()} `))
  );
  const [first, ...others] = chosen;
  if (first === undefined) {
    const suggestion = suggestionFor(name ?? "") || "; type help for the list";
    throw new CommandFailed(`There is no command "${name}"${suggestion}`);
  }
  if (room === Infinity) {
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
      ...wrap(first.description, room),
      ...columnsOf(options, room).map((line) => `  ${line}`),
    ].join("\n"));
  } else {
    const rows = chosen.map((command) => [command.name, command.description.replace(/;.*/, "")] as const);
    output.result(columnsOf(rows, room, colors.strong).join("\n"));
  }
  if (name !== undefined) return;
  if (room < Infinity) output.result("\nhelp COMMAND shows its arguments and options; help --wide those of all.");
  output.result(`${room < Infinity ? "" : "\n"}Quote words with spaces: put greeting "hello world"`);
}

/** Formats pairs as two columns, the second one over as many lines as it needs. */
function columnsOf(
  rows: readonly (readonly [left: string, right: string])[],
  room: number,
  paint = (text: string): string => text,
): string[] {
  const indent = Math.max(...rows.map(([left]) => width(left))) + 2;
  return rows.flatMap(([left, right]) =>
    wrap(right, room - indent - 2).map((text, at) =>
      (at === 0 ? paint(left) + " ".repeat(indent - width(left)) : " ".repeat(indent)) + text
    )
  );
}
