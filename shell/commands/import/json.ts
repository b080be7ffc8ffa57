/**
 * The JSON formats that `import` reads.
 *
 * | format | keys and values |
 * |---|---|
 * | Balsa | `{"key":…,"value":…}`, with hexadecimal `"bytes"` instead of `"value"` for binary data, and `"expiresAtMs"` or `"ttlMs"` if the key expires; lines from `scan --json` also have a version |
 * | `Deno.openKv` | `{"openKv":…}` with the key as Deno encodes it (one character per byte); see `../export.ts` |
 * | etcd | `etcdctl get -w json`: the whole response, or its entries; keys and values in base64 |
 * | Consul | `consul kv export`, or the response of `/v1/kv/?recurse`; values in base64 |
 * | base64 | `{"encoding":"base64","key":…,"value":…}`, and `"ttlMs"` if the key expires; for scripts that cannot escape JSON |
 * | an object | a single JSON object that maps keys to values |
 *
 * In Balsa's format, a `"value"` that is not a string is stored as its JSON, and the fields may have any letter case.
 *
 * JSON values may be in an array or concatenated, and may span any number of lines. An unknown field is an error,
 * because its data would otherwise be lost. The error names the field.
 *
 * A format is recognized by both the names and the types of its fields. Names alone would be ambiguous: a plain object
 * of keys and values may happen to have a key named `flags` (as in Consul) or `header` (as in etcd).
 *
 * @module
 */
import { basename } from "node:path";
import { type OpenKvEntry, parseWithDigits } from "../../../kv/internal.ts";
import { quote } from "../../../raft/internal.ts";
import { didYouMean } from "../../common/failure.ts";
import {
  bytesOfHex,
  expiryName,
  type ImportedKey,
  type ImportReader,
  lineError,
  type OnEntry,
  recordsAdvice,
  withExpiry,
  withTtl,
} from "./entries.ts";
import type { ReadOptions } from "./dialect.ts";
import { isIdName } from "./headers.ts";
import { JsonValues, parseValue, type RawValue } from "./json_values.ts";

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
function isEtcdResponse({ header, kvs }: Members): boolean {
  return typeof header === "object" && header !== null && (kvs !== undefined || "revision" in header);
}

/** Decodes base64 to a string if it is valid UTF-8, otherwise to bytes. Returns null if `text` is not base64. */
function fromBase64(text: unknown): string | Uint8Array | null {
  if (typeof text !== "string") return null;
  let bytes: Uint8Array | null = null;
  try {
    bytes = Uint8Array.fromBase64(text);
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return bytes;
  }
}

const ownForm = 'it must be {"key":"…","value":"…"} or {"key":"…","bytes":"<hexadecimal>"}';
const noKey = `it has no "key"; ${ownForm}; ${recordsAdvice}`;

/** Reads all JSON formats. */
export class JsonReader implements ImportReader {
  readonly #options: ReadOptions;
  readonly #onEntry: OnEntry;
  readonly #values = new JsonValues();
  readonly #forms = new Set<string>();
  /** For each note about a dropped field, the number of affected entries. */
  readonly #lost = new Map<string, number>();
  readonly #remarks: string[] = [];
  /**
   * The file's first JSON value, if it is an object without a `key` field. If no other JSON value follows, the object
   * is read as a map of keys to values.
   */
  #object: RawValue | null = null;

  constructor(options: ReadOptions, onEntry: OnEntry) {
    this.#options = options;
    this.#onEntry = onEntry;
  }

  get form(): string {
    return [...this.#forms].filter((form) => form !== "").join(", ");
  }

  get remarks(): readonly string[] {
    return this.#remarks.concat(Array.from(this.#lost, ([what, count]) => `${what}: ${count}`));
  }

  read(text: string, line: number): void {
    this.#values.parse(text, line, ownForm, (value, found) => this.#readValue(value, found));
  }

  end(): void {
    this.#values.end();
    if (this.#object !== null) this.#readMembers(this.#object);
  }

  #readValue(value: unknown, found: RawValue): void {
    const { line, isInArray } = found;
    if (typeof value !== "object" || value === null || Array.isArray(value)) throw lineError(line, ownForm);
    if (this.#object !== null) throw lineError(this.#object.line, noKey);
    const members = value as Members;
    if (isEtcdResponse(members)) return this.#readEtcdResponse(members, found);
    const foreign = foreignForms.find(({ matches }) => matches(members));
    if (foreign !== undefined) return this.#readForeign(foreign, members, line);
    if ("openKv" in members && openKvEncodings.some((name) => name in members)) {
      return this.#onEntry({ openKv: openKvEntry(members, line) }, line);
    }
    const isAlone = !isInArray && this.#forms.size === 0;
    const own = ownMembers(members);
    // A single object with "Key", but without "Value", maps keys to values.
    if ("key" in members || ("key" in own && (!isAlone || "value" in own || "bytes" in own))) {
      this.#forms.add("");
      checkMembers(own, ownFields, line);
      const entry = withTtl(keyAndValue(own, found), own["ttlMs"], line);
      return this.#onEntry(withExpiry(entry, own["expiresAtMs"], line), line);
    }
    if (!isAlone) throw lineError(line, noKey);
    const { format, path = "" } = this.#options;
    if (format !== "object" && (Object.keys(members).some(isIdName) || /\.(?:jsonl|ndjson)\b/i.test(basename(path)))) {
      throw lineError(
        line,
        `it has no "key", and may be a record; ${recordsAdvice}, or for a key from each field, --format object`,
      );
    }
    this.#object = found;
  }

  #readEtcdResponse({ kvs = [], more }: Members, { line }: RawValue): void {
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
    for (const entry of kvs) this.#readForeign(etcd, entry, line);
  }

  #readForeign(form: ForeignForm, members: Members, line: number): void {
    checkMembers(members, form.members, line);
    const { key, value } = form.read(members);
    if (typeof key !== "string") {
      throw lineError(line, `the ${form.name} key is not valid UTF-8, and Balsa requires UTF-8 keys`);
    }
    if (typeof value !== "string" && !(value instanceof Uint8Array)) {
      const although = form.name === "base64" ? "" : `, although ${form.name} exports values in base64`;
      throw lineError(line, `the value of ${quote(key)} is not base64${although}`);
    }
    this.#forms.add(form.name);
    for (const [name, what] of Object.entries(form.lost)) {
      if (members[name]) this.#lost.set(what, (this.#lost.get(what) ?? 0) + 1);
    }
    this.#onEntry(withTtl({ key, value }, members["ttlMs"], line), line);
  }

  /** Reads an object that maps keys to values. `JSON.parse` would hide a repeated key, and turn 1.10 into 1.1. */
  #readMembers({ text, line }: RawValue): void {
    this.#forms.add("an object");
    if (this.#options.format === null) this.#remarks.push(`Each of its fields became a key; ${recordsAdvice}`);
    const parts = new JsonValues(",:");
    let key: string | null = null;
    for (const [at, members] of `[${text.trim().slice(1, -1)}]`.split("\n").entries()) {
      for (const part of parts.read(members, line + at)) {
        const value = parseValue(part, ownForm);
        if (key === null) {
          key = String(value);
          continue;
        }
        if (typeof value === "object") {
          const what = value === null ? "null" : Array.isArray(value) ? "an array" : "an object";
          throw lineError(
            part.line,
            `the value of ${
              quote(key)
            } is ${what}; write it as a string, for example with jq's tojson; ${recordsAdvice}`,
          );
        }
        this.#onEntry({ key, value: typeof value === "string" ? value : part.text }, part.line);
        key = null;
      }
    }
  }
}

/** Returns an entry's field "value" as compact JSON. Numbers keep their digits, so that a 64-bit id is not rounded. */
function jsonOfValue({ text, line }: RawValue): string {
  try {
    return JSON.stringify(ownMembers(parseWithDigits(text) as Members)["value"]);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw lineError(line, "its value is nested too deeply; write it as a string");
  }
}

function checkMembers(members: Members, known: readonly string[], line: number): void {
  const unknown = Object.keys(members).find((name) => !known.includes(name));
  if (unknown === undefined) return;
  const hint = expiryName.test(unknown)
    ? ' give the TTL of an expiring key in milliseconds as "ttlMs"'
    : didYouMean(unknown, known) || ` the allowed fields are ${known.join(", ")}`;
  throw lineError(
    line,
    `the field ${quote(unknown)} is unknown, and its data would be lost;${hint}${
      hint.endsWith("?") ? "" : `; ${recordsAdvice}`
    }`,
  );
}

const ownFields = ["key", "value", "bytes", "version", "ttlMs", "expiresAtMs"];

/** Gives the fields of Balsa's format their usual letter case. Of "key" and "Key", the second stays, and is unknown. */
function ownMembers(members: Members): Members {
  if (Object.keys(members).every((name) => ownFields.includes(name))) return members;
  const renamed = new Map<string, unknown>();
  for (const [name, value] of Object.entries(members)) {
    const own = ownFields.find((field) => field.toLowerCase() === name.trim().toLowerCase()) ?? name;
    renamed.set(own in members || renamed.has(own) ? name : own, value);
  }
  return Object.fromEntries(renamed);
}

function keyAndValue({ key, value, bytes }: Members, found: RawValue): ImportedKey {
  if (typeof key !== "string" || (value === undefined) === (bytes === undefined)) throw lineError(found.line, ownForm);
  if (typeof value === "string") return { key, value };
  if (value !== undefined) return { key, value: jsonOfValue(found) };
  const decoded = bytesOfHex(bytes);
  if (decoded === null) throw lineError(found.line, ownForm);
  return { key, value: decoded };
}

const openKvEncodings = ["v8", "le64", "bytes"] as const;

function openKvEntry(members: Members, line: number): OpenKvEntry {
  checkMembers(members, ["openKv", ...openKvEncodings, "expiresAtMs"], line);
  const { openKv: key, expiresAtMs = 0 } = members;
  const [encoding, ...others] = openKvEncodings.filter((name) => name in members);
  const data = bytesOfHex(encoding && members[encoding]);
  const isKey = typeof key === "string" && /^[\0-\xff]+$/.test(key);
  if (encoding === undefined || !isKey || data === null || others.length > 0 || typeof expiresAtMs !== "number") {
    throw lineError(line, "it is not a Deno.openKv entry in the format that balsa export writes");
  }
  return { key, data, encoding, expiresAtMs };
}
