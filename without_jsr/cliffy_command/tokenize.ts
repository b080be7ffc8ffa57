import { Command as Commander, CommanderError } from "npm:commander@15.1.0";
import type { OptionDefinition } from "./definition.ts";
import { flagOf, ValidationError } from "./errors.ts";

/** An option on the command line, with its raw value if it has one. */
export interface Occurrence {
  option: OptionDefinition;
  text: string | undefined;
}

/** A tokenized command line. */
export interface Tokens {
  /** The options, in order. */
  occurrences: Occurrence[];
  /** All other words in order, including unknown flags. */
  words: string[];
}

/**
 * Tokenizes a command line with commander, which handles `--id=n1`, `--id n1`, `-i n1` and `-jq`. With
 * `stopAtFirstWord`, parsing stops at the first word that is not an option.
 */
export function tokenize(
  commandLine: string[],
  options: OptionDefinition[],
  stopAtFirstWord: boolean,
): Tokens {
  const occurrences: Occurrence[] = [];
  const flags = new Set(options.flatMap((option) => option.flags));
  const commander = new Commander().exitOverride().configureOutput({
    writeErr: () => {},
  }).helpOption(false);
  commander.enablePositionalOptions().passThroughOptions(stopAtFirstWord);
  for (const option of options) {
    const value = option.argument ? " <value>" : "";
    commander.option(option.flags.join(", ") + value);
    commander.on(`option:${option.name}`, (text: string | null | undefined) => {
      occurrences.push({ option, text: text ?? undefined });
    });
  }
  try {
    // In "-p=7001", commander reads the value as "=7001", but Cliffy reads it as "7001". Remove the "=" to match
    // Cliffy.
    const words = commandLine.map((word) => flags.has(word.slice(0, 2)) ? word.replace(/^(-\w)=/, "$1") : word);
    const { operands, unknown } = commander.parseOptions(words);
    return { occurrences, words: [...operands, ...unknown] };
  } catch (error) {
    if (
      !(error instanceof CommanderError) ||
      error.code !== "commander.optionMissingArgument"
    ) throw error;
    // Extract the option's long name from commander's message. The message quotes the definition, such as '-i, --id
    // <value>', in which the long name is the last flag.
    const name = /'(?:.*, )?(-+[^ ']+)[^']*'/.exec(error.message)?.[1] ??
      error.message;
    throw new ValidationError(`Missing value for option "${flagOf(name)}".`, {
      cause: error,
    });
  }
}
