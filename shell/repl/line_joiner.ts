/**
 * Joins the lines of a command whose quoted string or JSON value spans several lines.
 *
 * @module
 */
import { bracketBalance, tokenize, type Tokens } from "./tokenize.ts";

/** Collects lines until they form a command. */
export class LineJoiner {
  /** The text of the unfinished command; "" if there is none. */
  #text = "";
  /** The number of open brackets. */
  #depth = 0;
  #openQuote: string | undefined;

  /** Whether the next line continues a quoted string. */
  get isInQuote(): boolean {
    return this.#openQuote !== undefined;
  }

  /** The text of the unfinished command; "" if there is none. */
  get unfinished(): string {
    return this.#text;
  }

  /** Adds a line. Returns the command that the line completes, or null if more lines are needed. */
  add(line: string): string | null {
    const isContinued = this.#text !== "";
    this.#text = isContinued ? `${this.#text}\n${line}` : line;
    if (isContinued && this.#staysOpen(line)) return null;
    const tokens = tokenize(this.#text);
    this.#openQuote = openQuoteOf(tokens);
    this.#depth = tokens.kind === "unfinished" ? tokens.depth : 0;
    return this.isInQuote || this.#depth > 0 ? null : this.take();
  }

  /** Tracks the open quote or brackets through `line` alone, so that a long value takes linear time. */
  #staysOpen(line: string): boolean {
    if (this.#openQuote !== undefined) {
      this.#openQuote = openQuoteOf(tokenize(this.#openQuote + line));
      return this.isInQuote;
    }
    this.#depth += bracketBalance(line);
    return this.#depth > 0;
  }

  /** Returns the collected text, and starts a new command. */
  take(): string {
    const text = this.#text;
    this.#text = "";
    this.#openQuote = undefined;
    return text;
  }
}

function openQuoteOf(tokens: Tokens): string | undefined {
  return tokens.kind === "unreadable" ? tokens.openQuote : undefined;
}
