/**
 * Idempotency keys, for `replicate()` and for the store. A session deduplicates the retries of one client. An
 * idempotency key identifies a request across clients, processes and restarts.
 *
 * - Each key has one result, which is a value or an error. The result is committed together with the command's changes,
 *   and is kept for at least the retention time.
 * - A repeated call goes through the log like any other call, so no caller sees a result before it is committed.
 * - A call that reuses a key for a different request is rejected. Requests are compared by their *fingerprints*.
 * - A call that was refused before its command ran leaves no record.
 * - When the results reach their memory limit, new keys are rejected. No result is dropped early.
 * - Each new key first removes {@link forgottenPerKey} expired ones, so the cleanup keeps pace with any number of
 *   callers. The leader removes the rest in the background.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { CborReader } from "../../common/encoding/cbor_reader.ts";
import { CborWriter } from "../../common/encoding/cbor_writer.ts";
import type { Shape } from "../../common/encoding/shape.ts";
import { type Records, sortable } from "./records.ts";
import { nodeCrypto } from "../../common/platform/builtins.ts";

/** `results` maps a key to a fingerprint and a result. `expiries` has one record per key, ordered by expiry time. */
export const idempotencyTables = { results: "i", expiries: "x" } as const;
const { results, expiries } = idempotencyTables;

type KeyRecords = Pick<Records<"x">, "get" | "write" | "due">;

/** A fingerprint has this many bytes. */
export const fingerprintBytes = 16;

/** How many expired keys a new key removes. */
export const forgottenPerKey = 2;

/** Delay before the leader removes an expired key, in milliseconds, so that one log entry removes many keys. */
export const sweepDelayMs = 1_000;

/** Maximum length of an idempotency key or of a timer's key, in characters. */
const maxKeyLength = 256;

/** Shared, because every use is synchronous. */
const scratch = new CborWriter();

/** Returns why a value is invalid as an idempotency key or as a timer's key; null if it is valid. */
export function keyProblem(key: unknown): string | null {
  if (typeof key === "string" && key.length > 0 && key.length <= maxKeyLength && key.isWellFormed()) return null;
  const found = typeof key === "string" ? `has ${key.length} characters` : `is of type ${typeof key}`;
  return `it ${found}; give a well-formed string of 1 to ${maxKeyLength} characters`;
}

/** Returns the start of the SHA-256 hash of the concatenated parts, as a Latin-1 string. */
export function fingerprintOf(...parts: readonly (string | Uint8Array)[]): string {
  const hash = nodeCrypto().createHash("sha256");
  for (const part of parts) hash.update(part);
  return hash.digest().toString("latin1", 0, fingerprintBytes);
}

/** Returns the record of a request: its fingerprint, followed by its encoded result unless that is null. */
export function recordOf<Result>(fingerprint: string, result: Result | null, shape: Shape<Result>): string {
  scratch.reset();
  scratch.raw(Buffer.from(fingerprint, "latin1"));
  if (result !== null) shape.write(scratch, result);
  const { buffer, byteOffset, length } = scratch.view();
  return Buffer.from(buffer, byteOffset, length).toString("latin1");
}

/** Decodes the result in a record. */
export function resultIn<Result>(record: string, shape: Shape<Result>): Result {
  const { buffer, byteOffset, length } = Buffer.from(record, "latin1");
  return shape.read(new CborReader(new Uint8Array(buffer, byteOffset, length), fingerprintBytes, { copyBytes: true }));
}

/** What is known about a key. */
export type Recalled = { readonly kind: "new" | "reused" } | { readonly kind: "repeated"; readonly record: string };

/** Returns what is known about a key, given the fingerprint of the request that uses it now. */
export function recall(records: KeyRecords, key: string, fingerprint: string): Recalled {
  return recalledFrom(records.get(results + key), fingerprint);
}

/** Like {@link recall}, given the key's record. */
export function recalledFrom(record: string | undefined, fingerprint: string): Recalled {
  if (record === undefined) return { kind: "new" };
  return record.startsWith(fingerprint) ? { kind: "repeated", record } : { kind: "reused" };
}

/** Stores the record of a new key until `untilMs`, in cluster time. */
export function remember(records: KeyRecords, key: string, record: string, untilMs: number): void {
  records.write(results + key, record);
  records.write(expiryOf(key, untilMs), "");
}

/** Returns the key of an idempotency key's record in the table `expiries`. */
export function expiryOf(key: string, untilMs: number): string {
  return expiries + sortable(Math.ceil(untilMs)) + key;
}

/** Returns the idempotency key that a record of the table `expiries` belongs to. */
export function keyOfExpiry(expiry: string): string {
  return expiry.slice(expiries.length + sortable(0).length);
}

/** Removes up to `limit` expired keys, and returns their number. */
export function forgetExpired(records: KeyRecords, nowMs: number, limit: number): number {
  const due = records.due(expiries, nowMs, limit);
  for (const expiry of due) {
    records.write(results + keyOfExpiry(expiry), null);
    records.write(expiry, null);
  }
  return due.length;
}
