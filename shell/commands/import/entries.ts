/**
 * What the readers of all formats share: the entries that they find, and the limits of those.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { SnapshotEntry } from "../../../mod.ts";
import { maxKeyBytes, maxKeyTtlMs, maxValueBytes, type OpenKvEntry } from "../../../kv/internal.ts";
import { printable, quote } from "../../../raft/internal.ts";
import { CommandFailed } from "../../common/failure.ts";

/** A key to import. If it expires, it has either `ttlMs`, which counts from its import, or `expiresAtMs`. */
export interface ImportedKey extends Pick<SnapshotEntry, "key" | "value" | "ttlMs"> {
  /** In milliseconds since the Unix epoch. */
  readonly expiresAtMs?: number;
}

/** An entry to import. */
export type ImportedEntry = ImportedKey | { readonly openKv: OpenKvEntry };

/** Receives an entry, and the number of the line on which it starts. */
export type OnEntry = (entry: ImportedEntry, line: number) => void;

/** Reads a file line by line, and passes its entries to an {@link OnEntry}. Its methods throw {@link CommandFailed}. */
export interface ImportReader {
  /** Name of the file's format, or "" for Balsa's own format. */
  readonly form: string;
  /** Notes for the user about what was not imported. */
  readonly remarks: readonly string[];
  /** Reads the next line, which may have a trailing CR. */
  read(text: string, line: number): void;
  /** Throws if the file ends too early. */
  end(): void;
}

/** Returns the refusal of a file, whose cause is on `line`. */
export function lineError(line: number, problem: string): CommandFailed {
  return new CommandFailed(`Cannot import line ${line}: ${printable(problem)}`);
}

/** Completes the refusal of a file that may hold records. */
export const recordsAdvice = "to import records, give --collection NAME";

/** Returns whether a line looks like a comment, or like the fence of a code block that was copied from Markdown. */
export function isComment(text: string): boolean {
  return /^\s*(?:#+(?:\s|$)|\/\/(?:\s|$)|```\w*\s*$)/.test(text);
}

/** Throws if no store would accept a key or its value. A code unit has at most three bytes, so few are measured. */
export function checkLimits({ key, value }: ImportedKey, line: number): void {
  if (key === "") throw lineError(line, "the key is empty");
  if (3 * key.length > maxKeyBytes && Buffer.byteLength(key) > maxKeyBytes) {
    throw lineError(line, `the key ${quote(key)} is too long; use at most ${maxKeyBytes} bytes`);
  }
  if (3 * value.length > maxValueBytes && Buffer.byteLength(value) > maxValueBytes) {
    throw lineError(line, `the value of ${quote(key)} is too long; use at most ${maxValueBytes} bytes`);
  }
  if (!key.isWellFormed() || (typeof value === "string" && !value.isWellFormed())) {
    throw lineError(line, "a \\u escape is half of a surrogate pair; complete it, or remove it");
  }
}

/** Adds a TTL, given as a number or as its digits. With null or "", the key does not expire. */
export function withTtl(entry: ImportedKey, given: unknown, line: number): ImportedKey {
  if (given === undefined || given === null || given === "") return entry;
  const ttlMs = typeof given === "string" && /^\d+$/.test(given) ? Number(given) : given;
  if (typeof ttlMs === "number" && Number.isInteger(ttlMs) && ttlMs >= 1 && ttlMs <= maxKeyTtlMs) {
    return { ...entry, ttlMs };
  }
  throw lineError(line, `"ttlMs" is ${JSON.stringify(given)}; use an integer from 1 to ${maxKeyTtlMs}`);
}

/** An earlier time, in 1973, was meant in seconds or as a duration. The import would skip its key as expired. */
const minExpiresAtMs = 1e11;

/** Adds a time of expiry. With null, it adds none. */
export function withExpiry(entry: ImportedKey, given: unknown, line: number): ImportedKey {
  if (given === undefined || given === null) return entry;
  if (entry.ttlMs !== undefined) throw lineError(line, 'it has both "ttlMs" and "expiresAtMs"; remove one');
  if (typeof given === "number" && Number.isSafeInteger(given) && given >= minExpiresAtMs) {
    return { ...entry, expiresAtMs: given };
  }
  throw lineError(line, `"expiresAtMs" is ${JSON.stringify(given)}; give the milliseconds since 1970, as an integer`);
}

/** Returns the TTL with which to write a key at the wall-clock time `nowMs`; undefined if it does not expire. */
export function ttlAt({ ttlMs, expiresAtMs }: ImportedKey, nowMs: number): number | undefined {
  return expiresAtMs === undefined ? ttlMs : Math.min(maxKeyTtlMs, Math.max(1, Math.ceil(expiresAtMs - nowMs)));
}

/** Matches the name of a field or column that seems to say when a key expires. */
export const expiryName = /(?<![a-z])ttl|expir/i;

/** Decodes lower-case hex, as `export` and `scan` write it; returns null for anything else. */
export function bytesOfHex(text: unknown): Uint8Array | null {
  return typeof text === "string" && text.length % 2 === 0 && !/[^\da-f]/.test(text) ? Uint8Array.fromHex(text) : null;
}
