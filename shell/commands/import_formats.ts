/**
 * The formats that `import` reads: JSON Lines from `export`, and the exports of other stores and spreadsheets.
 *
 * | format | keys and values |
 * |---|---|
 * | Balsa | `{"key":…,"value":…}`, with hexadecimal `"bytes"` instead of `"value"` for binary data, and `"ttlMs"` if the key expires; lines from `scan --json` also have a version |
 * | `Deno.openKv` | `{"openKv":…}` with the key as Deno encodes it (one character per byte); see `transfer.ts` |
 * | etcd | `etcdctl get -w json`: the whole response, or its entries; keys and values in base64 |
 * | Consul | `consul kv export`, or the response of `/v1/kv/?recurse`; values in base64 |
 * | base64 | `{"encoding":"base64","key":…,"value":…}`, and `"ttlMs"` if the key expires; for scripts that cannot escape JSON |
 * | an object | a single JSON object that maps keys to values |
 * | CSV | two columns (RFC 4180), separated by commas or semicolons, with or without the header `key,value` |
 *
 * In Balsa's format, a `"value"` that is not a string is stored as its JSON.
 *
 * JSON values may be in an array or concatenated, and may span any number of lines. An unknown field is an error,
 * because its data would otherwise be lost. The error names the field.
 *
 * A format is recognized by both the names and the types of its fields. Names alone would be ambiguous: a plain object
 * of keys and values may happen to have a key named `flags` (as in Consul) or `header` (as in etcd).
 *
 * @module
 */
import { decodeBase64 } from "jsr:@std/encoding@^1.0.0/base64";
import { decodeHex, encodeHex } from "jsr:@std/encoding@^1.0.0/hex";
import type { SnapshotEntry } from "../../mod.ts";
import { maxKeyBytes, maxKeyTtlMs, type OpenKvEntry } from "../../kv/internal.ts";
import { CompressionError, compressionOf, decompressed } from "../../mapreduce/internal.ts";
import { quote, truncate } from "../../raft/internal.ts";
import { CommandFailed, didYouMean } from "../common/failure.ts";

/** Known binary formats: their magic bytes, and advice for the user. */
const binaryFormats: readonly (readonly [start: RegExp, what: string])[] = [
  [/^.{4}.lbalsa-backup/s, "it is a backup. To start a new cluster from it, use balsa snapshot restore"],
  [
    /^SQLite format 3\0/,
    "it is an SQLite database, probably from Deno.openKv; docs/deno_kv.md shows how to copy its data",
  ],
  [/^REDIS\d/, "it is a Redis snapshot; docs/backups.md shows how to get its keys as text"],
  [/^.{16}\xed\xda\f\xed/s, 'it is an etcd snapshot; export the keys with: etcdctl get "" --prefix -w json'],
  [/^PK\p{Cc}{2}/u, "it is a ZIP file, probably a spreadsheet; save it as CSV"],
];

/**
 * Yields a file's bytes, decompressed. Throws {@link CommandFailed} for a damaged file or a known binary format.
 * `onCompressed` is called before the first bytes of a compressed file.
 */
export async function* textBytes(
  stream: ReadableStream<Uint8Array>,
  onCompressed: () => void = () => {},
): AsyncGenerator<Uint8Array> {
  const blocks = stream[Symbol.asyncIterator]();
  const first = await blocks.next();
  if (first.done) return;
  refuseBinary(first.value, "Cannot import this file");
  try {
    if (compressionOf(first.value) !== null) onCompressed();
    let isFirst = true;
    for await (const block of wholeContent(first.value, blocks)) {
      if (isFirst) refuseBinary(block, "Cannot import this compressed file; unpack it first");
      isFirst = false;
      yield block;
    }
  } catch (error) {
    throw importFailure(error);
  }
}

async function* wholeContent(first: Uint8Array, rest: AsyncIterableIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  const isComplete = yield* decompressed(first, rest);
  if (isComplete) return;
  throw new CommandFailed(
    "Cannot import the rest of this file: other bytes follow its gzip data; replace it with an intact copy",
  );
}

/**
 * Throws {@link CommandFailed} if a regular file is compressed and damaged. This takes a pass of its own, because a
 * checksum follows the values that it protects. Restores the file's position.
 */
export async function verifyChecksums(file: Deno.FsFile): Promise<void> {
  const position = await file.seek(0, Deno.SeekMode.Current);
  const blocks = blocksOf(file);
  try {
    const first = await blocks.next();
    if (first.done) return;
    refuseBinary(first.value, "Cannot import this file");
    if (compressionOf(first.value) === null) return;
    for await (const _ of decompressed(first.value, blocks));
  } catch (error) {
    throw importFailure(error);
  } finally {
    await file.seek(position, Deno.SeekMode.Start);
  }
}

/** Unlike `file.readable`, this leaves the file open. */
async function* blocksOf(file: Deno.FsFile): AsyncGenerator<Uint8Array> {
  while (true) {
    const block = new Uint8Array(64 * 1024);
    const length = await file.read(block);
    if (length === null) return;
    yield block.subarray(0, length);
  }
}

function refuseBinary(firstBlock: Uint8Array, attempt: string): void {
  const start = String.fromCharCode(...firstBlock.subarray(0, 20));
  const known = binaryFormats.find(([pattern]) => pattern.test(start));
  if (known !== undefined) throw new CommandFailed(`${attempt}: ${known[1]}`);
}

function importFailure(error: unknown): unknown {
  return error instanceof CompressionError ? new CommandFailed(`Cannot import this file: ${error.message}`) : error;
}

/** A key to import. It has `ttlMs` if it expires. */
export type ImportedKey = Pick<SnapshotEntry, "key" | "value" | "ttlMs">;

/** An entry to import. */
export type ImportedEntry = ImportedKey | { readonly openKv: OpenKvEntry };

/** Reads a file, line by line. */
export interface ImportReader {
  /** Name of the file's format, or "" for Balsa's own format. */
  readonly form: string;
  /** Notes for the user about data that could not be imported. */
  readonly remarks: readonly string[];
  /**
   * Reads the next line, and returns the entries that end on that line. The line may have a trailing CR. Throws
   * {@link CommandFailed}.
   */
  read(line: string): ImportedEntry[];
  /** Returns the remaining entries. Throws {@link CommandFailed} if the file ends too early. */
  end(): ImportedEntry[];
}

/** Chooses a reader for a file. `text` is the file's first non-blank line, and `line` is its line number. */
export function readerFor(text: string, line: number): ImportReader {
  return /^\s*[[{]/.test(text) ? new JsonReader(line) : new CsvReader(line);
}

/** A CSV file has rows above its header. They were read as keys, but are a title. */
export class TitleRowError extends CommandFailed {}

function lineError(line: number, problem: string): CommandFailed {
  return new CommandFailed(`Cannot import line ${line}: ${problem}`);
}

/** An unparsed JSON value. */
interface RawValue {
  readonly text: string;
  /** The number of the line on which the value starts. */
  readonly line: number;
  readonly isInArray: boolean;
}

/** Splits text into its JSON values, which are concatenated or in an array. */
class JsonValues {
  /** The number of the line that was read last. */
  line: number;
  /** The preceding lines of an unfinished value. */
  #pendingLines: string[] = [];
  #firstLine = 0;
  /** The brackets that are open in the unfinished value, outermost first. */
  #brackets: string[] = [];
  /** The last visible character of the unfinished value. */
  #previous = "";
  /** The line on which the enclosing array starts; 0 if there is none. */
  #arrayLine = 0;

  constructor(line: number) {
    this.line = line - 1;
  }

  /** True if the next line starts outside any value or array. */
  get isAtTopLevel(): boolean {
    return this.#brackets.length === 0 && this.#arrayLine === 0;
  }

  /** Reads the next line, and returns the values that end on that line. */
  read(text: string): RawValue[] {
    this.line++;
    const found: RawValue[] = [];
    let start = this.#brackets.length > 0 ? 0 : -1;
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
      if (character === '"') at = this.#endOfString(text, at);
      else if (character === "{" || character === "[") this.#open(character);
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
  #open(bracket: string): void {
    const enclosing = this.#brackets.at(-1);
    const isExpected = enclosing === "{" ? this.#previous === ":" : "[,".includes(this.#previous);
    if (this.line > this.#firstLine && !isExpected) {
      throw lineError(
        this.#firstLine,
        `the value that starts there never ends; check for a missing brace or comma up to line ${this.line}`,
      );
    }
    this.#brackets.push(bracket);
  }

  #endOfString(text: string, from: number): number {
    for (let at = text.indexOf('"', from + 1); at !== -1; at = text.indexOf('"', at + 1)) {
      let first = at;
      while (text.charAt(first - 1) === "\\") first--;
      if ((at - first) % 2 === 0) return at;
    }
    throw lineError(this.line, "a string has no closing quote");
  }
}

type Members = Readonly<Record<string, unknown>>;

/** The export format of another store, whose entries have more fields than key and value. */
interface ForeignForm {
  readonly name: string;
  /** Returns whether an object is an entry of this format. */
  readonly matches: (members: Members) => boolean;
  /** All fields that an entry may have. */
  readonly members: readonly string[];
  /** Fields that Balsa cannot store. Each field name maps to the note that is printed if an entry has that field. */
  readonly lost: Readonly<Record<string, string>>;
  readonly read: (members: Members) => { readonly key: unknown; readonly value: unknown };
}

const foreignForms: readonly ForeignForm[] = [
  {
    name: "etcd",
    matches: (entry) => "key" in entry && ("create_revision" in entry || "mod_revision" in entry),
    members: ["key", "value", "create_revision", "mod_revision", "version", "lease"],
    lost: { lease: "Keys that lost their lease and no longer expire" },
    read: ({ key, value = "" }) => ({ key: fromBase64(key), value: fromBase64(value) }),
  },
  {
    name: "Consul",
    matches: (entry) => "key" in entry && typeof entry["flags"] === "number",
    members: ["key", "value", "flags", "namespace", "partition"],
    lost: { flags: "Keys whose flags were dropped" },
    read: ({ key, value }) => ({ key, value: fromBase64(value ?? "") }),
  },
  {
    name: "Consul",
    matches: (entry) =>
      "Key" in entry && ["LockIndex", "Flags", "CreateIndex"].some((name) => typeof entry[name] === "number"),
    members: ["Key", "Value", "Flags", "LockIndex", "CreateIndex", "ModifyIndex", "Session", "Namespace", "Partition"],
    lost: {
      Flags: "Keys whose flags were dropped",
      Session: "Keys that were locked in Consul but are not locked in Balsa",
    },
    read: ({ Key, Value }) => ({ key: Key, value: fromBase64(Value ?? "") }),
  },
  {
    name: "base64",
    matches: (entry) => "key" in entry && entry["encoding"] === "base64",
    members: ["encoding", "key", "value", "ttlMs"],
    lost: {},
    read: ({ key, value }) => ({ key: fromBase64(key), value: fromBase64(value) }),
  },
];

/** Returns whether an object is a whole response of etcd. A response without keys has no `kvs`. */
function isEtcdResponse(members: Members): boolean {
  const { header } = members;
  return typeof header === "object" && header !== null && ("kvs" in members || "revision" in header);
}

/** Decodes base64 to a string if it is valid UTF-8, otherwise to bytes. Returns null if `text` is not base64. */
function fromBase64(text: unknown): string | Uint8Array | null {
  if (typeof text !== "string") return null;
  // `decodeBase64` rejects the line breaks that encoders insert, so they are removed. Wrong padding indicates a
  // truncated value, but `decodeBase64` accepts it, so the padding is checked here.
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

/** Reads all JSON formats. */
class JsonReader implements ImportReader {
  readonly #values: JsonValues;
  readonly #forms = new Set<string>();
  /** For each note about a dropped field, the number of affected entries. */
  readonly #lost = new Map<string, number>();
  readonly #remarks: string[] = [];
  /**
   * Entries that are held back because their line opens an array but does not close it. The file might be a single line
   * that was truncated, and nothing should be imported from such a file. The entries are returned once another
   * non-blank line has been read.
   */
  #held: ImportedEntry[] = [];
  /**
   * The file's first JSON value, if it is an object without a `key` field. If no other JSON value follows, the object
   * is read as a map of keys to values.
   */
  #object: RawValue | null = null;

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
    // Fast path: a line is almost always exactly one value.
    const whole = this.#values.isAtTopLevel && line.startsWith("{") ? tryParse(line) : undefined;
    if (whole !== undefined) {
      return this.#entriesOf(whole, { text: line, line: ++this.#values.line, isInArray: false });
    }
    const isFirst = this.#values.isAtTopLevel;
    const entries = this.#values.read(line).flatMap((found) => this.#entriesOf(parse(found), found));
    if (isFirst && !this.#values.isAtTopLevel) {
      this.#held = entries;
      return [];
    }
    return line.trim() === "" ? entries : [...this.#held.splice(0), ...entries];
  }

  end(): ImportedEntry[] {
    this.#values.end();
    return this.#object === null ? [] : this.#membersOf(this.#object);
  }

  #entriesOf(value: unknown, found: RawValue): ImportedEntry[] {
    const { line, isInArray } = found;
    if (typeof value !== "object" || value === null || Array.isArray(value)) throw lineError(line, ownForm);
    if (this.#object !== null) throw lineError(this.#object.line, `it has no "key"; ${ownForm}`);
    const members = value as Members;
    if (isEtcdResponse(members)) return this.#etcdResponse(members, found);
    const foreign = foreignForms.find(({ matches }) => matches(members));
    if (foreign !== undefined) return [this.#foreignEntry(foreign, members, line)];
    if ("openKv" in members && openKvEncodings.some((name) => name in members)) {
      return [{ openKv: openKvEntry(members, line) }];
    }
    if ("key" in members) {
      this.#forms.add("");
      return [ownEntry(members, found)];
    }
    if (isInArray || this.#forms.size > 0) throw lineError(line, `it has no "key"; ${ownForm}`);
    this.#object = found;
    return [];
  }

  #etcdResponse({ kvs = [], more }: Members, { line }: RawValue): ImportedEntry[] {
    const [etcd] = foreignForms;
    if (!Array.isArray(kvs) || etcd === undefined) throw lineError(line, '"kvs" in the etcd response is not an array');
    // Detect an export made with `--keys-only`, which omits all values. etcd also omits an empty value, so a missing
    // value is suspicious only if no entry has one.
    if (kvs.length > 0 && kvs.every((entry) => entry?.value === undefined)) {
      throw lineError(
        line,
        "no key in the etcd response has a value; export without --keys-only. " +
          "If all values are really empty, import the output of: jq '.kvs'",
      );
    }
    if (more === true) {
      this.#remarks.push("etcd has more keys than this response contains: export them without --limit");
    }
    this.#forms.add(etcd.name);
    return kvs.map((entry) => this.#foreignEntry(etcd, entry, line));
  }

  #foreignEntry(form: ForeignForm, members: Members, line: number): ImportedEntry {
    checkMembers(members, form.members, line);
    const { key, value } = form.read(members);
    if (typeof key !== "string") {
      throw lineError(line, `the ${form.name} key is not valid UTF-8, and Balsa requires UTF-8 keys`);
    }
    if (typeof value !== "string" && !(value instanceof Uint8Array)) {
      throw lineError(
        line,
        `the value of ${quote(key)} is not base64${
          form.name === "base64" ? "" : `, although ${form.name} exports values in base64`
        }`,
      );
    }
    this.#forms.add(form.name);
    for (const [name, what] of Object.entries(form.lost)) {
      if (members[name]) this.#lost.set(what, (this.#lost.get(what) ?? 0) + 1);
    }
    return withTtl({ key, value }, members, line);
  }

  /** Reads an object that maps keys to values. */
  #membersOf(found: RawValue): ImportedEntry[] {
    this.#forms.add("an object");
    return Object.entries(withNumbersAsWritten(found.text)).map(([key, value]) => {
      if (typeof value === "string") return { key, value };
      const what = value === null ? "null" : Array.isArray(value) ? "an array" : "an object";
      throw lineError(
        found.line,
        `the value of ${quote(key)} is ${what}; write it as a string, for example with jq's tojson`,
      );
    });
  }
}

function tryParse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function parse({ text, line }: RawValue): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw lineError(line, `it is not JSON (${error instanceof Error ? error.message : error}); ${ownForm}`);
  }
}

/** Parses an object, keeping numbers and booleans as their source text, so that 1.10 does not become 1.1. */
function withNumbersAsWritten(text: string): Members {
  const keep = (_key: string, value: unknown, context?: { readonly source?: string }): unknown =>
    typeof value === "number" || typeof value === "boolean" ? context?.source ?? String(value) : value;
  return JSON.parse(text, keep);
}

/** `JSON.rawJSON`, which TypeScript does not declare. `JSON.stringify` writes its argument unchanged. */
const { rawJSON } = JSON as JSON & { readonly rawJSON: (text: string) => unknown };

/** Returns an entry's field "value" as compact JSON. Numbers keep their digits, so that a 64-bit id is not rounded. */
function jsonOfValue({ text, line }: RawValue): string {
  const keep = (_key: string, value: unknown, context?: { readonly source?: string }): unknown =>
    typeof value === "number" && context?.source !== undefined ? rawJSON(context.source) : value;
  try {
    return JSON.stringify(JSON.parse(text, keep).value);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw lineError(line, "its value is nested too deeply; write it as a string");
  }
}

function checkMembers(members: Members, known: readonly string[], line: number): void {
  const unknown = Object.keys(members).find((name) => !known.includes(name));
  if (unknown === undefined) return;
  const hint = /ttl|expir/i.test(unknown)
    ? ' give the TTL of an expiring key in milliseconds as "ttlMs"'
    : didYouMean(unknown, known) || ` the allowed fields are ${known.join(", ")}`;
  throw lineError(line, `the field ${quote(unknown)} is unknown, and its data would be lost;${hint}`);
}

function ownEntry(members: Members, found: RawValue): ImportedKey {
  checkMembers(members, ["key", "value", "bytes", "version", "ttlMs"], found.line);
  return withTtl(keyAndValue(members, found), members, found.line);
}

function withTtl(entry: ImportedKey, { ttlMs }: Members, line: number): ImportedKey {
  if (ttlMs === undefined) return entry;
  if (typeof ttlMs === "number" && Number.isInteger(ttlMs) && ttlMs >= 1 && ttlMs <= maxKeyTtlMs) {
    return { ...entry, ttlMs };
  }
  throw lineError(line, `"ttlMs" is ${JSON.stringify(ttlMs)}; use an integer from 1 to ${maxKeyTtlMs}`);
}

function keyAndValue(members: Members, found: RawValue): ImportedKey {
  const { line } = found;
  const { key, value, bytes } = members;
  if (typeof key !== "string" || (value === undefined) === (bytes === undefined)) throw lineError(line, ownForm);
  checkKey(key, line);
  if (typeof value === "string") return { key, value };
  if (value !== undefined) return { key, value: jsonOfValue(found) };
  if (isHex(bytes)) return { key, value: decodeHex(bytes) };
  throw lineError(line, ownForm);
}

function checkKey(key: string, line: number): void {
  if (key === "") throw lineError(line, "the key is empty");
  // A UTF-16 code unit takes at most three bytes in UTF-8, so a short key need not be encoded to check its size.
  if (3 * key.length <= maxKeyBytes || new TextEncoder().encode(key).length <= maxKeyBytes) return;
  throw lineError(line, `the key ${quote(key)} is too long; use at most ${maxKeyBytes} bytes`);
}

/** Returns whether `text` is lower-case hex, as `export` writes it. */
function isHex(text: unknown): text is string {
  return typeof text === "string" && text.length % 2 === 0 && !/[^\da-f]/.test(text);
}

/** Formats an entry as a line of `export` output. */
export function keyLine({ key, value, ttlMs }: ImportedKey): string {
  return JSON.stringify(typeof value === "string" ? { key, value, ttlMs } : { key, bytes: encodeHex(value), ttlMs });
}

/**
 * Formats a `Deno.openKv` entry as a line of `export` output. The key and the value stay in Deno's encoding, because
 * they can contain JavaScript types that JSON cannot represent.
 */
export function openKvLine({ key, data, encoding, expiresAtMs }: OpenKvEntry): string {
  return JSON.stringify({ openKv: key, [encoding]: encodeHex(data), ...(expiresAtMs === 0 ? {} : { expiresAtMs }) });
}

const openKvEncodings = ["v8", "le64", "bytes"] as const;

function openKvEntry(members: Members, line: number): OpenKvEntry {
  checkMembers(members, ["openKv", ...openKvEncodings, "expiresAtMs"], line);
  const { openKv: key, expiresAtMs = 0 } = members;
  const [encoding, ...others] = openKvEncodings.filter((name) => name in members);
  const hex = encoding && members[encoding];
  const isKey = typeof key === "string" && /^[\0-\xff]+$/.test(key);
  const isValue = isHex(hex) && others.length === 0;
  if (encoding === undefined || !isKey || !isValue || typeof expiresAtMs !== "number") {
    throw lineError(line, "it is not a Deno.openKv entry in the format that balsa export writes");
  }
  return { key, data: decodeHex(hex), encoding, expiresAtMs };
}

/** Reads two columns of CSV. */
class CsvReader implements ImportReader {
  readonly form = "CSV";
  #line: number;
  #firstLine = 0;
  /** The lines of the current row so far. A row spans several lines if a quoted cell contains a line feed. */
  #pendingLines: string[] = [];
  #isQuoted = false;
  /** The column delimiter; "" until it has been detected. */
  #delimiter = "";
  /** The column indexes of the key and the value. */
  #columns: readonly [key: number, value: number] = [0, 1];
  #hasKeys = false;
  #hasHeader = false;
  /** Whether a space follows each delimiter in the header. */
  #isSpaced = false;
  readonly #remarks: string[] = [];

  constructor(line: number) {
    this.#line = line - 1;
  }

  get remarks(): readonly string[] {
    return this.#remarks;
  }

  read(text: string): ImportedEntry[] {
    this.#line++;
    if (this.#pendingLines.length === 0) this.#firstLine = this.#line;
    this.#pendingLines.push(text);
    // A cell's quotes come in pairs, and an escaped quote is doubled. So a line with an odd number of quotes opens or
    // closes a multi-line cell.
    if (text.split('"').length % 2 === 0) this.#isQuoted = !this.#isQuoted;
    if (this.#isQuoted) return [];
    // A CRLF within quotes belongs to the cell (RFC 4180, section 2.6). Only the CR at the end of the row is removed.
    const row = this.#pendingLines.join("\n").replace(/\r$/, "");
    this.#pendingLines = [];
    if (this.#delimiter === "") this.#detectDelimiter(row);
    if (/^"?sep=.?"?$/i.test(row)) return [];
    if (row.trim() === "") return [];
    const cells = cellsOf(row, this.#delimiter, this.#isSpaced);
    if (cells === null) {
      throw lineError(this.#firstLine, "a cell contains a quote; put quotes around the cell, and double the quote");
    }
    if (cells.every((cell) => cell === "")) return [];
    if (isHeader(cells)) {
      if (this.#hasKeys) {
        const error = lineError(this.#firstLine, "the header must be the first line");
        throw this.#hasHeader ? error : new TitleRowError(`${error.message}; remove the lines above it`);
      }
      this.#hasHeader = true;
      if (/value/i.test(cells[0] ?? "")) this.#columns = [1, 0];
      return [];
    }
    this.#hasKeys = true;
    if (cells.length !== 2) {
      throw lineError(this.#firstLine, `it has ${cells.length} columns; keep two, the key and the value`);
    }
    const [key = "", value = ""] = this.#columns.map((column) => cells[column]);
    checkKey(key, this.#firstLine);
    return [{ key, value }];
  }

  end(): ImportedEntry[] {
    if (this.#isQuoted) throw lineError(this.#firstLine, "a quote that is opened there is never closed");
    return [];
  }

  /** Detects the delimiter from the first row. */
  #detectDelimiter(row: string): void {
    const delimiters = [",", ";"];
    // Spreadsheets may write "sep=;" as the first line.
    this.#delimiter = /^"?sep=(.)"?$/i.exec(row)?.[1] ??
      delimiters.find((delimiter) => isHeader(cellsOf(row, delimiter) ?? [])) ?? "";
    this.#isSpaced = isHeader(cellsOf(row, this.#delimiter || ",") ?? []) && row.includes(`${this.#delimiter} `);
    if (this.#delimiter !== "") return;
    const [delimiter, other] = delimiters.filter((delimiter) => cellsOf(row, delimiter)?.length === 2);
    const shown = JSON.stringify(row.length > 60 ? `${truncate(row, 60)}…` : row);
    const maxColumns = Math.max(...delimiters.map((delimiter) => cellsOf(row, delimiter)?.length ?? 0));
    if (delimiter === undefined && row.startsWith("#")) {
      throw lineError(this.#firstLine, `it is ${shown}; CSV and JSON have no comments, so remove the line`);
    }
    if (delimiter === undefined && maxColumns > 2) {
      throw lineError(this.#firstLine, `it has ${maxColumns} columns: ${shown}; keep two, the key and the value`);
    }
    if (delimiter === undefined && row.includes("\t")) {
      throw lineError(this.#firstLine, "its columns are separated by tabs; save it as CSV, with commas or semicolons");
    }
    if (delimiter === undefined) throw lineError(this.#firstLine, `it is ${shown}; ${ownForm}, or two columns of CSV`);
    if (other !== undefined) {
      throw lineError(
        this.#firstLine,
        "the delimiter could be a comma or a semicolon; add the header key,value or key;value",
      );
    }
    this.#delimiter = delimiter;
    this.#remarks.push(`There is no "key${delimiter}value" header, so the first line was imported as data: ${shown}`);
    if (!cellsOf(row, delimiter)?.[1]?.startsWith(" ")) return;
    this.#remarks.push(
      `The space after the delimiter was kept in the values; to drop it, add the header "key${delimiter} value"`,
    );
  }
}

/** Returns whether `cells` is the header row. */
function isHeader(cells: readonly string[]): boolean {
  return /^(?:key,value|value,key)$/i.test(cells.map((cell) => cell.trim()).join());
}

/**
 * Splits a row into cells. Drops trailing empty cells, because spreadsheets add them, but always keeps the first two
 * cells. Returns null if a quote is misplaced.
 */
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
