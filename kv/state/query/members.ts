/**
 * Reads some members of a JSON object without parsing the others. A long string is skipped by a native search for its
 * closing quote. The results are those of `JSON.parse`, **if the text is a well-formed object**: nothing is validated.
 *
 * UTF-8 is scanned as Latin-1, which is much faster to decode. That is safe, because no byte of a multi-byte character
 * is ASCII.
 *
 * @module
 */
import type { JsonObject } from "../collections/index_keys.ts";
import { decodeLatin1 } from "../../../raft/common/encoding/latin1.ts";
import { decodeUtf8 } from "../../../raft/common/encoding/utf8_text.ts";

/** A JSON object as a string, or as UTF-8. */
export type JsonText = string | Uint8Array;

const space = 0x20;
const quote = 0x22;
const comma = 0x2c;
const openBracket = 0x5b;
const backslash = 0x5c;
const closeBracket = 0x5d;
const openBrace = 0x7b;
const closeBrace = 0x7d;
const maxAscii = 0x7f;

/** A tail is tried only if it is less than this share of the object, since it may lack a name. */
const maxTailShare = 1 / 2;
/** By this many units, the values in a tail may be longer than those of the earlier object. */
const tailSlack = 128;

/** What these cost, if looking at one unit of text is a step. */
const stepsOf = { quote: 3, wantedName: 3, parsedUnit: 2, decodedName: 200 } as const;

/** Finds the members with certain names. */
export class MemberReader {
  /** How much of the last object was read. */
  scannedLength = 0;
  /** The work on the last object, apart from native searches. Arrays and short members take far more than strings. */
  steps = 0;
  readonly #names: readonly string[];
  /** Each name as JSON, with its colon. */
  readonly #labels: readonly string[];
  readonly #places: ReadonlyMap<string, number>;
  /** The indexes of the names that have each length. */
  readonly #byLength: (number[] | undefined)[] = [];
  /** Where the value of each name starts and ends in the last text; a start of 0 means that it is missing. */
  readonly #starts: number[];
  readonly #ends: number[];
  /** The length of a tail that had all names in an earlier object. The records of a collection are alike. */
  #tailLength = Infinity;
  /** The comma and the label with which the first of them began. */
  #anchor = "";

  constructor(names: Iterable<string>) {
    this.#names = [...new Set(names)];
    this.#labels = this.#names.map((name) => `${JSON.stringify(name)}:`);
    this.#places = new Map(this.#names.map((name, place) => [name, place]));
    for (const [name, place] of this.#places) (this.#byLength[name.length] ??= []).push(place);
    this.#starts = this.#names.map(() => 0);
    this.#ends = this.#names.map(() => 0);
  }

  /** Returns the members that the object has, parsed. */
  parse(json: JsonText): JsonObject {
    const text = this.#find(json);
    const doc: JsonObject = {};
    for (let place = 0; place < this.#names.length; place++) {
      const start = this.#starts[place] as number;
      if (start === 0) continue;
      const name = this.#names[place] as string;
      const end = this.#ends[place] as number;
      this.steps += stepsOf.parsedUnit * (end - start);
      const value = parseValue(json, text, start, end);
      if (name === "__proto__") Object.defineProperty(doc, name, { value, enumerable: true });
      else doc[name] = value;
    }
    return doc;
  }

  /** Returns the JSON of an object with only those members, in the order of the names. Values keep their spelling. */
  pick(json: JsonText): string {
    const text = this.#find(json);
    let members = "";
    for (let place = 0; place < this.#names.length; place++) {
      const start = this.#starts[place] as number;
      if (start === 0) continue;
      if (members !== "") members += ",";
      members += this.#labels[place] + sliceOf(json, text, start, this.#ends[place] as number);
    }
    return `{${members}}`;
  }

  /**
   * Notes where the values are in the returned text, which is the end of `json` or all of it. Of members with the same
   * name, the last counts. So if a tail has all names, the rest need not be read.
   */
  #find(json: JsonText): string {
    this.scannedLength = 0;
    this.steps = stepsOf.wantedName * this.#names.length;
    if (this.#tailLength < maxTailShare * json.length) {
      const tail = textOf(json, json.length - this.#tailLength);
      const separator = tail.indexOf(this.#anchor);
      // The members of a nested object end earlier.
      const isOutermost = separator >= 0 && this.#scan(json, tail, separator) === tail.length - 1;
      if (isOutermost && !this.#starts.includes(0)) return tail;
    }
    const text = textOf(json, 0);
    this.#scan(json, text, skipSpace(text, 0));
    this.#noteTail(text);
    return text;
  }

  /** Notes where the first wanted member was in a whole object. */
  #noteTail(text: string): void {
    let first = 0;
    for (const [place, start] of this.#starts.entries()) if (start < (this.#starts[first] as number)) first = place;
    const start = this.#starts[first] ?? 0;
    const anchor = `,${this.#labels[first]}`;
    this.#anchor = anchor;
    // No closing quote is followed by a letter. So wherever such an anchor is found, a member begins.
    const isUsable = start > 0 && /^\w/.test(this.#names[first] as string);
    this.#tailLength = isUsable ? text.length - start + anchor.length + tailSlack : Infinity;
  }

  /** Reads the members after the brace or comma at `separator`. Returns where the closing brace is. */
  #scan(json: JsonText, text: string, separator: number): number {
    this.scannedLength += text.length;
    for (let place = 0; place < this.#starts.length; place++) this.#starts[place] = 0;
    let at = skipSpace(text, separator + 1);
    while (text.charCodeAt(at) === quote) {
      let nameEnd = at + 1;
      while (nameEnd < text.length && isPlain(text.charCodeAt(nameEnd))) nameEnd++;
      let place: number | undefined;
      if (text.charCodeAt(nameEnd) === quote) place = this.#placeOfPlain(text, at + 1, nameEnd++);
      else {
        this.steps += stepsOf.decodedName;
        nameEnd = this.#endOfString(text, at);
        place = this.#places.get(JSON.parse(sliceOf(json, text, at, nameEnd)));
      }
      const start = skipSpace(text, skipSpace(text, nameEnd) + 1);
      const end = this.#endOfValue(text, start);
      this.steps += start - at;
      if (place !== undefined) {
        this.#starts[place] = start;
        this.#ends[place] = end;
      }
      at = skipSpace(text, end);
      if (text.charCodeAt(at) !== comma) break;
      at = skipSpace(text, at + 1);
    }
    return at;
  }

  /** `start` is at the opening quote. */
  #endOfString(text: string, start: number): number {
    for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
      this.steps += stepsOf.quote;
      if (!isEscaped(text, at)) return at + 1;
    }
    return text.length;
  }

  #endOfValue(text: string, start: number): number {
    if (text.charCodeAt(start) === quote) return this.#endOfString(text, start);
    let depth = 0;
    let at = start;
    while (at < text.length) {
      this.steps++;
      const unit = text.charCodeAt(at);
      const isClosing = unit === closeBrace || unit === closeBracket;
      if (depth === 0 && (isClosing || unit === comma || unit <= space)) break;
      if (isClosing) depth--;
      else if (unit === openBrace || unit === openBracket) depth++;
      at = unit === quote ? this.#endOfString(text, at) : at + 1;
    }
    return at;
  }

  #placeOfPlain(text: string, start: number, end: number): number | undefined {
    const places = this.#byLength[end - start];
    if (places === undefined) return undefined;
    if (places.length > maxCompared) return this.#places.get(text.slice(start, end));
    for (const place of places) if (text.startsWith(this.#names[place] as string, start)) return place;
    return undefined;
  }
}

/** Up to this many names of one length are compared in place, which is faster than a lookup of a copy. */
const maxCompared = 4;

/** Whether a unit within a string stands for itself, also in UTF-8. */
const isPlain = (unit: number): boolean => unit !== quote && unit !== backslash && unit <= maxAscii;

function textOf(json: JsonText, start: number): string {
  return typeof json === "string" ? json.slice(start) : decodeLatin1(json, start, json.length);
}

function isEscaped(text: string, at: number): boolean {
  let before = at - 1;
  while (before >= 0 && text.charCodeAt(before) === backslash) before--;
  return (at - before) % 2 === 0;
}

function skipSpace(text: string, start: number): number {
  let at = start;
  while (at < text.length && text.charCodeAt(at) <= space) at++;
  return at;
}

const notAscii = /[^\0-\x7f]/;

/** `text` is the end of `json`, or all of it. */
function sliceOf(json: JsonText, text: string, start: number, end: number): string {
  const slice = text.slice(start, end);
  if (typeof json === "string" || !notAscii.test(slice)) return slice;
  const offset = json.length - text.length;
  return decodeUtf8(json.subarray(offset + start, offset + end));
}

/** A string up to this length is checked for escapes here, which is faster than calling the parser. */
const maxShortLength = 64;

function parseValue(json: JsonText, text: string, start: number, end: number): unknown {
  if (text.charCodeAt(start) === quote && end - start <= maxShortLength) {
    let at = start + 1;
    while (at < end && isPlain(text.charCodeAt(at))) at++;
    if (at === end - 1) return text.slice(start + 1, at);
  }
  return JSON.parse(sliceOf(json, text, start, end));
}
