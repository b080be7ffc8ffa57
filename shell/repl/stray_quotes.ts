/**
 * Quotes that open a string for a human reader, but not for the tokenizer: those within a word, as in `MOTD="To reset:`,
 * and curly ones. If such a line is refused, the rest of the quoted text must not run as commands.
 *
 * @module
 */
import { tokenize, wordsOf } from "./tokenize.ts";

/** A quote that has not been closed. */
export interface StrayQuote {
  readonly opener: string;
  readonly closer: string;
  /** How many closers are missing. Curly quotes can be nested. */
  readonly depth: number;
  /** Whether it seems to start a string, unlike the inch mark in `12"`. */
  readonly startsString: boolean;
}

const closers: Readonly<Record<string, string>> = {
  '"': '"',
  "'": "'",
  "“": "”",
  "”": "”",
  "„": "“",
  "‘": "’",
  "«": "»",
};

/** How far to search for the end of a word. A long word may have many quotes. */
const maxWordLength = 100;

/** Returns the quote that `command` leaves open, or null. */
export function strayQuoteOf(command: string): StrayQuote | null {
  if (!Object.keys(closers).some((opener) => command.includes(opener))) return null;
  if (tokenize(command, true).kind !== "words") return openAfter(null, command);
  const words = Array.from(wordsOf(command), ({ written }) => written);
  return openAfter(null, words.filter((word) => !/^(?:--[\w-]+=)?["']/.test(word)).join(" "));
}

/** Returns the quote that is open after `text`, given the one that is open before it. */
export function openAfter(before: StrayQuote | null, text: string): StrayQuote | null {
  let open = before;
  for (let at = 0; at < text.length; at++) {
    const character = text.charAt(at);
    const hasEscapes = open === null || open.opener === '"';
    if (character === "\\" && hasEscapes) at++;
    else if (open === null) open = openedAt(text, at);
    else if (isApostrophe(text, at)) continue;
    else if (character === open.closer) open = open.depth === 1 ? null : { ...open, depth: open.depth - 1 };
    else if (character === open.opener) open = { ...open, depth: open.depth + 1 };
  }
  return open;
}

/** Returns the message for a line that is refused because it leaves this quote open. */
export function refusalOf({ opener }: StrayQuote): string {
  return `Cannot read the line: its ${opener} does not start a quoted value; ` +
    "type a space, and straight quotes around the whole value";
}

function openedAt(text: string, at: number): StrayQuote | null {
  const opener = text.charAt(at);
  const closer = closers[opener];
  if (closer === undefined) return null;
  const followsSeparator = at === 0 || /[\s=:,([{]/.test(text.charAt(at - 1));
  if (followsSeparator) return { opener, closer, depth: 1, startsString: true };
  // Elsewhere, the other quotes are apostrophes or closing quotes.
  if (!'"“„'.includes(opener)) return null;
  const runsIntoNextWord = /^\S+\s+[^\s-]/.test(text.slice(at + 1, at + maxWordLength));
  return { opener, closer, depth: 1, startsString: runsIntoNextWord };
}

function isApostrophe(text: string, at: number): boolean {
  return "'’".includes(text.charAt(at)) && /^\p{L}.\p{L}$/u.test(text.slice(at - 1, at + 2));
}
