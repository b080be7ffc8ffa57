/**
 * Takes flags from the environment and from a file: `--listen ADDRESS` may also be `BALSA_LISTEN` or, in the file of `--config`,
 * `listen = ADDRESS`. The command line overrides the environment, which overrides the file.
 *
 * ```text
 * # The file is TOML (toml.io): strings, numbers, true and false, arrays of strings, comments.
 * id = "n1"
 * listen = "10.0.0.1:7001"      # the private network
 * join = ["10.0.0.2:7001", "10.0.0.3:7001"]
 * ```
 *
 * A value may also stand without quotes, up to the end of its line or a comment. Variables follow the rules of `.env` files as Docker
 * Compose has them: quotes around a value and a comment behind it do not belong to it, also if a program has passed them on.
 *
 * Flags that select keys or accept a loss work on the command line only.
 *
 * @module
 */
import type { Command as Parser } from "jsr:@cliffy/command@^1.2.0";
import { decodeText } from "../../raft/internal.ts";
import type { Option } from "../common/command.ts";
import { clusterCommands } from "../commands/table.ts";
import { type CommandLine, findCommand } from "../repl/parser.ts";
import { didYouMean, UsageError } from "../common/failure.ts";

/** The sources of settings. */
export interface SettingsSources {
  /** Returns an environment variable. */
  readonly variable: (name: string) => string | undefined;
  /** Returns the names of all environment variables that may be read; none by default. */
  readonly variables?: () => readonly string[];
  /** Returns the text of a file; throws if it cannot be read. */
  readonly readFile: (path: string) => string;
  /** Returns whether there is a directory; false by default. */
  readonly isDirectory?: (path: string) => boolean;
}

/** The environment and files of this process. */
export const machineSettings: SettingsSources = {
  variable: (name) => Deno.env.get(name),
  variables: () =>
    Deno.permissions.querySync({ name: "env" }).state === "granted" ? Object.keys(Deno.env.toObject()) : [],
  readFile: (path) => decodeText(Deno.readFileSync(path)),
  isDirectory(path) {
    try {
      return Deno.statSync(path).isDirectory;
    } catch {
      return false;
    }
  },
};

type ParserOption = ReturnType<Parser["getOptions"]>[number];

/** The option of all commands that names the file. */
export const configOption: Option = [
  "--config <file:string>",
  'Read flags from a TOML file, with lines such as listen = "HOST:PORT"',
];

/** A value as a setting has it. */
interface Setting {
  readonly value: string;
  /** The text that it was read from. */
  readonly written: string;
  /** Where it stands, for messages: `BALSA_DATA`, or `data in node.toml, line 3`. */
  readonly place: string;
}

/**
 * Returns a command line with flags for the settings that it lacks. `note` is told of variables that look like misspelt settings;
 * `places` gets the place of each setting, by its flag.
 */
export function withSettings(
  root: Parser,
  words: readonly string[],
  sources: SettingsSources,
  note: (text: string) => void,
  places: Map<string, string> = new Map(),
): CommandLine {
  const line = findCommand(root, words);
  const end = line.rest.indexOf("--");
  const typed = (end === -1 ? line.rest : line.rest.slice(0, end)).map((word) => word.replace(/=.*/s, ""));
  const configAt = typed.indexOf("--config");
  const config = configAt === -1
    ? variable("BALSA_CONFIG", sources)?.value ?? ""
    : /=(.*)/s.exec(line.rest[configAt] ?? "")?.[1] ?? line.rest[configAt + 1] ?? "";
  const names = allSettings(root, "");
  const settings = config === "" ? new Map<string, Setting>() : readSettings(config, names, sources);
  warnOfMisspelt(names, sources, note);
  const path = line.names.join(" ");
  const added = settingsOf(line.command, path).filter(({ flags }) => !flags.some((flag) => typed.includes(flag)))
    .flatMap((option) => {
      const setting = variable(variableOf(option.name), sources) ?? settings.get(option.name);
      if (setting === undefined) return [];
      places.set(`--${option.name}`, setting.place.replace(`${option.name} in `, ""));
      return flagOf(option, setting, sources);
    });
  return { ...line, rest: [...added, ...line.rest] };
}

/** Returns a message that says where the settings stand that it names as flags. A line that begins with a flag begins with its place. */
export function withPlaces(message: string, places: ReadonlyMap<string, string>): string {
  const located = message.replace(
    /^(--[a-z-]+):/gm,
    (begin, flag) => places.has(flag) ? `${places.get(flag)}:` : begin,
  );
  const named = new Set(located.match(/--[a-z-]+/g)?.filter((flag) => places.has(flag)));
  return [located, ...[...named].map((flag) => `${flag} is from ${places.get(flag)}`)].join("\n");
}

function variableOf(name: string): string {
  return `BALSA_${name.toUpperCase().replaceAll("-", "_")}`;
}

/** Returns the value of a variable. An empty one counts as not set, as with other programs. */
function variable(name: string, sources: SettingsSources): Setting | undefined {
  const written = sources.variable(name)?.trim() ?? "";
  if (written === "") return undefined;
  const complain = (problem: string): never => {
    throw new UsageError(`Cannot use ${name}: ${problem}`);
  };
  return { value: readValue(written, envRules, complain), written, place: name };
}

/** Tells of variables that are a slip of the keyboard away from a setting. Others may belong to other programs, or to Kubernetes. */
function warnOfMisspelt(names: ReadonlySet<string>, sources: SettingsSources, note: (text: string) => void): void {
  const known = new Set([...names, "config", "lock-token"].map(variableOf));
  for (const name of sources.variables?.() ?? []) {
    if (!name.startsWith("BALSA_") || known.has(name) || /_(?:SERVICE|PORT)(?:_|$)/.test(name)) continue;
    const hint = didYouMean(name, known);
    if (hint !== "") note(`balsa: The variable ${name} is no setting and has no effect;${hint}`);
  }
}

/** Flags that change the answer and not what the command does. */
const answerFlags = ["--json", "--consistency", "--check"];

/** Returns the options of a command that are settings. */
function settingsOf(command: Parser, path: string): ParserOption[] {
  // A sharded store has the same commands.
  const call = path.replace(/^shards /, "");
  const toBeTyped = clusterCommands.find(({ name }) => name === call)?.options
    ?.map(([definition]) => definition.split(" ")[0] ?? "").filter((flag) => !answerFlags.includes(flag)) ?? [];
  return command.getOptions(true).filter(({ name, flags }) =>
    !["help", "version", "config", "accept-loss"].includes(name) && !(path === "node" && name === "check") &&
    !flags.some((flag) => toBeTyped.includes(flag))
  );
}

/** Returns the names of the settings of all commands, so that a node and a shell can share a file. */
function allSettings(command: Parser, path: string): Set<string> {
  const below = command.getCommands(true).flatMap((one) => [...allSettings(one, `${path} ${one.getName()}`.trim())]);
  return new Set([...settingsOf(command, path).map(({ name }) => name), ...below]);
}

function flagOf({ name, typeDefinition = "" }: ParserOption, setting: Setting, sources: SettingsSources): string[] {
  const { value, written, place } = setting;
  if (typeDefinition !== "") {
    // Earlier releases took quotes and comments for a part of the name, and made a directory of that name.
    if (typeDefinition.startsWith("<directory") && written !== value && sources.isDirectory?.(written)) {
      throw new UsageError(
        `Cannot use ${place}: it means the directory ${value}, but there is one whose name is all of ${written}, made by an earlier ` +
          `release: move it to ${value}, or delete it`,
      );
    }
    return [`--${name}=${value}`];
  }
  if (value === "true" || value === "1") return [`--${name}`];
  if (value === "false" || value === "0") return [];
  throw new UsageError(`Cannot use ${place}: it is ${JSON.stringify(value)}; write true or false`);
}

/** Parses a file of settings. */
function readSettings(file: string, names: ReadonlySet<string>, sources: SettingsSources): Map<string, Setting> {
  let text: string;
  try {
    text = sources.readFile(file);
  } catch (error) {
    throw new UsageError(`Cannot read --config ${file}: ${error instanceof Error ? error.message : String(error)}`);
  }
  const settings = new Map<string, Setting>();
  for (const [at, line] of text.split(/\r\n?|\n/).entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const place = `${file}, line ${at + 1}`;
    const complain = (problem: string): never => {
      throw new UsageError(`Cannot use ${place}: ${problem}`);
    };
    if (/^\s*\[/.test(line)) complain(`${line.trim()} begins a section, and settings have none; leave it out`);
    const [, key = "", written = ""] = /^\s*([^\s=]+)\s*=\s*(.*?)\s*$/.exec(line) ??
      complain(`it is ${JSON.stringify(line.trim())}; write NAME = "VALUE", such as listen = "127.0.0.1:7001"`);
    const name = key.replace(/^(["'])(.*)\1$/, "$2");
    if (!names.has(name)) {
      const plain = name.toLowerCase().replace(/^(?:balsa_|-+)/, "").replaceAll("_", "-");
      complain(`there is no setting ${JSON.stringify(name)}${didYouMean(plain, names).replace(/^ /, "; ")}`);
    }
    if (settings.has(name)) complain(`${name} is set twice`);
    const value = readValue(written, tomlRules, complain);
    if (value === "") complain(`${name} is empty; give it a value, or leave the line out`);
    settings.set(name, { value, written, place: `${name} in ${place}` });
  }
  return settings;
}

/** What a format allows between quotes. */
interface QuoteRules {
  /** What stands behind a backslash between double quotes, and what it means. */
  readonly escapes: Readonly<Record<string, string>>;
  /** Whether a single quote between single quotes can have a backslash in front. */
  readonly hasEscapedApostrophe: boolean;
  /** The name of the format, for messages. */
  readonly name: string;
}

const common = { '"': '"', "\\": "\\", n: "\n", r: "\r", t: "\t" };
const tomlRules: QuoteRules = {
  escapes: { ...common, b: "\b", f: "\f", e: "\x1b" },
  hasEscapedApostrophe: false,
  name: "TOML",
};
const envRules: QuoteRules = { escapes: { ...common, $: "$" }, hasEscapedApostrophe: true, name: ".env files" };

/** Returns what a value means that stands behind an equals sign; `complain` throws. */
function readValue(written: string, rules: QuoteRules, complain: (problem: string) => never): string {
  if (/^("""|''')/.test(written)) {
    complain("it has three quotes, for several lines; write the value in one line, with one");
  }
  if (rules === tomlRules && written.startsWith("{")) complain("it is a table; write a text, a number, true or false");
  if (rules === tomlRules && written.startsWith("[")) return readArray(written, complain);
  if (!/^["']/.test(written)) return written.replace(/(?:^|\s+)#.*$/s, "");
  const { text, rest } = readQuoted(written, rules, complain);
  if (/^\s*(?:#|$)/.test(rest)) return text;
  return complain(
    `there is ${JSON.stringify(rest.trim())} behind the closing quote; put quotes around all of the value`,
  );
}

/** `["HOST:PORT", "HOST:PORT"]` means the same as `"HOST:PORT,HOST:PORT"`. */
function readArray(written: string, complain: (problem: string) => never): string {
  const items: string[] = [];
  let rest = written.slice(1).trimStart();
  while (/^["']/.test(rest)) {
    const item = readQuoted(rest, tomlRules, complain);
    items.push(item.text);
    rest = item.rest.trimStart().replace(/^,\s*/, "");
  }
  if (/^\]\s*(?:#|$)/.test(rest)) return items.join(",");
  return complain('it must be an array of strings in one line, such as ["10.0.0.1:7001", "10.0.0.2:7001"]');
}

function readQuoted(
  written: string,
  { escapes, hasEscapedApostrophe, name }: QuoteRules,
  complain: (problem: string) => never,
): { readonly text: string; readonly rest: string } {
  const quote = written.charAt(0);
  let text = "";
  for (let at = 1; at < written.length; at++) {
    const character = written.charAt(at);
    if (character === quote) return { text, rest: written.slice(at + 1) };
    const next = written.charAt(at + 1);
    if (character !== "\\" || (quote === "'" && !(hasEscapedApostrophe && next === "'"))) {
      text += character;
      continue;
    }
    const code = /^(?:x([\da-fA-F]{2})|u([\da-fA-F]{4})|U([\da-fA-F]{8}))/.exec(written.slice(at + 1));
    const meaning = quote === "'"
      ? next
      : code === null
      ? escapes[next]
      : codePoint(code[1] ?? code[2] ?? code[3] ?? "");
    if (meaning === undefined) {
      complain(`\\${next} means nothing between double quotes in ${name}; use single quotes for what has backslashes`);
    }
    text += meaning;
    at += code === null ? 1 : code[0].length;
  }
  return complain(`the quote at its start is never closed: ${written}`);
}

function codePoint(hex: string): string | undefined {
  const code = parseInt(hex, 16);
  return code > 0x10ffff || (code >= 0xd800 && code < 0xe000) ? undefined : String.fromCodePoint(code);
}
