/**
 * Reads flags from the environment and from a file: `--listen ADDRESS` may also be given as `BALSA_LISTEN` or, in the
 * `--config` file, as `listen = ADDRESS`. The command line overrides the environment, which overrides the file.
 *
 * ```text
 * # The file is TOML (toml.io): strings, numbers, true and false, arrays of strings, comments.
 * id = "n1"
 * listen = "10.0.0.1:7001"      # the private network
 * join = ["10.0.0.2:7001", "10.0.0.3:7001"]
 * ```
 *
 * An unquoted value extends to the end of the line or to a comment. Environment variables follow Docker Compose's rules
 * for `.env` files: surrounding quotes and a trailing comment are stripped, even if the program that set the variable
 * left them in.
 *
 * Flags that select keys or accept data loss can only be given on the command line.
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
  /** Returns the names of all readable environment variables. The default returns an empty list. */
  readonly variables?: () => readonly string[];
  /** Returns the text of a file; throws if it cannot be read. */
  readonly readFile: (path: string) => string;
  /** Returns whether `path` is a directory; false by default. */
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

/** The global `--config` option. */
export const configOption: Option = [
  "--config <file:string>",
  'Read flags from a TOML file, with lines such as listen = "HOST:PORT"',
];

/** A setting's value and its source. */
interface Setting {
  readonly value: string;
  /** The raw text, including quotes and comments. */
  readonly written: string;
  /** The source, for messages: `BALSA_DATA`, or `data in node.toml, line 3`. */
  readonly place: string;
}

/**
 * Returns the command line with a flag added for each setting that the user did not type. Calls `note` with a warning
 * for each environment variable that looks like a misspelt setting. Stores the source of each setting in `places`,
 * keyed by flag.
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

/**
 * Adds to `message` the source of each flag that came from a setting. A flag at the start of a line is replaced by its
 * source.
 */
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

/** Returns the value of an environment variable. An empty variable counts as unset, as in other programs. */
function variable(name: string, sources: SettingsSources): Setting | undefined {
  const written = sources.variable(name)?.trim() ?? "";
  if (written === "") return undefined;
  const complain = (problem: string): never => {
    throw new UsageError(`Cannot use ${name}: ${problem}`);
  };
  return { value: readValue(written, envRules, complain), written, place: name };
}

/**
 * Warns about environment variables that look like a misspelt setting. Other unknown variables are ignored, because
 * they may belong to other programs or to Kubernetes.
 */
function warnOfMisspelt(names: ReadonlySet<string>, sources: SettingsSources, note: (text: string) => void): void {
  const known = new Set([...names, "config", "lock-token"].map(variableOf));
  for (const name of sources.variables?.() ?? []) {
    if (!name.startsWith("BALSA_") || known.has(name) || /_(?:SERVICE|PORT)(?:_|$)/.test(name)) continue;
    const hint = didYouMean(name, known);
    if (hint !== "") note(`balsa: The variable ${name} is not a setting and has no effect;${hint}`);
  }
}

/** Flags that change only a command's output, not its effect. */
const outputFlags = ["--json", "--consistency", "--check"];

/** Returns the options of `command` that can also be set in the environment or in the settings file. */
function settingsOf(command: Parser, path: string): ParserOption[] {
  // A sharded store has the same commands as a single cluster, with the prefix "shards".
  const call = path.replace(/^shards /, "");
  const commandLineOnly = clusterCommands.find(({ name }) => name === call)?.options
    ?.map(([definition]) => definition.split(" ")[0] ?? "").filter((flag) => !outputFlags.includes(flag)) ?? [];
  return command.getOptions(true).filter(({ name, flags }) =>
    !["help", "version", "config", "accept-loss"].includes(name) && !(path === "node" && name === "check") &&
    !flags.some((flag) => commandLineOnly.includes(flag))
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
    // Earlier releases treated quotes and comments as part of the value, and so may have created a directory with the
    // quotes or the comment in its name.
    if (typeDefinition.startsWith("<directory") && written !== value && sources.isDirectory?.(written)) {
      throw new UsageError(
        `Cannot use ${place}: it means the directory ${value}, but a directory named ${written} exists. An earlier ` +
          `release created that directory; move it to ${value}, or delete it`,
      );
    }
    return [`--${name}=${value}`];
  }
  if (value === "true" || value === "1") return [`--${name}`];
  if (value === "false" || value === "0") return [];
  throw new UsageError(`Cannot use ${place}: it is ${JSON.stringify(value)}; write true or false`);
}

/** Parses a settings file. */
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
    if (/^\s*\[/.test(line)) complain(`${line.trim()} starts a section, and sections are not supported; remove it`);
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

/** A format's rules for quoted strings. */
interface QuoteRules {
  /** Escape sequences within double quotes: maps the character after the backslash to its meaning. */
  readonly escapes: Readonly<Record<string, string>>;
  /** Whether a backslash can escape a single quote within single quotes. */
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

/** Parses the value after an equals sign. `complain` must throw. */
function readValue(written: string, rules: QuoteRules, complain: (problem: string) => never): string {
  if (/^("""|''')/.test(written)) {
    complain("multi-line strings in triple quotes are not supported; write the value on one line");
  }
  if (rules === tomlRules && written.startsWith("{")) {
    complain("it is a table; write a string, a number, true or false");
  }
  if (rules === tomlRules && written.startsWith("[")) return readArray(written, complain);
  if (!/^["']/.test(written)) return written.replace(/(?:^|\s+)#.*$/s, "");
  const { text, rest } = readQuoted(written, rules, complain);
  if (/^\s*(?:#|$)/.test(rest)) return text;
  return complain(
    `there is ${JSON.stringify(rest.trim())} after the closing quote; put quotes around the whole value`,
  );
}

/** Parses an array of strings. `["HOST:PORT", "HOST:PORT"]` means the same as `"HOST:PORT,HOST:PORT"`. */
function readArray(written: string, complain: (problem: string) => never): string {
  const items: string[] = [];
  let rest = written.slice(1).trimStart();
  while (/^["']/.test(rest)) {
    const item = readQuoted(rest, tomlRules, complain);
    items.push(item.text);
    rest = item.rest.trimStart().replace(/^,\s*/, "");
  }
  if (/^\]\s*(?:#|$)/.test(rest)) return items.join(",");
  return complain('it must be an array of strings on one line, such as ["10.0.0.1:7001", "10.0.0.2:7001"]');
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
      complain(`\\${next} is not a valid escape in ${name}; use single quotes for values with backslashes`);
    }
    text += meaning;
    at += code === null ? 1 : code[0].length;
  }
  return complain(`its opening quote is never closed: ${written}`);
}

function codePoint(hex: string): string | undefined {
  const code = parseInt(hex, 16);
  return code > 0x10ffff || (code >= 0xd800 && code < 0xe000) ? undefined : String.fromCodePoint(code);
}
