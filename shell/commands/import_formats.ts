/**
 * What `import` reads: lines of JSON as `export` writes them, and what other stores and spreadsheets write.
 *
 * | form | its keys and values |
 * |---|---|
 * | Balsa | `{"key":…,"value":…}`, or `"bytes"` in hexadecimal; from `scan --json` also with a version |
 * | `Deno.openKv` | `{"openKv":…}` with the key as Deno encodes it, one character for each byte; see `transfer.ts` |
 * | etcd | `etcdctl get -w json`: the whole answer, or its entries; keys and values in base64 |
 * | Consul | `consul kv export`, or the answer of `/v1/kv/?recurse`; values in base64 |
 * | an object | one object whose members are the keys |
 * | CSV | two columns (RFC 4180), by comma or semicolon, with or without the first line `key,value` |
 *
 * Values of JSON may stand in an array or one after the other, over any number of lines. What is not known is refused by name: it
 * would be lost. Each form is recognised by members that only it has.
 *
 * @module
 */
import { decodeBase64 } from "jsr:@std/encoding@^1.0.0/base64";
import { decodeHex, encodeHex } from "jsr:@std/encoding@^1.0.0/hex";
import type { RangeEntry } from "../../mod.ts";
import type { OpenKvEntry } from "../../kv/internal.ts";
import { truncate } from "../../raft/internal.ts";
import { CommandFailed, didYouMean } from "../common/failure.ts";

/** Files that are no text, by their first bytes, and what to do with them. */
const notText: readonly (readonly [start: RegExp, what: string])[] = [
  [/^.{4}.lbalsa-backup/s, "it is a backup: a new cluster starts from it; see: balsa snapshot restore"],
  [/^SQLite format 3\0/, "it is a database of SQLite, as Deno.openKv makes it; docs/deno_kv.md copies one"],
  [/^REDIS\d/, "it is a snapshot of Redis; docs/backups.md shows how to get its keys as text"],
  [/^PK\p{Cc}{2}/u, "it is a ZIP file, as spreadsheets are; save it as CSV"],
];

/** Yields the bytes of a file's text, decompressed if it is a gzip file. Throws {@link CommandFailed} for what is known not to be text. */
export async function* textBytes(stream: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
  const blocks = stream[Symbol.asyncIterator]();
  const first = await blocks.next();
  if (first.done) return;
  const start = String.fromCharCode(...first.value.subarray(0, 20));
  const known = notText.find(([pattern]) => pattern.test(start));
  if (known !== undefined) throw new CommandFailed(`Cannot import this file: ${known[1]}`);
  const all = async function* (): AsyncGenerator<Uint8Array<ArrayBuffer>> {
    yield first.value.slice();
    for (let next = await blocks.next(); !next.done; next = await blocks.next()) yield next.value.slice();
  };
  if (start.startsWith("\x1f\x8b")) yield* ReadableStream.from(all()).pipeThrough(new DecompressionStream("gzip"));
  else yield* all();
}

/** A key to put. */
export type ImportedEntry =
  | { readonly key: string; readonly value: string | Uint8Array }
  | { readonly openKv: OpenKvEntry };

/** Reads a file, line by line. */
export interface ImportReader {
  /** What the file is; "" for Balsa's own form. */
  readonly form: string;
  /** What could not be taken over, for the user. */
  readonly remarks: readonly string[];
  /** Returns the entries that end in this line. Throws {@link CommandFailed}. */
  read(line: string): ImportedEntry[];
  /** Returns the remaining entries. Throws {@link CommandFailed} if the file ends too early. */
  end(): ImportedEntry[];
}

/** Returns the reader for a file that begins with this line, the first that is not blank. `line` is its number. */
export function readerFor(text: string, line: number): ImportReader {
  return /^\s*[[{]/.test(text) ? new JsonReader(line) : new CsvReader(line);
}

function refusal(line: number, problem: string): CommandFailed {
  return new CommandFailed(`Cannot import line ${line}: ${problem}`);
}

/** A value of JSON, not yet parsed. */
interface Found {
  readonly text: string;
  /** The line in which it begins. */
  readonly line: number;
  readonly isInArray: boolean;
}

/** Divides a text into the values of JSON that it has one after the other, or in an array. */
class JsonValues {
  /** The line that was read last. */
  line: number;
  /** The beginning of a value that has not ended, in the lines before. */
  #pieces: string[] = [];
  #firstLine = 0;
  #depth = 0;
  /** The line in which the array around the values begins; 0 if there is none. */
  #arrayLine = 0;

  constructor(line: number) {
    this.line = line - 1;
  }

  /** Whether the next line begins with a value that no array is around. */
  get isBetween(): boolean {
    return this.#depth === 0 && this.#arrayLine === 0;
  }

  /** Returns the values that end in a line. */
  read(text: string): Found[] {
    this.line++;
    const found: Found[] = [];
    let start = this.#depth > 0 ? 0 : -1;
    for (let at = 0; at < text.length; at++) {
      const character = text.charAt(at);
      if (start === -1) {
        if (character === "," || character.trim() === "") continue;
        if (character === "[" && this.#arrayLine === 0) {
          this.#arrayLine = this.line;
          continue;
        }
        if (character === "]" && this.#arrayLine > 0) {
          this.#arrayLine = 0;
          continue;
        }
        start = at;
        this.#firstLine = this.line;
      }
      if (character === '"') at = this.#endOfText(text, at);
      else if (character === "{" || character === "[") this.#depth++;
      else if (character === "}" || character === "]") this.#depth--;
      // A number or a word ends before what follows it.
      if (this.#depth > 0 || (/[\w.+-]/.test(character) && /[\w.+-]/.test(text.charAt(at + 1)))) continue;
      this.#depth = 0;
      this.#pieces.push(text.slice(start, at + 1));
      found.push({ text: this.#pieces.join("\n"), line: this.#firstLine, isInArray: this.#arrayLine > 0 });
      this.#pieces = [];
      start = -1;
    }
    if (start !== -1) this.#pieces.push(text.slice(start));
    return found;
  }

  /** Checks that nothing is open. */
  end(): void {
    const line = this.#depth > 0 ? this.#firstLine : this.#arrayLine;
    if (line > 0) throw refusal(line, "what begins there never ends; the file may have been cut short");
  }

  #endOfText(text: string, from: number): number {
    for (let at = text.indexOf('"', from + 1); at !== -1; at = text.indexOf('"', at + 1)) {
      let first = at;
      while (text.charAt(first - 1) === "\\") first--;
      if ((at - first) % 2 === 0) return at;
    }
    throw refusal(this.line, "a text in it has no closing quote");
  }
}

type Members = Readonly<Record<string, unknown>>;

/** Entries of another store that has more than keys and values. */
interface ForeignForm {
  readonly name: string;
  /** Members that only this form has. */
  readonly marks: readonly string[];
  /** All members that entries have. */
  readonly members: readonly string[];
  /** Members that have no place in Balsa, and what is said if they have had a value. */
  readonly lost: Readonly<Record<string, string>>;
  readonly read: (members: Members) => { readonly key: unknown; readonly value: unknown };
}

const foreignForms: readonly ForeignForm[] = [
  {
    name: "etcd",
    marks: ["create_revision", "mod_revision"],
    members: ["key", "value", "create_revision", "mod_revision", "version", "lease"],
    lost: { lease: "Keys that had a lease, and stay until they are deleted" },
    read: ({ key, value = "" }) => ({ key: fromBase64(key), value: fromBase64(value) }),
  },
  {
    name: "Consul",
    marks: ["flags"],
    members: ["key", "value", "flags", "namespace", "partition"],
    lost: { flags: "Keys whose flags are left out" },
    read: ({ key, value }) => ({ key, value: fromBase64(value ?? "") }),
  },
  {
    name: "Consul",
    marks: ["LockIndex", "Flags", "CreateIndex"],
    members: ["Key", "Value", "Flags", "LockIndex", "CreateIndex", "ModifyIndex", "Session", "Namespace", "Partition"],
    lost: { Flags: "Keys whose flags are left out", Session: "Keys that were locked, and are not locked here" },
    read: ({ Key, Value }) => ({ key: Key, value: fromBase64(Value ?? "") }),
  },
];

/** Returns text if the bytes are UTF-8, otherwise the bytes; null if `text` is not base64. */
function fromBase64(text: unknown): string | Uint8Array | null {
  if (typeof text !== "string") return null;
  // `decodeBase64` rejects the line breaks that encoders insert, and accepts wrong padding, a sign of a truncated value.
  const digits = text.replace(/[\t\n\f\r ]/g, "");
  const isComplete = digits.endsWith("=") ? digits.length % 4 === 0 : digits.length % 4 !== 1;
  if (!isComplete || !/^[A-Za-z\d+/]*={0,2}$/.test(digits)) return null;
  const bytes = decodeBase64(digits);
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return bytes;
  }
}

const ownForm = 'it must be {"key":"…","value":"…"} or {"key":"…","bytes":"<hexadecimal>"}';

/** Reads all forms of JSON. */
class JsonReader implements ImportReader {
  readonly #values: JsonValues;
  readonly #forms = new Set<string>();
  /** How many entries have lost what. */
  readonly #lost = new Map<string, number>();
  readonly #remarks: string[] = [];
  /** What stands in the line in which an array begins. None of it counts if the array never ends. */
  readonly #held: ImportedEntry[] = [];
  /** An object without a key, whose members may be the keys. */
  #object: Found | null = null;

  constructor(line: number) {
    this.#values = new JsonValues(line);
  }

  get form(): string {
    return [...this.#forms].filter((form) => form !== "").join(", ");
  }

  get remarks(): readonly string[] {
    const counted = [...this.#lost].map(([what, count]) => `${what}: ${count}`);
    return [...this.#remarks, ...counted];
  }

  read(line: string): ImportedEntry[] {
    // Nearly always, a line is one value.
    const whole = this.#values.isBetween && line.startsWith("{") ? parsed(line) : undefined;
    if (whole !== undefined) {
      return this.#entriesOf(whole, { text: line, line: ++this.#values.line, isInArray: false });
    }
    const isFirst = this.#values.isBetween;
    const entries = this.#values.read(line).flatMap((found) => this.#entriesOf(parse(found), found));
    if (!isFirst || this.#values.isBetween) return entries;
    this.#held.push(...entries);
    return [];
  }

  end(): ImportedEntry[] {
    this.#values.end();
    return [...this.#held, ...this.#object === null ? [] : this.#membersOf(this.#object)];
  }

  #entriesOf(value: unknown, found: Found): ImportedEntry[] {
    const { line, isInArray } = found;
    if (typeof value !== "object" || value === null || Array.isArray(value)) throw refusal(line, ownForm);
    if (this.#object !== null) throw refusal(this.#object.line, `it has no "key"; ${ownForm}`);
    const members = value as Members;
    if ("header" in members && !("key" in members)) return this.#etcdAnswer(members, found);
    const foreign = foreignForms.find(({ marks }) => marks.some((mark) => mark in members));
    if (foreign !== undefined) return [this.#foreignEntry(foreign, members, line)];
    if ("openKv" in members) return [{ openKv: openKvEntry(members, line) }];
    if ("key" in members) {
      this.#forms.add("");
      return [ownEntry(members, found)];
    }
    if (isInArray || this.#forms.size > 0) throw refusal(line, `it has no "key"; ${ownForm}`);
    this.#object = found;
    return [];
  }

  #etcdAnswer({ kvs = [], more }: Members, { line }: Found): ImportedEntry[] {
    const [etcd] = foreignForms;
    if (!Array.isArray(kvs) || etcd === undefined) throw refusal(line, 'the "kvs" of an answer of etcd are no list');
    if (more === true) this.#remarks.push("etcd has more keys than this answer: export them without --limit");
    this.#forms.add(etcd.name);
    return kvs.map((entry) => this.#foreignEntry(etcd, entry, line));
  }

  #foreignEntry(form: ForeignForm, members: Members, line: number): ImportedEntry {
    checkMembers(members, form.members, line);
    const { key, value } = form.read(members);
    if (typeof key !== "string") throw refusal(line, `the key of ${form.name} is not text in UTF-8, as keys are here`);
    if (typeof value !== "string" && !(value instanceof Uint8Array)) {
      throw refusal(line, `the value of ${JSON.stringify(key)} is not base64, as ${form.name} writes it`);
    }
    this.#forms.add(form.name);
    for (const [name, what] of Object.entries(form.lost)) {
      if (members[name]) this.#lost.set(what, (this.#lost.get(what) ?? 0) + 1);
    }
    return { key, value };
  }

  /** One object: its members are the keys. */
  #membersOf(found: Found): ImportedEntry[] {
    this.#forms.add("an object");
    return Object.entries(withNumbersAsWritten(found.text)).map(([key, value]) => {
      if (typeof value === "string") return { key, value };
      const what = value === null ? "null" : Array.isArray(value) ? "an array" : "an object";
      throw refusal(
        found.line,
        `the value of ${JSON.stringify(key)} is ${what}; write it as text, as jq does with tojson`,
      );
    });
  }
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function parse({ text, line }: Found): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw refusal(line, `it is not JSON (${error instanceof Error ? error.message : error}); ${ownForm}`);
  }
}

/** Parses an object, with numbers and truth values as the texts that they were written as: 1.10 is not 1.1. */
function withNumbersAsWritten(text: string): Members {
  const keep = (_key: string, value: unknown, context?: { readonly source?: string }): unknown =>
    typeof value === "number" || typeof value === "boolean" ? context?.source ?? String(value) : value;
  return JSON.parse(text, keep);
}

function checkMembers(members: Members, known: readonly string[], line: number): void {
  const unknown = Object.keys(members).find((name) => !known.includes(name));
  if (unknown === undefined) return;
  const hint = /ttl|expir/i.test(unknown)
    ? " keys that end are put with a lease; see: balsa lease"
    : didYouMean(unknown, known) || ` an entry has ${known.join(", ")}`;
  throw refusal(line, `"${unknown}" is not known, and would be lost;${hint}`);
}

function ownEntry(members: Members, { text, line }: Found): ImportedEntry {
  checkMembers(members, ["key", "value", "bytes", "version"], line);
  const { key, value, bytes } = members;
  if (typeof key !== "string" || (value === undefined) === (bytes === undefined)) throw refusal(line, ownForm);
  if (key === "") throw refusal(line, "the key is empty");
  if (typeof value === "string") return { key, value };
  if (typeof value === "number" || typeof value === "boolean") {
    return { key, value: String(withNumbersAsWritten(text)["value"]) };
  }
  if (isHex(bytes)) return { key, value: decodeHex(bytes) };
  throw refusal(line, ownForm);
}

/** Returns whether `text` is lower-case hex, as `export` writes it. */
function isHex(text: unknown): text is string {
  return typeof text === "string" && text.length % 2 === 0 && !/[^\da-f]/.test(text);
}

/** Returns a line for `export`. */
export function keyLine({ key, value }: Pick<RangeEntry, "key" | "value">): string {
  return JSON.stringify(typeof value === "string" ? { key, value } : { key, bytes: encodeHex(value) });
}

// Keys of `Deno.openKv` have types, as their values have. So both are kept as Deno encodes them.

/** The same for one of those. */
export function openKvLine({ key, data, encoding, expiresAtMs }: OpenKvEntry): string {
  return JSON.stringify({ openKv: key, [encoding]: encodeHex(data), ...(expiresAtMs === 0 ? {} : { expiresAtMs }) });
}

function openKvEntry(members: Members, line: number): OpenKvEntry {
  checkMembers(members, ["openKv", "v8", "le64", "bytes", "expiresAtMs"], line);
  const { openKv: key, expiresAtMs = 0 } = members;
  const [encoding, ...others] = (["v8", "le64", "bytes"] as const).filter((name) => name in members);
  const hex = encoding && members[encoding];
  const isKey = typeof key === "string" && /^[\0-\xff]+$/.test(key);
  const isValue = isHex(hex) && others.length === 0;
  if (encoding === undefined || !isKey || !isValue || typeof expiresAtMs !== "number") {
    throw refusal(line, "it is not a key of Deno.openKv as balsa export writes it");
  }
  return { key, data: decodeHex(hex), encoding, expiresAtMs };
}

/** Reads two columns of CSV. */
class CsvReader implements ImportReader {
  readonly form = "CSV";
  #line: number;
  #firstLine = 0;
  /** The beginning of a row that has not ended, since there is a line feed between its quotes. */
  #pieces: string[] = [];
  #isQuoted = false;
  /** What divides the columns; "" until that is known. */
  #delimiter = "";
  /** The columns of key and value. */
  #columns: readonly [key: number, value: number] = [0, 1];
  #hasKeys = false;
  /** Whether a space follows each delimiter, as in the line with the names. */
  #isSpaced = false;
  #remark = "";

  constructor(line: number) {
    this.#line = line - 1;
  }

  get remarks(): readonly string[] {
    return this.#remark === "" ? [] : [this.#remark];
  }

  read(text: string): ImportedEntry[] {
    this.#line++;
    if (this.#pieces.length === 0) this.#firstLine = this.#line;
    this.#pieces.push(text);
    // Quotes come in pairs, also those that stand for one.
    if (text.split('"').length % 2 === 0) this.#isQuoted = !this.#isQuoted;
    if (this.#isQuoted) return [];
    const row = this.#pieces.join("\n");
    this.#pieces = [];
    if (this.#delimiter === "") this.#begin(row);
    if (/^"?sep=.?"?$/i.test(row)) return [];
    if (row.trim() === "") return [];
    const cells = cellsOf(row, this.#delimiter, this.#isSpaced);
    if (cells === null) {
      throw refusal(this.#firstLine, "a quote stands within a cell; put quotes around the cell, and double the quote");
    }
    if (cells.every((cell) => cell === "")) return [];
    if (isHeader(cells)) {
      if (this.#hasKeys) throw refusal(this.#firstLine, "the names of the columns must stand in the first line");
      if (/value/i.test(cells[0] ?? "")) this.#columns = [1, 0];
      return [];
    }
    this.#hasKeys = true;
    if (cells.length !== 2) {
      throw refusal(this.#firstLine, `it has ${cells.length} columns; keep two, the key and the value`);
    }
    const [key = "", value = ""] = this.#columns.map((column) => cells[column]);
    if (key === "") throw refusal(this.#firstLine, "the key is empty");
    return [{ key, value }];
  }

  end(): ImportedEntry[] {
    if (this.#isQuoted) throw refusal(this.#firstLine, "a quote that is opened there is never closed");
    return [];
  }

  /** Finds out what divides the columns, from the first row. */
  #begin(row: string): void {
    const delimiters = [",", ";"];
    // Spreadsheets can write "sep=;" above everything else.
    this.#delimiter = /^"?sep=(.)"?$/i.exec(row)?.[1] ??
      delimiters.find((delimiter) => isHeader(cellsOf(row, delimiter) ?? [])) ?? "";
    this.#isSpaced = isHeader(cellsOf(row, this.#delimiter || ",") ?? []) && row.includes(`${this.#delimiter} `);
    if (this.#delimiter !== "") return;
    const [delimiter, other] = delimiters.filter((delimiter) => cellsOf(row, delimiter)?.length === 2);
    const shown = JSON.stringify(row.length > 60 ? `${truncate(row, 60)}…` : row);
    const most = Math.max(...delimiters.map((delimiter) => cellsOf(row, delimiter)?.length ?? 0));
    if (delimiter === undefined && most > 2) {
      throw refusal(this.#firstLine, `it has ${most} columns: ${shown}; keep two, the key and the value`);
    }
    if (delimiter === undefined && row.includes("\t")) {
      throw refusal(this.#firstLine, "its columns are divided by tabs; save it as CSV, with commas or semicolons");
    }
    if (delimiter === undefined) throw refusal(this.#firstLine, `it is ${shown}; ${ownForm}, or two columns of CSV`);
    if (other !== undefined) {
      throw refusal(
        this.#firstLine,
        "comma or semicolon could divide its columns; put a line above that says it, key,value or key;value",
      );
    }
    this.#delimiter = delimiter;
    this.#remark = `Without a line "key${delimiter}value" above, the first line is a key like the others: ${shown}`;
  }
}

/** Whether these are the names of the columns. */
function isHeader(cells: readonly string[]): boolean {
  return /^(?:key,value|value,key)$/i.test(cells.map((cell) => cell.trim()).join());
}

/** Returns the cells of a row, without empty ones behind the second, which spreadsheets add; null if quotes are misplaced. */
function cellsOf(row: string, delimiter: string, isSpaced = false): string[] | null {
  const cells: string[] = [];
  for (let at = 0; at <= row.length; at++) {
    if (isSpaced && at > 0 && row.charAt(at) === " ") at++;
    const quoted = /"([^"]*(?:""[^"]*)*)"/y;
    quoted.lastIndex = at;
    const [all, content = ""] = quoted.exec(row) ?? [];
    const next = row.indexOf(delimiter, at + (all?.length ?? 0));
    const end = next === -1 ? row.length : next;
    const cell = row.slice(at, end);
    if (all === undefined ? cell.includes('"') : cell !== all) return null;
    cells.push(all === undefined ? cell : content.replaceAll('""', '"'));
    at = end;
  }
  while (cells.length > 2 && cells.at(-1) === "") cells.pop();
  return cells;
}
