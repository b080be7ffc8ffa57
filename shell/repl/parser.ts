/**
 * The shell parses commands with the Cliffy library. This module converts a command table into Cliffy's command tree,
 * and converts Cliffy's errors into the shell's errors.
 *
 * @module
 */
import { Command as Parser, ValidationError } from "jsr:@cliffy/command@^1.2.0";
import { type Command, Flags, inputWord, type Option } from "../common/command.ts";
import { keyCommands } from "../commands/table.ts";
import { describeFailure, exitUsage, type Failure, UsageError } from "../common/failure.ts";

/** Adds commands to `root`. The parser calls `run` to execute a command. */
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

/** Returns the subcommands of `name`, such as "list" for "member". */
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
  const { name, description, inputHelp = [], details = [], options = [], sharedOptions = [], examples = [] } = command;
  const parser = new Parser().description([description, ""].concat(inputHelp, details).join("\n").trimEnd());
  for (const [flags, text, more = {}] of sharedOptions.map(withHint)) parser.globalOption(flags, text, more);
  for (const [flags, text, more = {}] of options.map(withHint)) parser.option(flags, text, more);
  for (const [title, line] of examples) parser.example(title, line);
  if (command.arguments !== undefined) parser.arguments(command.arguments);
  if (command.run === undefined) {
    return parser.action(() => {
      const parts = partsOf(name, commands);
      const last = parts.pop();
      throw new UsageError(
        `Cannot run ${name} alone: use ${name} ${parts.length === 0 ? "" : `${parts.join(", ")} or `}${last}`,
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

/** Adds "required" or the default to a description. Cliffy's own column for them gets so narrow that it splits words. */
function withHint([flags, text, more = {}]: Option): Option {
  if (more.required) return [flags, `${text} (required)`, more];
  return [flags, more.default === undefined ? text : `${text} (Default: ${JSON.stringify(more.default)})`, more];
}

/** A command line, split into the command's name and the remaining words. */
export interface CommandLine {
  /** The command to run. */
  readonly command: Parser;
  /** The words of the command's name. */
  readonly names: readonly string[];
  /** All other words, in their order. */
  readonly rest: readonly string[];
}

/** Finds the command that `words` invoke. Options may come before the name or between its words. */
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

/** Returns whether a line has `--help` or `-h`. Words after `--` do not count, nor does `-h` as an option's value. */
export function asksForHelp({ command, rest }: CommandLine): boolean {
  const end = rest.indexOf("--");
  return rest.slice(0, end === -1 ? undefined : end)
    .some((word, at) => word === "--help" || (word === "-h" && !takesValue(command, rest[at - 1] ?? "")));
}

function isOption(command: Parser, word: string): boolean {
  return command.getOptions(true).some(({ flags }) => flags.includes(word.replace(/=.*/s, "")));
}

function takesValue(command: Parser, flag: string): boolean {
  return Boolean(command.getOptions(true).find(({ flags }) => flags.includes(flag))?.typeDefinition);
}

/**
 * Returns whether `flag` takes a value in this command or any subcommand. Subcommands matter because a flag may come
 * before the name of its command, as in `balsa --servers HOST:PORT get KEY`.
 */
function takesValueBelow(command: Parser, flag: string): boolean {
  return takesValue(command, flag) || command.getCommands(true).some((below) => takesValueBelow(below, flag));
}

// The parser drops empty words and treats words with a leading dash as options. Values are therefore marked with a NUL
// prefix before parsing, and the mark is removed afterwards. A real argument cannot be mistaken for a marked one,
// because no operating system permits NUL in a command line.

const mark = "\0";

/**
 * Adds the NUL mark to a word, so that the parser accepts the word as an argument even if it is empty or begins with a
 * dash.
 */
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
 * Returns the words to pass to the parser.
 *
 * An option with an empty value is rejected, because the cause may be an unset shell variable. For example, `--prefix
 * "$UNSET"` would select all keys.
 *
 * In commands that operate on keys, arguments that look like options are marked as values with {@link hideWord}. This
 * applies to all words after a lone `--`. It also applies to words such as `-green` or `-17`, which have a single dash
 * but are not short options. Words with two dashes remain options, so that the parser reports a misspelt option.
 */
export function markValues({ command, names, rest }: CommandLine): string[] {
  // The argument of `balsa call` may be a negative number.
  const isOnKeys = names[0] === "call" ||
    keyCommands.some(({ name }) => name === (names[0] === "shards" ? names[1] : names[0]));
  const marked: string[] = [];
  for (let at = 0; at < rest.length; at++) {
    const word = rest[at] ?? "";
    if (word === "--") {
      // `balsa connect` treats the words after `--` as a program to run.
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
    // If the value is missing, the parser would mistake the next option for the value, as in `del --prefix --json`.
    if (value.length === 0 && given?.startsWith("--") && (given === "--" || isOption(command, given))) {
      throw new UsageError(`Missing value for option "${flag}": if ${given} is the value, write ${flag}=${given}`);
    }
    // Join flag and value, so that a value that begins with a dash is not parsed as an option.
    marked.push(given === undefined ? flag : `${flag}=${given}`);
  }
  return [...names, ...marked];
}

/** Returns the message and the exit code for any error, including parser errors. */
export function explain(error: unknown): Failure {
  if (!(error instanceof ValidationError)) return describeFailure(error);
  const message = revealWords(error.message).replace(/[.\s]+$/, "");
  return { message, exitCode: exitUsage };
}
