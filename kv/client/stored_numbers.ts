/**
 * Keeps the text of stored numbers through an update. `JSON.parse` rounds a 64-bit id or a long decimal, and forgets
 * the ".0" by which other languages tell a float from an integer.
 *
 * A function sees only rounded values. So a number counts as left alone if it has the same value in the same place, or
 * if it has the value of a long number elsewhere, as after a field was renamed or an array was sorted.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** A number that `JSON.stringify` writes as this text. */
type RawNumber = { readonly rawJSON: string };
type Members = Record<string, unknown>;

/** TypeScript does not declare these yet. */
const sourceJson = JSON as unknown as {
  parse(text: string, reviver: (name: string, value: unknown, context: { source: string }) => unknown): unknown;
  rawJSON(text: string): RawNumber;
  isRawJSON(value: unknown): value is RawNumber;
};

/** Matches every number in JSON, and seldom a part of a string. The lookbehind comes second, which halves the time. */
const numberText = /[-\d](?<=(?:^|[\s:,[]).)[\d.eE+-]*(?=\s*(?:[,\]}]|$))/g;

/** A double keeps this many decimal digits. A function does not come upon a longer number by chance. */
const exactDigits = 15;

/** Whether a number's text survives `JSON.parse` and `JSON.stringify`. */
const isCanonical = (text: string): boolean => String(Number(text)) === text;

/** Returns a number's significant digits. */
const digitsOf = (text: string): string => text.replace(/e.*|\D/gi, "").match(/[1-9](?:.*[1-9])?/)?.[0] ?? "";

const isRounded = (text: string): boolean => digitsOf(text) !== digitsOf(String(Number(text)));

const isLong = (value: number): boolean =>
  Math.abs(value) > Number.MAX_SAFE_INTEGER || digitsOf(String(value)).length >= exactDigits;

const valueOf = (part: unknown): unknown => sourceJson.isRawJSON(part) ? Number(part.rawJSON) : part;

const isObject = (part: unknown): part is Members =>
  typeof part === "object" && part !== null && !sourceJson.isRawJSON(part);

/** The JSON of a part as a function sees it. */
const roundedJson = (part: unknown): string => JSON.stringify(part, (_, inner) => valueOf(inner));

/**
 * Returns `next`, with the text that `stored` has for each number that was left alone. Throws a {@link ClerkError} that
 * begins with `attempt` if different stored numbers round to one value, and it cannot tell which of them is meant.
 */
export function withStoredNumbers(next: string, stored: string, attempt: string): string {
  return isLossless(stored) ? next : new Restoration(stored, attempt).applyTo(next);
}

/** Whether all numbers in some JSON survive `JSON.parse` and `JSON.stringify`. */
const isLossless = (json: string): boolean => (json.match(numberText) ?? []).every(isCanonical);

/** Like `JSON.parse`, but `JSON.stringify` writes each number of the result as `json` has it. */
export const parseWithDigits = (json: string): unknown => isLossless(json) ? JSON.parse(json) : parseExactly(json);

/** Returns JSON with a {@link RawNumber} for each number that is not canonical. */
function parseExactly(json: string, onNumber?: (value: number, text: string) => void): unknown {
  return sourceJson.parse(json, (_, value, { source }) => {
    if (typeof value !== "number") return value;
    onNumber?.(value, source);
    return isCanonical(source) ? value : sourceJson.rawJSON(source);
  });
}

class Restoration {
  readonly #stored: unknown;
  readonly #attempt: string;
  /** The spellings of the stored numbers, by their value and then by their digits. */
  readonly #spellings = new Map<number, Map<string, string>>();
  /** The values of the rounded numbers that are still in their place. */
  readonly #kept = new Set<number>();
  /** The numbers of the result that were not stored in their place. */
  readonly #others: { readonly holder: Members; readonly name: string; readonly value: number }[] = [];

  constructor(stored: string, attempt: string) {
    this.#attempt = attempt;
    this.#stored = parseExactly(stored, (value, text) => {
      this.#spellings.set(value, (this.#spellings.get(value) ?? new Map()).set(digitsOf(text), text));
    });
  }

  applyTo(next: string): string {
    const root = { value: parseExactly(next) };
    this.#restore(root, "value", this.#stored);
    for (const { holder, name, value } of this.#others) holder[name] = this.#moved(value);
    return JSON.stringify(root.value);
  }

  /** `stored` is what the member has replaced. */
  #restore(holder: Members, name: string, stored: unknown): void {
    const value = holder[name];
    if (isObject(value)) {
      const olds = Array.isArray(value) && Array.isArray(stored) ? this.#counterparts(value, stored) : stored;
      for (const member of Object.keys(value)) {
        this.#restore(value, member, isObject(olds) && Object.hasOwn(olds, member) ? olds[member] : undefined);
      }
    } else if (typeof value === "number" && value === valueOf(stored)) {
      holder[name] = stored;
      if (sourceJson.isRawJSON(stored) && isRounded(stored.rawJSON)) this.#kept.add(value);
    } else if (typeof value === "number") this.#others.push({ holder, name, value });
  }

  /** Returns the stored element for each of `next`: an equal one, or else the one in its position. */
  #counterparts(next: readonly unknown[], stored: readonly unknown[]): unknown[] {
    const nextTwins = next.filter((item) => this.#hasTwin(item));
    const storedTwins = stored.filter((item) => this.#hasTwin(item));
    // Once such elements change, an edit and a move look alike.
    const areTwinsKnown = (nextTwins.length === 1 && storedTwins.length === 1) ||
      roundedJson(nextTwins) === roundedJson(storedTwins);
    const twins = (areTwinsKnown ? storedTwins : []).values();
    const equals = Map.groupBy(stored.toReversed(), roundedJson);
    return next.map((item, at) =>
      this.#hasTwin(item) ? twins.next().value : equals.get(roundedJson(item))?.pop() ?? stored[at]
    );
  }

  /** Whether a part contains a value to which several stored numbers round. */
  #hasTwin(part: unknown): boolean {
    if (isObject(part)) return Object.values(part).some((inner) => this.#hasTwin(inner));
    return (this.#spellings.get(valueOf(part) as number)?.size ?? 0) > 1;
  }

  /** Returns what to store for a number in a new place. */
  #moved(value: number): number | RawNumber {
    const [text, twin] = this.#spellings.get(value)?.values() ?? [];
    if (text === undefined) return value;
    // The 1 that a function adds is no copy of a stored 1.0000000000000000001.
    if (this.#kept.has(value) && !isLong(value)) return value;
    if (twin === undefined) return isRounded(text) ? sourceJson.rawJSON(text) : value;
    const problem =
      `JavaScript cannot tell the stored numbers ${quote(text)} and ${quote(twin)} apart, and the update ` +
      "may have moved them; change the text with the Clerk's update(), or store such numbers as strings";
    throw new ClerkError("invalid", `${this.#attempt}: ${problem}`);
  }
}
