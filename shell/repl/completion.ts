/**
 * Tab completion at the prompt.
 *
 * @module
 */
import { promptCommands } from "../commands/table.ts";
import type { ShellCommand } from "../common/session.ts";
import { partsOf } from "./parser.ts";

/**
 * Returns the tab completions for the last word of `line`, in the form that node:readline expects: the candidates, and
 * the word that they complete.
 */
export function complete(line: string, recentKeys: Iterable<string>, commands = promptCommands): [string[], string] {
  const words = line.trimStart().split(/\s+/);
  const last = words.at(-1) ?? "";
  const candidates = words.length === 1 ? firstWords(commands) : following(words.slice(0, -1), recentKeys, commands);
  // Command names ignore case, but keys do not.
  const isName = words.length === 1 || partsOf(words.slice(0, -1).join(" ").toLowerCase(), commands).length > 0;
  const prefix = isName ? last.toLowerCase() : last;
  const matches = candidates.filter((word) => word.startsWith(prefix)).sort();
  return [matches.map((word) => `${last}${word.slice(prefix.length)} `), last];
}

function firstWords(commands: readonly ShellCommand[]): string[] {
  return [...new Set(commands.map(({ name }) => name.split(" ")[0] ?? ""))];
}

/** Returns the words that can follow `words`: subcommands, options, an option's values, or a first argument. */
function following(
  words: readonly string[],
  recentKeys: Iterable<string>,
  commands: readonly ShellCommand[],
): readonly string[] {
  const line = words.join(" ").toLowerCase();
  const command = commands.findLast(({ name }) => `${line} `.startsWith(`${name} `));
  const { name = "", arguments: expected = "", options = [], choices = {} } = command ?? {};
  const flags = options.map(([definition]) => definition);
  /**
   * Returns the values to suggest for an option or an argument, given its definition. For example, the values for
   * `<level:string:consistency>` are listed in `choices.consistency`.
   */
  const choicesIn = (definition: string): readonly string[] =>
    choices[/^[^>]*:string:([\w-]+)/.exec(definition)?.[1] ?? ""] ?? [];
  const values = choicesIn(flags.find((definition) => definition.startsWith(`${words.at(-1)} `)) ?? "");
  if (values.length > 0) return values;
  const others = [...partsOf(line, commands), ...flags.map((definition) => definition.split(" ")[0] ?? "")];
  if (line !== name) return others;
  // Suggest recently used store keys. Skip keys that need quotes: the user types the opening quote first, so the typed
  // word would never be a prefix of the key.
  if (/^[<[]key\b/.test(expected)) others.push(...[...recentKeys].filter((key) => /^[^\s"'\\]+$/.test(key)));
  if (expected.startsWith("[command")) others.push(...firstWords(commands));
  return [...others, ...choicesIn(expected)];
}
