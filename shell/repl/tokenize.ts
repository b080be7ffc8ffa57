/**
 * Splits a line into words, with quoting as in a Unix shell, except that JSON, paths and apostrophes need no escaping.
 *
 * - Spaces and tabs separate words. A line that begins with `#` is a comment.
 * - Quotes are special at the start of a word or of an option's value: `--prefix="my keys"`. Within single quotes,
 *   every character is literal. Within double quotes, `\"`, `\\`, `\n`, `\r` and `\t` are a quote, a backslash, a line
 *   feed, a carriage return and a tab. Adjacent quoted parts are joined: `'it'"'"'s'`, `'it'\''s'`.
 * - In an unquoted word, backslashes are escapes if every one of them precedes a space, a quote or a backslash.
 *   Otherwise the word is taken literally: `{"name":"Ada"}`, `C:\temp\new`, `\d+`.
 * - JSON may have spaces: `{"name": "Ada Lovelace"}` is one word.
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
    /** The line cannot be read. */
    readonly kind: "unreadable";
    /** What is wrong, and what to write instead. */
    readonly message: string;
  };

/** A word and the offset just past its end. */
interface Word {
  readonly text: string;
  readonly end: number;
}

/** A line that cannot be read. */
class Unreadable extends Error {}

/** Splits `line` into words. */
export function tokenize(line: string): Tokens {
  const words: string[] = [];
  if (/^\s*#/.test(line)) return { kind: "words", words };
  try {
    for (let at = skipBlanks(line, 0); at < line.length;) {
      const word = readJson(line, at) ?? readOption(line, at) ?? readWord(line, at);
      words.push(word.text);
      at = skipBlanks(line, word.end);
    }
    return { kind: "words", words };
  } catch (error) {
    if (!(error instanceof Unreadable)) throw error;
    return { kind: "unreadable", message: `Cannot read the line: ${error.message}` };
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

/** Reads a JSON object or array, which may contain spaces. Returns null if no such value begins at `start`. */
function readJson(line: string, start: number): Word | null {
  if (!/[[{]/.test(line.charAt(start))) return null;
  let depth = 0;
  for (const { 0: found, index } of line.slice(start).matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]/g)) {
    if (/[[{]/.test(found)) depth++;
    else if (/[\]}]/.test(found)) depth--;
    if (depth > 0) continue;
    const end = start + index + found.length;
    const text = line.slice(start, end);
    return (end === line.length || isBlank(line.charAt(end))) && isJson(text) ? { text, end } : null;
  }
  return null;
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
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
  return /["']/.test(line.charAt(start)) ? readQuoted(line, start) : readPlain(line, start);
}

const escapes: Readonly<Record<string, string>> = { '"': '"', "\\": "\\", n: "\n", r: "\r", t: "\t" };

/** Reads adjacent quoted parts up to the next blank. */
function readQuoted(line: string, start: number): Word {
  let text = "";
  let at = start;
  while (at < line.length && !isBlank(line.charAt(at))) {
    const quote = line.charAt(at);
    if (quote === "\\" && /["'\\]/.test(line.charAt(at + 1))) {
      text += line.charAt(at + 1);
      at += 2;
      continue;
    }
    if (quote !== '"' && quote !== "'") {
      const rest = line.slice(at).split(/[ \t]/, 1)[0] ?? "";
      const word = line.slice(start, at) + rest;
      throw new Unreadable(
        `${rest} directly follows a closing quote; put a space between them, or quote the whole word: ${
          word.includes("'") ? `"${word.replaceAll('"', '\\"')}"` : `'${word}'`
        }`,
      );
    }
    const [all, content = ""] = (quote === '"' ? /"([^"\\]*(?:\\.[^"\\]*)*)"/y : /'([^']*)'/y).exec(line.slice(at)) ??
      [];
    if (all === undefined) {
      throw new Unreadable(
        `the quote opened at column ${at + 1} is never closed; close it, or escape it as \\${quote}`,
      );
    }
    text += quote === '"' ? unescaped(content) : content;
    at += all.length;
  }
  return { text, end: at };
}

function unescaped(content: string): string {
  const text = content.replace(/\\(.)/g, (all, character) => escapes[character] ?? all);
  if (!/^[a-z]:\\(?!\\)/i.test(content) || text === content) return text;
  throw new Unreadable(
    `between double quotes, \\n, \\r and \\t are control characters; write '${content}' if this is a path`,
  );
}

/** Reads a word that does not begin with a quote. */
function readPlain(line: string, start: number): Word {
  const [written = ""] = /[^ \t\\]*(?:\\[ \t]?[^ \t\\]*)*/y.exec(line.slice(start)) ?? [];
  const end = start + written.length;
  const escaped = written.match(/\\./gs) ?? [];
  const [spaces, all] = [
    escaped.some((pair) => /\s/.test(pair)),
    escaped.every((pair) => /[\s"'\\]/.test(pair.charAt(1))),
  ];
  const hasQuotes = /["']/.test(written.replace(/\\./gs, ""));
  checkQuotes(line, written, end);
  if (all && !hasQuotes && !/(?:^|[^\\])(?:\\\\)*\\$/.test(written)) {
    return { text: written.replace(/\\(.)/gs, "$1"), end };
  }
  const isPlain = !spaces && (hasQuotes || !escaped.some((pair) => /["'\\]/.test(pair.charAt(1))));
  if (isPlain) return { text: written, end };
  throw new Unreadable(
    `only some of the backslashes in ${written} escape something; write '${written}' if all of them belong to the word`,
  );
}

/**
 * Rejects a quote inside a word if a later word closes that quote, because the user may have meant the words to be one
 * value.
 */
function checkQuotes(line: string, written: string, end: number): void {
  for (const quote of ['"', "'"]) {
    const isOdd = written.replaceAll(`\\${quote}`, "").split(quote).length % 2 === 0;
    if (!isOdd || !line.slice(end).includes(quote)) continue;
    throw new Unreadable(
      `the quote within ${written} does not join words because it is not at the start of a word; put quotes around the whole value`,
    );
  }
}
