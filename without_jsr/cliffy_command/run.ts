import { unknownCommand, unusableFlag, ValidationError } from "./errors.ts";
import { helpText } from "./help_text.ts";
import type { CommandNode } from "./node.ts";
import { type Occurrence, tokenize } from "./tokenize.ts";
import { argumentValues, optionValues } from "./values.ts";

/** Runs the command that the command line names. Words after `--` are ignored. */
export function runCommand(command: CommandNode, commandLine: string[]): Promise<void> {
  const end = commandLine.indexOf("--");
  return runOrDescend(command, end < 0 ? commandLine : commandLine.slice(0, end), []);
}

/**
 * Descends into the subcommand that `words` names, or runs `command` itself if there is no such subcommand. `before`
 * holds the global options that came before `words` on the command line.
 */
async function runOrDescend(command: CommandNode, words: string[], before: Occurrence[]): Promise<void> {
  try {
    const globals = command.getOptions().filter((option) => option.global && !option.standalone);
    const { words: [name = "", ...rest], occurrences } = tokenize(words, globals, true);
    const subcommand = command.getCommand(name);
    if (subcommand) await runOrDescend(subcommand, rest, [...before, ...occurrences]);
    else await run(command, words, before);
  } catch (error) {
    if (!(error instanceof ValidationError) || command.nearest((one) => one.throws)) throw error;
    console.log(helpText(command));
    console.error(`%c  error: ${error.message}\n`, "color: red");
    Deno.exit(error.exitCode);
  }
}

async function run(command: CommandNode, words: string[], before: Occurrence[]): Promise<void> {
  const all = command.getOptions();
  const tokens = tokenize(words, all, false);
  const { values: args, surplus } = argumentValues(tokens.words, command.arguments);
  const surplusFlag = surplus.find((word) => /^-./.test(word));
  if (surplusFlag !== undefined) throw unusableFlag(surplusFlag, all.flatMap((one) => one.flags));
  const occurrences = [...before, ...tokens.occurrences];
  const options = optionValues(occurrences, all);
  const standalone = occurrences.find(({ option }) => option.standalone)?.option;
  if (standalone?.name === "help") return printAndExit(command, helpText(command));
  if (standalone?.name === "version") {
    // `-V` prints only the version, for scripts.
    return printAndExit(
      command,
      `${words.includes("--version") ? `${command.root().name} ` : ""}${command.getVersion()}`,
    );
  }
  checkArguments(command, args, surplus);
  if (command.handler) await command.handler(options, ...args);
  else if (command.commands.length > 0 && occurrences.length === 0) printAndExit(command, helpText(command));
}

function checkArguments(command: CommandNode, args: unknown[], surplus: string[]): void {
  const [first] = surplus;
  if (first !== undefined) {
    if (command.arguments.length > 0) throw new ValidationError(`Too many arguments: ${surplus.join(" ")}`);
    if (command.commands.length > 0) throw unknownCommand(first, command.commands.map((one) => one.name));
    throw new ValidationError(`No arguments allowed for command "${command.getPath()}".`);
  }
  const missing = command.arguments.slice(args.length).filter((one) => !one.optional).map((one) => one.name);
  if (missing.length === 0) return;
  throw new ValidationError(
    args.length === 0 ? `Missing argument(s): ${missing.join(", ")}` : `Missing argument: ${missing[0]}`,
  );
}

/** Prints `text`, then exits unless `noExit()` was called. */
function printAndExit(command: CommandNode, text: string): void {
  console.log(text);
  if (command.nearest((one) => one.exits) ?? true) Deno.exit(0);
}
