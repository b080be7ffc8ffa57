/**
 * The syntax of settings. The settings file is TOML (toml.io) without tables. The values of environment variables
 * follow the rules that Docker Compose uses for `.env` files.
 *
 * A TOML library cannot be used, because the file also allows strings without quotes, such as `id = n1`. Such a value
 * extends to the end of the line, or to a `#` that follows a space.
 *
 * @module
 */

/** A value of a setting. */
export interface SettingValue {
  /** The value, or the items of an array. A number is kept as it was written. */
  readonly items: readonly string[];
  /** The raw text, including quotes and comments. */
  readonly written: string;
}

/** A `name = value` pair in a settings file. */
export interface Assignment extends SettingValue {
  readonly name: string;
  /** The number of the line on which the pair starts. */
  readonly line: number;
}

/** Reports invalid syntax by throwing. */
type Fail = (problem: string) => never;

const digits = String.raw`\d(?:_?\d)*`;
const number = String
  .raw`0x[\da-fA-F](?:_?[\da-fA-F])*|0[ob]${digits}|[+-]?${digits}(?:\.${digits})?(?:[eE][+-]?${digits})?`;
/** A number or a boolean that is directly followed by a comment. */
const scalarBeforeComment = new RegExp(`^(?:true|false|${number})(?=#)`, "i");

/** Returns a TOML number, such as `10_000` or `0x10`, in plain decimal notation. Returns other text unchanged. */
export function plainNumber(text: string): string {
  const value = new RegExp(`^(?:${number})$`).test(text) ? Number(text.replaceAll("_", "")) : NaN;
  return Math.abs(value) <= Number.MAX_SAFE_INTEGER ? String(value) : text;
}

/** Splits a list at commas, semicolons and white space, but not around a `=`. It may end with a separator. */
export function listItems(text: string): string[] {
  return text.trim().replace(/\s*=\s*/g, "=").replace(/\s*[,;]$/, "").split(/\s*[,;]\s*|\s+/);
}

/** Parses the value of an environment variable. */
export function parseVariable(written: string, fail: Fail): SettingValue {
  if (/^("""|''')/.test(written)) fail("strings in triple quotes are not supported; use one pair of quotes");
  if (!/^["']/.test(written)) return { items: [withoutComment(written)], written };
  const { text, rest } = readQuoted(written, written.charAt(0), envRules, fail);
  checkEnd(rest, "quote", fail);
  return { items: [text], written };
}

/** Yields the pairs of a settings file. `fail` receives the line on which the invalid pair starts. */
export function* parseFile(text: string, fail: (problem: string, line: number) => never): Generator<Assignment> {
  let rest = text.replace(/\r\n?/g, "\n");
  for (let line = 1; rest !== "";) {
    const first = firstLine(rest);
    let length = first.length;
    if (!/^\s*(?:#|$)/.test(first)) {
      const failHere: Fail = (problem) => fail(problem, line);
      if (/^\s*\[/.test(first)) failHere(`${first.trim()} starts a section, and sections are not supported; remove it`);
      const [start = "", key = ""] = /^\s*([^\s=]+)\s*=\s*/.exec(first) ??
        failHere(`it is ${JSON.stringify(first.trim())}; write NAME = "VALUE", such as listen = "127.0.0.1:7001"`);
      const value = readValue(rest.slice(start.length), failHere);
      length = rest.length - value.rest.length + firstLine(value.rest).length;
      const written = rest.slice(start.length, length).trimEnd();
      yield { name: key.replace(/^(["'])(.*)\1$/, "$2"), items: value.items, written, line };
    }
    line += rest.slice(0, length).split("\n").length;
    rest = rest.slice(length + 1);
  }
}

function firstLine(text: string): string {
  return text.split("\n", 1)[0] ?? "";
}

/** A comment ends with its line, because a variable may list one peer on each. */
function withoutComment(text: string): string {
  return text.replace(/(?:^|\s+)#.*/g, "").trim();
}

/** Fails unless `rest` is blank or a comment. */
function checkEnd(rest: string, closer: "quote" | "bracket", fail: Fail): void {
  if (/^\s*(?:#|$)/.test(rest)) return;
  fail(`there is ${JSON.stringify(rest.trim())} after the closing ${closer}; put quotes around the whole value`);
}

/** Reads the TOML value at the start of `source`. */
function readValue(source: string, fail: Fail): { readonly items: readonly string[]; readonly rest: string } {
  if (source.startsWith("{")) fail("it is a table; write a string, a number, true or false");
  if (source.startsWith("[")) return readArray(source, fail);
  if (/^["']/.test(source)) {
    const { text, rest } = readString(source, fail);
    checkEnd(firstLine(rest), "quote", fail);
    return { items: [text], rest };
  }
  const line = firstLine(source);
  return { items: [scalarBeforeComment.exec(line)?.[0] ?? withoutComment(line)], rest: source.slice(line.length) };
}

/** Reads an array of strings. It may span lines, with comments between the items. */
function readArray(source: string, fail: Fail): ReturnType<typeof readValue> {
  const skipBlanks = (text: string): string => text.replace(/^(?:\s+|#[^\n]*)*/, "");
  const items: string[] = [];
  let rest = skipBlanks(source.slice(1));
  while (/^["']/.test(rest)) {
    const item = readString(rest, fail);
    items.push(item.text);
    rest = skipBlanks(skipBlanks(item.rest).replace(/^,/, ""));
  }
  if (!rest.startsWith("]")) {
    const found = rest === "" ? "the file ends" : `there is ${JSON.stringify(firstLine(rest))}`;
    fail(`${found} before the closing bracket; write an array of strings, such as ["10.0.0.1:7001", "10.0.0.2:7001"]`);
  }
  checkEnd(firstLine(rest.slice(1)), "bracket", fail);
  return { items, rest: rest.slice(1) };
}

/** A string, and the text after its closing quote. */
interface Quoted {
  readonly text: string;
  readonly rest: string;
}

/** Reads a TOML string in single, double or triple quotes. */
function readString(source: string, fail: Fail): Quoted {
  const [triple] = /^(?:"""|''')/.exec(source) ?? [];
  // A line break directly after triple quotes is not part of the string.
  if (triple !== undefined) return readQuoted(source.replace(/^(...)\n/, "$1"), triple, tomlRules, fail);
  const line = firstLine(source);
  const { text, rest } = readQuoted(line, source.charAt(0), tomlRules, fail);
  return { text, rest: source.slice(line.length - rest.length) };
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

/** Reads the quoted string at the start of `source`. `quote` is the string's opening delimiter. */
function readQuoted(source: string, quote: string, rules: QuoteRules, fail: Fail): Quoted {
  const isTriple = quote.length === 3;
  let text = "";
  for (let at = quote.length; at < source.length;) {
    // In a run of four or five quotes, the last three close the string.
    if (source.startsWith(quote, at) && !(isTriple && source.startsWith(quote, at + 1))) {
      return { text, rest: source.slice(at + quote.length) };
    }
    const isEscape = source.charAt(at) === "\\" &&
      (quote.startsWith('"') || (rules.hasEscapedApostrophe && source.charAt(at + 1) === "'"));
    const [meaning, length] = !isEscape
      ? [source.charAt(at), 1]
      : quote === "'"
      ? ["'", 2]
      : readEscape(source.slice(at), isTriple, rules, fail);
    text += meaning;
    at += length;
  }
  return fail(`its opening quote is never closed: ${firstLine(source)}`);
}

/** Returns the meaning and the length of the escape sequence at the start of `source`. */
function readEscape(source: string, isTriple: boolean, rules: QuoteRules, fail: Fail): readonly [string, number] {
  // A backslash at the end of a line removes the line break and the indentation that follows it.
  const [lineBreak] = /^\\[ \t]*\n\s*/.exec(source) ?? [];
  if (isTriple && lineBreak !== undefined) return ["", lineBreak.length];
  const [code] = /^\\(?:x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8})/.exec(source) ?? [];
  const meaning = code === undefined ? rules.escapes[source.charAt(1)] : codePoint(code.slice(2));
  if (meaning !== undefined) return [meaning, code?.length ?? 2];
  return fail(
    `${source.slice(0, 2)} is not a valid escape in ${rules.name}; use single quotes for values with backslashes`,
  );
}

function codePoint(hex: string): string | undefined {
  const code = parseInt(hex, 16);
  return code > 0x10ffff || (code >= 0xd800 && code < 0xe000) ? undefined : String.fromCodePoint(code);
}
