/**
 * Turns a table of commands into the tree that the parser of command lines understands, and its errors into ours.
 *
 * @module
 */
import { Command as Parser, ValidationError } from "jsr:@cliffy/command@^1.2.0";
import { type Command, Flags, inputWord } from "../common/command.ts";
import { keyCommands } from "../commands/table.ts";
import { describeFailure, exitUsage, type Failure, UsageError } from "../common/failure.ts";

/** Adds commands to `root`; `run` runs them. */
export function addCommands<Context>(
  root: Parser,
  commands: readonly Command<Context>[],
  run: (command: Command<Context>, flags: Flags, words: readonly string[]) => Promise<void> | void,
): void {
  for (const command of commands) {
    const before = command.name.split(" ");
    const name = before.pop() ?? "";
    const parent = before.reduce((parser: Parser, word) => parser.getCommand(word) ?? parser, root);
    parent.command(name, parserOf(command, commands, run));
    for (const [choice, values] of Object.entries(command.choices ?? {})) {
      root.globalComplete(choice, () => [...values]);
    }
  }
}

/** Returns what can follow the words of a name, such as "list" after "member". */
export function partsOf(name: string, commands: readonly Pick<Command<unknown>, "name">[]): string[] {
  const parts = commands.flatMap((command) =>
    command.name.startsWith(`${name} `) ? command.name.slice(name.length + 1).split(" ", 1) : []
  );
  return [...new Set(parts)];
}

function parserOf<Context>(
  command: Command<Context>,
  commands: readonly Command<Context>[],
  run: Parameters<typeof addCommands<Context>>[2],
): Parser {
  const { name, description, options = [], sharedOptions = [], examples = [] } = command;
  const parser = new Parser().description(description);
  for (const [flags, text, more = {}] of sharedOptions) parser.globalOption(flags, text, more);
  for (const [flags, text, more = {}] of options) parser.option(flags, text, more);
  for (const [title, line] of examples) parser.example(title, line);
  if (command.arguments !== undefined) parser.arguments(command.arguments);
  if (command.run === undefined) {
    return parser.action(() => {
      const parts = partsOf(name, commands);
      const last = parts.pop();
      throw new UsageError(
        `Cannot run ${name} alone: say ${name} ${parts.length === 0 ? "" : `${parts.join(", ")} or `}${last}`,
      );
    });
  }
  const reveal = (value: unknown): unknown => typeof value === "string" ? revealWord(value) : value;
  const isInput = (word: unknown): boolean => word === "-" && command.readsInput === true;
  return parser.action((given: unknown, ...words: unknown[]) =>
    run(
      command,
      new Flags(Object.fromEntries(Object.entries(given ?? {}).map(([name, value]) => [name, reveal(value)]))),
      words.flat().map((word) => isInput(word) ? inputWord : typeof word === "number" ? String(word) : reveal(word))
        .filter((word) => typeof word === "string"),
    )
  );
}

/** A command line, taken apart. */
export interface CommandLine {
  /** The command that it names. */
  readonly command: Parser;
  /** The words of its name. */
  readonly names: readonly string[];
  /** All other words, in their order. */
  readonly rest: readonly string[];
}

/** Finds the command that a command line names; options may stand before its name, or between the words of it. */
export function findCommand(root: Parser, words: readonly string[]): CommandLine {
  let command = root;
  const places: number[] = [];
  for (let at = 0; at < words.length; at++) {
    const word = words[at] ?? "";
    if (word === "--") break;
    if (word.startsWith("-")) {
      if (takesValueBelow(command, word)) at++;
      continue;
    }
    const next = command.getCommand(word, true);
    if (next === undefined) break;
    command = next;
    places.push(at);
  }
  return { command, names: places.map((at) => words[at] ?? ""), rest: words.filter((_, at) => !places.includes(at)) };
}

function takesValue(command: Parser, flag: string): boolean {
  return Boolean(command.getOptions(true).find(({ flags }) => flags.includes(flag))?.typeDefinition);
}

/** Whether an option takes a value that stands before the name of the command it belongs to, such as `--servers`. */
function takesValueBelow(command: Parser, flag: string): boolean {
  return takesValue(command, flag) || command.getCommands(true).some((below) => takesValueBelow(below, flag));
}

// The parser leaves out what is empty, and takes what begins with a dash for an option. So values get a NUL in front before they are
// parsed, and lose it afterwards. No operating system permits NUL in a command line.

const mark = "\0";

/** Marks a word, so that the parser takes it for neither an option nor a missing argument. */
export function hideWord(word: string): string {
  return mark + word;
}

/** Removes the mark, if there is one. */
export function revealWord(word: string): string {
  return word.startsWith(mark) ? word.slice(mark.length) : word;
}

/** Removes the marks from a message that quotes words. */
export function revealWords(message: string): string {
  return message.replaceAll(mark, "");
}

/**
 * Returns the words for the parser. Refuses options with an empty value, such as a variable that is not set: without its value, an
 * option would mean something else, often all keys. Marks the arguments of commands on keys that look like options: those after a lone
 * `--`, and those with one dash that are longer than a short option (`-green`, `-17`). Words with two dashes stay options, so that the
 * parser reports a misspelt one.
 */
export function markValues({ command, names, rest }: CommandLine): string[] {
  const isOnKeys = keyCommands.some(({ name }) => name === (names[0] === "shards" ? names[1] : names[0]));
  const marked: string[] = [];
  for (let at = 0; at < rest.length; at++) {
    const word = rest[at] ?? "";
    if (word === "--") {
      // `balsa connect` runs what follows.
      const areArguments = isOnKeys || names[0] === "connect";
      return [...names, ...marked, ...(areArguments ? rest.slice(at + 1).map(hideWord) : rest.slice(at))];
    }
    const [flag = "", ...value] = word.split("=");
    if (!takesValue(command, flag)) {
      const isValue = word === "" || (isOnKeys && (/^-\d$/.test(word) || /^-[^-]./s.test(word)));
      marked.push(isValue ? hideWord(word) : word);
      continue;
    }
    const given = value.length > 0 ? value.join("=") : rest[++at];
    if (given === "") {
      throw new UsageError(`Cannot use ${flag}: its value is empty; leave ${flag} out, or give it a value`);
    }
    // A value with one dash would be taken for an option; two dashes are one, and the value was forgotten.
    marked.push(
      ...(given === undefined
        ? [flag]
        : given.startsWith("--") && value.length === 0
        ? [flag, given]
        : [`${flag}=${given}`]),
    );
  }
  return [...names, ...marked];
}

/** Returns the message and the exit code for an error, also for one of the parser. */
export function explain(error: unknown): Failure {
  if (!(error instanceof ValidationError)) return describeFailure(error);
  const message = revealWords(error.message).replace(/[.\s]+$/, "");
  return { message, exitCode: exitUsage };
}
