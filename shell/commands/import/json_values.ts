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
  /** The preceding lines of an unfinished value. */
  #pendingLines: string[] = [];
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

  /** Reads the next line of a file, and passes on each value that ends there. `advice` completes a syntax error. */
  parse(text: string, line: number, advice: string, onValue: (value: unknown, found: RawValue) => void): void {
    // Fast path: a line is almost always exactly one value.
    const isAtTopLevel = this.#brackets.length === 0 && this.#arrayLine === 0;
    const whole = isAtTopLevel && text.startsWith("{") ? parseJson(text) : undefined;
    if (whole !== undefined) return onValue(whole, { text, line, isInArray: false });
    // No line starts within a string, so this can only be a comment.
    const code = isComment(text) || /^\s*\/\//.test(text) ? "" : text;
    for (const found of this.read(code, line)) onValue(parseValue(found, advice), found);
  }

  /** Reads the next line, and returns the values that end on that line. */
  read(text: string, line: number): RawValue[] {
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
      if (character === '"') at = this.#endOfString(text, at, line);
      else if (character === "{" || character === "[") this.#open(character, line);
      else if (character === "}" || character === "]") this.#brackets.pop();
      if (character > " ") this.#previous = character;
      // The value is not complete yet if a bracket is still open, or if this is the middle of a number or a literal.
      if (this.#brackets.length > 0 || (/[\w.+-]/.test(character) && /[\w.+-]/.test(text.charAt(at + 1)))) continue;
      this.#pendingLines.push(text.slice(start, at + 1));
      found.push({ text: this.#pendingLines.join("\n"), line: this.#firstLine, isInArray: this.#arrayLine > 0 });
      this.#pendingLines = [];
      start = -1;
    }
    if (start !== -1) this.#pendingLines.push(text.slice(start));
    return found;
  }

  /** Throws if a value or the array is unterminated. */
  end(): void {
    const line = this.#brackets.length > 0 ? this.#firstLine : this.#arrayLine;
    if (line > 0) throw lineError(line, "the value that starts there never ends; the file may be truncated");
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

  #endOfString(text: string, from: number, line: number): number {
    for (let at = text.indexOf('"', from + 1); at !== -1; at = text.indexOf('"', at + 1)) {
      let first = at;
      while (text.charAt(first - 1) === "\\") first--;
      if ((at - first) % 2 === 0) return at;
    }
    throw lineError(line, "a string has no closing quote");
  }
}
