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

/** Finds the members with certain names. */
export class MemberReader {
  readonly #names: readonly string[];
  readonly #places: ReadonlyMap<string, number>;
  /** The indexes of the names that have each length. */
  readonly #byLength: (number[] | undefined)[] = [];
  /** Where the value of each name starts and ends in the last text; a start of 0 means that it is missing. */
  readonly #starts: number[];
  readonly #ends: number[];

  constructor(names: Iterable<string>) {
    this.#names = [...new Set(names)];
    this.#places = new Map(this.#names.map((name, place) => [name, place]));
    for (const [name, place] of this.#places) (this.#byLength[name.length] ??= []).push(place);
    this.#starts = this.#names.map(() => 0);
    this.#ends = this.#names.map(() => 0);
  }

  /** Returns the members that the object has, parsed. */
  parse(json: JsonText): JsonObject {
    const text = this.#scan(json);
    const doc: JsonObject = {};
    for (let place = 0; place < this.#names.length; place++) {
      const start = this.#starts[place] as number;
      if (start === 0) continue;
      const name = this.#names[place] as string;
      const value = parseValue(json, text, start, this.#ends[place] as number);
      if (name === "__proto__") Object.defineProperty(doc, name, { value, enumerable: true });
      else doc[name] = value;
    }
    return doc;
  }

  /** Returns the JSON of an object with only those members, in the order of the names. Values keep their spelling. */
  pick(json: JsonText): string {
    const text = this.#scan(json);
    const members: string[] = [];
    for (let place = 0; place < this.#names.length; place++) {
      const start = this.#starts[place] as number;
      if (start === 0) continue;
      members.push(`${JSON.stringify(this.#names[place])}:${sliceOf(json, text, start, this.#ends[place] as number)}`);
    }
    return `{${members.join(",")}}`;
  }

  /** Notes where the values are. Of members with the same name, the last counts. Returns the scanned text. */
  #scan(json: JsonText): string {
    const text = typeof json === "string" ? json : decodeLatin1(json, 0, json.length);
    this.#starts.fill(0);
    let at = skipSpace(text, skipSpace(text, 0) + 1);
    while (text.charCodeAt(at) === quote) {
      let nameEnd = at + 1;
      while (nameEnd < text.length && isPlain(text.charCodeAt(nameEnd))) nameEnd++;
      let place: number | undefined;
      if (text.charCodeAt(nameEnd) === quote) place = this.#placeOfPlain(text, at + 1, nameEnd++);
      else {
        nameEnd = endOfString(text, at);
        place = this.#places.get(JSON.parse(sliceOf(json, text, at, nameEnd)));
      }
      const start = skipSpace(text, skipSpace(text, nameEnd) + 1);
      const end = endOfValue(text, start);
      if (place !== undefined) {
        this.#starts[place] = start;
        this.#ends[place] = end;
      }
      at = skipSpace(text, end);
      if (text.charCodeAt(at) !== comma) break;
      at = skipSpace(text, at + 1);
    }
    return text;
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

function skipSpace(text: string, start: number): number {
  let at = start;
  while (text.charCodeAt(at) <= space) at++;
  return at;
}

/** `start` is at the opening quote. */
function endOfString(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let before = at - 1;
    while (text.charCodeAt(before) === backslash) before--;
    const isEscaped = (at - before) % 2 === 0;
    if (!isEscaped) return at + 1;
  }
  return text.length;
}

function endOfValue(text: string, start: number): number {
  if (text.charCodeAt(start) === quote) return endOfString(text, start);
  let depth = 0;
  let at = start;
  while (at < text.length) {
    const unit = text.charCodeAt(at);
    const isClosing = unit === closeBrace || unit === closeBracket;
    if (depth === 0 && (isClosing || unit === comma || unit <= space)) break;
    if (isClosing) depth--;
    else if (unit === openBrace || unit === openBracket) depth++;
    at = unit === quote ? endOfString(text, at) : at + 1;
  }
  return at;
}

const notAscii = /[^\0-\x7f]/;

function sliceOf(json: JsonText, text: string, start: number, end: number): string {
  const slice = text.slice(start, end);
  return typeof json === "string" || !notAscii.test(slice) ? slice : decodeUtf8(json.subarray(start, end));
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
