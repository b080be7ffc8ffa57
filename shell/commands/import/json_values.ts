/**
 * Finds where each JSON value of a file ends, so that a long array is never parsed whole.
 *
 * @module
 */
import { parseJson } from "../../../kv/internal.ts";
import { isComment, lineError } from "./entries.ts";

/** An unparsed JSON value. */
export interface RawValue {
  readonly text: string;
  /** The number of the line on which the value starts. */
  readonly line: number;
  readonly isInArray: boolean;
}

/** Throws if the value is no JSON. */
export function parseValue({ text, line }: RawValue, advice: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw lineError(line, `it is not JSON (${error instanceof Error ? error.message : error}); ${advice}`);
  }
}

/** Splits text into its JSON values, which are concatenated or in an array. */
export class JsonValues {
  /** The text so far of an unfinished value. */
  #pending = "";
  /** The start of a string that the next part of its line must close. */
  #openString = "";
  /** The number of the line that was read last, and of the last comment. */
  #line = 0;
  #commentLine = 0;
  #firstLine = 0;
  /** The brackets that are open in the unfinished value, outermost first. */
  #brackets: string[] = [];
  /** The last visible character of the unfinished value. */
  #previous = "";
  /** The line on which the enclosing array starts; 0 if there is none. */
  #arrayLine = 0;
  readonly #separators: string;

  /** `separators` are the characters that may stand between two values. */
  constructor(separators = ",") {
    this.#separators = separators;
  }

  /**
   * Reads the next line of a file, and passes on each value that ends there. `advice` completes a syntax error. A line
   * may come in parts, if they are cut before commas.
   */
  parse(text: string, line: number, advice: string, onValue: (value: unknown, found: RawValue) => void): void {
    // Fast path: a line is almost always exactly one value.
    const isAtTopLevel = this.#brackets.length === 0 && this.#arrayLine === 0 && this.#openString === "";
    const whole = isAtTopLevel && text.startsWith("{") ? parseJson(text) : undefined;
    if (whole !== undefined) return onValue(whole, { text, line, isInArray: false });
    // No line starts within a string, so this can only be a comment.
    if (isComment(text) || /^\s*\/\//.test(text)) this.#commentLine = line;
    for (const found of this.read(line === this.#commentLine ? "" : text, line)) {
      onValue(parseValue(found, advice), found);
    }
  }

  /** Reads the next line, and returns the values that end on that line. */
  read(part: string, line: number): RawValue[] {
    if (line !== this.#line) this.#endLine();
    this.#line = line;
    const text = this.#openString + part;
    this.#openString = "";
    const found: RawValue[] = [];
    let start = this.#brackets.length > 0 ? 0 : -1;
    for (let at = 0; at < text.length; at++) {
      const character = text.charAt(at);
      if (start === -1) {
        if (this.#separators.includes(character) || character.trim() === "") continue;
        if (character === "[" && this.#arrayLine === 0) {
          this.#arrayLine = line;
          continue;
        }
        if (character === "]" && this.#arrayLine > 0) {
          this.#arrayLine = 0;
          continue;
        }
        start = at;
        this.#firstLine = line;
      }
      if (character === '"') {
        const end = endOfString(text, at);
        if (end === -1) {
          this.#pending += text.slice(start, at);
          this.#openString = text.slice(at);
          return found;
        }
        at = end;
      } else if (character === "{" || character === "[") this.#open(character, line);
      else if (character === "}" || character === "]") this.#brackets.pop();
      if (character > " ") this.#previous = character;
      // The value is not complete yet if a bracket is still open, or if this is the middle of a number or a literal.
      if (this.#brackets.length > 0 || (/[\w.+-]/.test(character) && /[\w.+-]/.test(text.charAt(at + 1)))) continue;
      const value = this.#pending + text.slice(start, at + 1);
      found.push({ text: value, line: this.#firstLine, isInArray: this.#arrayLine > 0 });
      this.#pending = "";
      start = -1;
    }
    if (start !== -1) this.#pending += text.slice(start);
    return found;
  }

  /** Throws if a value or the array is unterminated. */
  end(): void {
    this.#endLine();
    const line = this.#brackets.length > 0 ? this.#firstLine : this.#arrayLine;
    if (line > 0) throw lineError(line, "the value that starts there never ends; the file may be truncated");
  }

  #endLine(): void {
    if (this.#openString !== "") throw lineError(this.#line, "a string has no closing quote");
    if (this.#pending !== "") this.#pending += "\n";
  }

  /** Throws if no value can start here. After a lost brace, the rest of the file would be collected as one value. */
  #open(bracket: string, line: number): void {
    const enclosing = this.#brackets.at(-1);
    const isExpected = enclosing === "{" ? this.#previous === ":" : "[,".includes(this.#previous);
    if (line > this.#firstLine && !isExpected) {
      throw lineError(
        this.#firstLine,
        `the value that starts there never ends; check for a missing brace or comma up to line ${line}`,
      );
    }
    this.#brackets.push(bracket);
  }
}

/** Returns the position of the quote that closes the one at `from`, or -1. */
function endOfString(text: string, from: number): number {
  for (let at = text.indexOf('"', from + 1); at !== -1; at = text.indexOf('"', at + 1)) {
    let first = at;
    while (text.charAt(first - 1) === "\\") first--;
    if ((at - first) % 2 === 0) return at;
  }
  return -1;
}
