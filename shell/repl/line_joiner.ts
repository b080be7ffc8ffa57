/**
 * Joins the lines of a command whose JSON argument spans several lines.
 *
 * @module
 */
import { bracketBalance, tokenize } from "./tokenize.ts";

/** Collects lines until they form a command. */
export class LineJoiner {
  /** The text of the unfinished command; "" if there is none. */
  #text = "";
  /** The number of open brackets. Counting them avoids tokenizing the whole text again after each line. */
  #depth = 0;

  /** The text of the unfinished command; "" if there is none. */
  get unfinished(): string {
    return this.#text;
  }

  /** Adds a line. Returns the command that the line completes, or null if more lines are needed. */
  add(line: string): string | null {
    const isContinued = this.#text !== "";
    this.#text = isContinued ? `${this.#text}\n${line}` : line;
    if (isContinued && (this.#depth += bracketBalance(line)) > 0) return null;
    const tokens = tokenize(this.#text);
    if (tokens.kind !== "unfinished") return this.take();
    this.#depth = tokens.depth;
    return null;
  }

  /** Returns the collected text, and starts a new command. */
  take(): string {
    const text = this.#text;
    this.#text = "";
    return text;
  }
}
