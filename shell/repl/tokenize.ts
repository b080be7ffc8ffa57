/**
 * Splits a line into words. Quoting works as in a Unix shell, except that JSON, paths and apostrophes need no escaping.
 *
 * - Spaces and tabs separate words. A line that begins with `#` is a comment.
 * - A quote opens a quoted string only at the start of a word or an option's value: `--prefix="my keys"`. Within single
 *   quotes, every character is literal. Within double quotes, `\"`, `\\`, `\n`, `\r` and `\t` stand for a quote, a
 *   backslash, a line feed, a carriage return and a tab, and `\u001b` for that UTF-16 code unit.
 *   Adjacent quoted parts are joined: `'it'"'"'s'`, `'it'\''s'`.
 * - In an unquoted word, backslashes are escapes if every one of them precedes a space, a quote or a backslash.
 *   Otherwise the word is taken literally: `{"name":"Ada"}`, `C:\temp\new`, `\d+`.
 * - JSON may have spaces: `{"name": "Ada Lovelace"}` is one word.
 * - JSON and quoted strings may span lines; see `line_joiner.ts`.
 * - Other quotes are literal: `it's`, `12"`, `a="b"`. But a word must close a quote that it opens, as `a="b` and `“b` do
 *   not. Its command lasts until the quote is closed, so that the quoted lines do not run, and is then rejected.
 *
 * An ambiguous word is rejected, with advice on how to quote it.
 *
 * @module
 */

/** The words of a line, or why it cannot be read. */
export type Tokens =
  | {
    /** The line can be read. */
    readonly kind: "words";
    /** The words of the line. The list is empty for an empty line or a comment. */
    readonly words: readonly string[];
  }
  | {
    /** The line ends within a JSON object or array. */
    readonly kind: "unfinished";
    /** The number of open brackets. */
    readonly depth: number;
  }
  | {
    /** The line cannot be read. */
    readonly kind: "unreadable";
    /** What is wrong, and what to write instead. */
    readonly message: string;
    /** The quote character, if the line ends within a quoted string. The next line then belongs to that string. */
    readonly openQuote?: string | undefined;
  };

/** A word and the offset just past its end. */
interface Word {
  readonly text: string;
  readonly end: number;
}

/** A word, and its source with quotes and escapes. */
interface WrittenWord {
  readonly text: string;
  readonly written: string;
}

/** A line that cannot be read. */
class Unreadable extends Error {
  /** See {@link Tokens}. */
  openQuote: string | undefined;

  constructor(message: string, openQuote?: string) {
    super(message);
    this.openQuote = openQuote;
  }
}

const comment = /^\s*#/;

/**
 * Splits `line` into words. An unclosed bracket can start a JSON value that continues on the next line. With
 * `isComplete`, as in the playground, there is no next line, so such a bracket is an ordinary character.
 */
export function tokenize(line: string, isComplete = false): Tokens {
  const words: string[] = [];
  if (comment.test(line)) return { kind: "words", words };
  try {
    const reader = new WordReader(line);
    while (!reader.isAtEnd) {
      const depth = isComplete ? 0 : reader.openDepth();
      if (depth > 0) return { kind: "unfinished", depth };
      words.push(reader.read().text);
    }
    return { kind: "words", words };
  } catch (error) {
    if (!(error instanceof Unreadable)) throw error;
    return { kind: "unreadable", message: `Cannot read the line: ${error.message}`, openQuote: error.openQuote };
  }
}

/** Quotes `text` on one line, so that {@link tokenize} reads it back unchanged. */
export function quoted(text: string): string {
  if (/["\\]/.test(text) && !/['\n\r\t]/.test(text)) return `'${text}'`;
  const escaped = text.replace(/["\\\n\r\t]/g, (character) => JSON.stringify(character).slice(1, -1));
  // "c:\n" would be rejected as a Windows path, so it is written in two parts.
  return `"${escaped.replace(/^[a-z]:(?=\\[^\\])/i, '$&""')}"`;
}

/** Rewrites a command as one line. Quoted strings keep their value; JSON loses its line breaks and indentation. */
export function onOneLine(command: string): string {
  if (!command.includes("\n")) return command;
  if (tokenize(command).kind !== "words") return command.replaceAll("\n", " ");
  const words: string[] = [];
  for (const { text, written } of wordsOf(command)) {
    const hasQuotedBreak = written !== text && written.includes("\n");
    words.push(hasQuotedBreak ? quoted(text) : written.replace(/\n\s*/g, " "));
  }
  return words.join(" ");
}

/** Yields each word of a readable command, and how it was written. */
export function* wordsOf(command: string): Generator<WrittenWord> {
  if (comment.test(command)) return;
  const reader = new WordReader(command);
  while (!reader.isAtEnd) yield reader.read();
}

/**
 * A word with an open bracket costs a search through the rest of the line. After this many searches that found no JSON,
 * brackets are ordinary characters, so that a line takes linear time.
 */
const maxFailedSearches = 16;

/** Reads the words of a line from left to right. */
class WordReader {
  readonly #line: string;
  #at: number;
  #searchesLeft = maxFailedSearches;
  /** The offset of the first word that leaves a bracket open, but starts no JSON. */
  #bracketAt: number | undefined;

  constructor(line: string) {
    this.#line = line;
    this.#at = skipBlanks(line, 0);
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#line.length;
  }

  /** Returns the number of open brackets if the rest of the line is an unfinished JSON value, and 0 otherwise. */
  openDepth(): number {
    return this.#searchesLeft > 0 ? openDepth(this.#line, this.#at) : 0;
  }

  read(): WrittenWord {
    const json = this.#searchesLeft > 0 ? readJson(this.#line, this.#at) : null;
    const { text, end } = json ?? this.#readWord();
    const written = this.#line.slice(this.#at, end);
    if (json === null && /^[[{]/.test(written) && bracketBalance(written) > 0) {
      this.#searchesLeft--;
      this.#bracketAt ??= this.#at;
    }
    this.#at = skipBlanks(this.#line, end);
    return { text, written };
  }

  /** Within brackets, as in `{name: "Ada"}`, advice on a single word would mislead. */
  #readWord(): Word {
    try {
      return readWord(this.#line, this.#at);
    } catch (error) {
      if (!(error instanceof Unreadable) || this.#bracketAt === undefined) throw error;
      const end = endOfBrackets(this.#line, this.#bracketAt);
      if (end === null || end <= this.#at) throw error;
      const value = this.#line.slice(this.#bracketAt, end);
      throw new Unreadable(
        `the value is not valid JSON; correct it, or quote the whole value: ${quoted(value)}`,
        error.openQuote,
      );
    }
  }
}

function skipBlanks(line: string, from: number): number {
  let at = from;
  while (isBlank(line.charAt(at))) at++;
  return at;
}

function isBlank(character: string): boolean {
  return character === " " || character === "\t";
}

/**
 * Matches a string in double quotes: it ends at the first quote after an even number of backslashes. A pattern that
 * repeats a group for each escape would overflow the stack on a long value.
 */
const doubleQuoted = /^"(.*?(?<!\\)(?:\\\\)*)"/s;
const singleQuoted = /^'([^']*)'/;

/** Matches a JSON string or a bracket. */
const stringOrBracket = /(?<!\\)"[^\n]*?(?<!\\)(?:\\\\)*"|[[\]{}]/g;

function depthChange(token: string): number {
  return token === "{" || token === "[" ? 1 : token === "}" || token === "]" ? -1 : 0;
}

/** Returns the number of brackets that a line of JSON opens, minus the number that it closes. */
export function bracketBalance(line: string): number {
  return (line.match(stringOrBracket) ?? []).reduce((sum, token) => sum + depthChange(token), 0);
}

/**
 * Finds the closing bracket that matches the opening bracket at `start`, and returns the offset just past it. Returns
 * null if there is no such pair.
 */
function endOfBrackets(line: string, start: number): number | null {
  if (depthChange(line.charAt(start)) !== 1) return null;
  let depth = 0;
  for (const { 0: token, index } of line.slice(start).matchAll(stringOrBracket)) {
    depth += depthChange(token);
    if (depth === 0) return start + index + token.length;
  }
  return null;
}

/** Returns the number of unclosed brackets if the text from `start` on is an unfinished JSON value, and 0 otherwise. */
function openDepth(line: string, start: number): number {
  if (depthChange(line.charAt(start)) !== 1 || endOfBrackets(line, start) !== null) return 0;
  const rest = line.slice(start);
  const isJsonSoFar = rest.replace(stringOrBracket, " ").split(/[\s:,]+/).every((word) => word === "" || isJson(word));
  return isJsonSoFar ? bracketBalance(rest) : 0;
}

/** Reads a JSON object or array, which may contain spaces. Returns null if no such value begins at `start`. */
function readJson(line: string, start: number): Word | null {
  const end = endOfBrackets(line, start);
  if (end === null) return null;
  const text = line.slice(start, end);
  const isWholeWord = end === line.length || isBlank(line.charAt(end));
  if (isWholeWord && isJson(text)) return { text, end };
  if (!text.includes("\n")) return null;
  // Only JSON may span lines, so this text cannot be read as plain words either.
  throw new Unreadable(
    isWholeWord
      ? `the value is not valid JSON (${jsonProblem(text)})`
      : `${JSON.stringify(line.charAt(end))} directly follows the JSON value; remove it`,
  );
}

function isJson(text: string): boolean {
  return jsonProblem(text) === null;
}

function jsonProblem(text: string): string | null {
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return (error instanceof Error ? error.message : String(error)).replace(/\s+/g, " ");
  }
}

/**
 * Reads an option with a quoted value, such as `--prefix="my keys"`. Returns null if no such option begins at `start`.
 */
function readOption(line: string, start: number): Word | null {
  const [flag] = /--[\w-]+=(?=["'])/y.exec(line.slice(start)) ?? [];
  if (flag === undefined) return null;
  const { text, end } = readQuoted(line, start + flag.length);
  return { text: flag + text, end };
}

function readWord(line: string, start: number): Word {
  if (/["']/.test(line.charAt(start))) return readQuoted(line, start);
  return readOption(line, start) ?? readPlain(line, start);
}

const escapes: Readonly<Record<string, string>> = { '"': '"', "\\": "\\", n: "\n", r: "\r", t: "\t" };

/** Reads adjacent quoted parts up to the next blank. */
function readQuoted(line: string, start: number): Word {
  try {
    return joinQuotedParts(line, start);
  } catch (error) {
    // A malformed string also lasts until its quotes are paired. Otherwise its remaining lines would run as commands.
    if (error instanceof Unreadable) error.openQuote = unpairedQuote(line, start);
    throw error;
  }
}

/** The closing quote for each opening one. */
const closers: Readonly<Record<string, string>> = {
  '"': '"',
  "'": "'",
  "“": "”",
  "”": "”",
  "„": "“",
  "‘": "’",
  "«": "»",
};

/** Returns the quote that a Unix shell would find open at the end of `line`, if any. `open` is open at `start`. */
function unpairedQuote(line: string, start: number, open?: string): string | undefined {
  for (let at = start; at < line.length; at++) {
    const character = line.charAt(at);
    if (character === "\\" && open !== "'") at++;
    else if (open !== undefined && character === closers[open]) open = undefined;
    else if (character === '"' || character === "'") open ??= character;
  }
  return open;
}

/** Returns the quote that the words after a rejected word leave open, if any. `end` is the end of that word. */
function quoteOpenAfter(line: string, end: number): string | undefined {
  const offset = line.slice(end).search(/[ \t]["']/);
  return offset === -1 ? undefined : unpairedQuote(line, end + offset);
}

function describePosition(command: string, offset: number): string {
  const lines = command.slice(0, offset + 1).split("\n");
  const column = `column ${lines.at(-1)?.length}`;
  return lines.length === 1 ? column : `${column} of the command's line ${lines.length}`;
}

function joinQuotedParts(line: string, start: number): Word {
  let text = "";
  let at = start;
  while (at < line.length && !isBlank(line.charAt(at))) {
    const quote = line.charAt(at);
    if (quote === "\\" && isQuoteOrBackslash(line.charAt(at + 1))) {
      text += line.charAt(at + 1);
      at += 2;
      continue;
    }
    if (quote !== '"' && quote !== "'") {
      const rest = line.slice(at).split(/[ \t]/, 1)[0] ?? "";
      const word = line.slice(start, at) + rest;
      throw new Unreadable(
        `${rest} directly follows a closing quote; put a space between them, or quote the whole word: ${quoted(word)}`,
      );
    }
    const [part, content = ""] = (quote === '"' ? doubleQuoted : singleQuoted).exec(line.slice(at)) ?? [];
    if (part === undefined) {
      throw new Unreadable(
        `the quote opened at ${describePosition(line, at)} is never closed; close it, or escape it as \\${quote}`,
      );
    }
    text += quote === '"' ? unescaped(content) : content;
    at += part.length;
  }
  return { text, end: at };
}

function unescaped(content: string): string {
  const isPath = /^[a-z]:\\(?!\\)/i.test(content);
  const text = content.replace(/\\(u[\da-fA-F]{4}|.)/g, (all, escape: string) => {
    if (escape.length > 1) return String.fromCharCode(parseInt(escape.slice(1), 16));
    // The output of `scan` has these as control characters, whereas a pattern or a path has them as text.
    if (!isPath && (escape === "b" || escape === "f")) {
      const code = escape === "b" ? "\\u0008" : "\\u000c";
      throw new Unreadable(
        `${all} is ambiguous between double quotes; write ${code} for the control character, or \\${all} for the text`,
      );
    }
    return escapes[escape] ?? all;
  });
  if (!isPath || text === content) return text;
  throw new Unreadable(
    `between double quotes, \\n, \\r and \\t are control characters; write '${content}' if this is a path, or else ${
      quoted(text)
    }`,
  );
}

/** A backslash and the character after it. */
const backslashPair = /\\(.)/gs;

function isSpace(character: string): boolean {
  return /\s/.test(character);
}

function isQuoteOrBackslash(character: string): boolean {
  return /["'\\]/.test(character);
}

/** Reads a word that does not begin with a quote. */
function readPlain(line: string, start: number): Word {
  const [written = ""] = line.slice(start).split(/(?<!\\)[ \t]/, 1);
  const end = start + written.length;
  checkOpenQuote(line, start, written);
  checkQuotes(line, written, end);

  const escaped = [...written.matchAll(backslashPair)].map(([, character = ""]) => character);
  const rest = written.replace(backslashPair, "");
  const hasBareQuote = /["']/.test(rest);
  const hasTrailingBackslash = rest.endsWith("\\");

  // As in `two\ words`.
  const areAllEscapes = escaped.every((character) => isSpace(character) || isQuoteOrBackslash(character));
  if (areAllEscapes && !hasBareQuote && !hasTrailingBackslash) {
    return { text: written.replace(backslashPair, "$1"), end };
  }

  // As in `C:\temp`, or in JSON, which has its own escapes.
  const areAllLiteral = hasBareQuote || !escaped.some(isQuoteOrBackslash);
  if (areAllLiteral && !escaped.some(isSpace)) return { text: written, end };

  throw new Unreadable(
    `only some of the backslashes in ${written} escape something; write '${written}' if all of them belong to the word`,
    quoteOpenAfter(line, end),
  );
}

/** Rejects a word that opens a quote, at its start or after a separator, and does not close it on the same line. */
function checkOpenQuote(line: string, start: number, written: string): void {
  const [word = ""] = written.split("\n", 1);
  const openers = /(?<=^|[\s=:,([{])["'“”„‘«]/g;
  for (let found = openers.exec(word); found !== null; found = openers.exec(word)) {
    const { 0: opener, index } = found;
    const closedAt = word.indexOf(closers[opener] ?? "", index + 1);
    // Text that was copied from a web page has such spaces.
    const followsNoBreakSpace = /[\u00a0\u2007\u202f]/.test(word.charAt(index - 1));
    openers.lastIndex = closedAt + 1;
    if (closedAt !== -1 && !followsNoBreakSpace) continue;
    const problem = followsNoBreakSpace
      ? `the space before the quote in ${word} is a no-break space; type an ordinary space, or quote the whole word`
      : `the quote in ${word} does not start a quoted value; put straight quotes around the whole value`;
    const skipped = line.includes("\n", start) ? ". No line runs up to the closing quote" : "";
    throw new Unreadable(problem + skipped, unpairedQuote(line, start + index + 1, opener));
  }
}

/**
 * Rejects a word with an unpaired quote if the same quote character appears later in the line, as in
 * `b"Ada Lovelace"`. The user probably meant one value. But a quote in the middle of a word is an ordinary
 * character, so the space would split the value into two words.
 */
function checkQuotes(line: string, written: string, end: number): void {
  for (const quote of ['"', "'"]) {
    const isOdd = written.replaceAll(`\\${quote}`, "").split(quote).length % 2 === 0;
    if (!isOdd || !line.slice(end).includes(quote)) continue;
    const open = quoteOpenAfter(line, end);
    throw new Unreadable(
      `the quote within ${written} does not join words because it is not at the start of a word; put quotes around the whole value`,
      // In `b"c, "`, the second quote is meant to close the first.
      open === quote ? undefined : open,
    );
  }
}
