/**
 * The results of calls that have an `idempotencyKey`. They are stored in the system area (`system_area.ts`), which is
 * replicated together with the program's state.
 *
 * - Each key has one result, which is a value or an error. The result is committed together with the command's changes,
 *   and is kept for at least the retention time.
 * - A repeated call goes through the log like any other call, so no caller sees a result before it is committed.
 * - A call that reuses a key with a different command or argument is rejected. Arguments that differ only in the order
 *   of their properties count as equal.
 * - A call that was refused before its command ran leaves no record.
 * - When the results reach their memory limit, new keys are rejected. No result is dropped early.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { CborReader } from "../../encoding/cbor_reader.ts";
import { CborWriter } from "../../encoding/cbor_writer.ts";
import { bytesOfText, decodePlain, encodeCopy, textOfBytes } from "../state/codec.ts";
import { objectProtocol, type ObjectResult } from "../object_protocol.ts";
import { sortable, type SystemArea, tables } from "../system_area.ts";

/** A record starts with this many bytes of the SHA-256 of its call. */
const fingerprintBytes = 16;

/** Shared, because every use is synchronous. */
const scratch = new CborWriter();

/** Returns a string that is equal for equal calls. */
export function fingerprintOf(name: string, argument: Uint8Array): string {
  let canonical = argument;
  try {
    canonical = encodeCopy(sorted(decodePlain(argument)));
  } catch {
    // The argument is invalid. Running the command will report that, so hash the bytes as they are.
  }
  const hash = createHash("sha256").update(JSON.stringify(name)).update(canonical).digest();
  return textOfBytes(hash.subarray(0, fingerprintBytes));
}

/** Returns a value whose objects have their properties in ascending order. */
function sorted(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(sorted);
  if (value instanceof Map) return new Map([...value].map(([key, inner]) => [key, sorted(inner)]));
  if (value instanceof Set || value instanceof Date || value instanceof Uint8Array) return value;
  const copy: Record<string, unknown> = Object.create(null);
  for (const key of Object.keys(value).sort()) copy[key] = sorted(Reflect.get(value, key));
  return copy;
}

/**
 * Returns the stored result for `key`, or an error if the key was used for a different call; null if the key is new.
 */
export function recall(system: SystemArea, key: string, fingerprint: string): ObjectResult | null {
  const record = system.get(tables.results + key);
  if (record === undefined) return null;
  if (!record.startsWith(fingerprint)) {
    const message = `The idempotency key ${JSON.stringify(key)} was used with another command or argument: ` +
      "use a new key for each request";
    return { kind: "wrong", message };
  }
  return objectProtocol.result.read(new CborReader(bytesOfText(record), fingerprintBytes, { copyBytes: true }));
}

/** Returns an error that rejects a new key if the stored results use `maxBytes` or more. Otherwise returns null. */
export function refusalIfFull(system: SystemArea, maxBytes: number): ObjectResult | null {
  if (system.bytes(tables.results) + system.bytes(tables.expiries) < maxBytes) return null;
  const message = `Cannot accept a new idempotency key: the results of ${system.count(tables.results)} keys fill ` +
    `${maxBytes} bytes. Retry when some have expired, or change idempotency.maxBytes or idempotency.retentionMs`;
  return { kind: "wrong", message };
}

/** Stores the result of a new key until `untilMs`, in cluster time. */
export function remember(
  system: SystemArea,
  key: string,
  fingerprint: string,
  result: ObjectResult,
  untilMs: number,
): void {
  scratch.reset();
  scratch.raw(bytesOfText(fingerprint));
  objectProtocol.result.write(scratch, result);
  system.write(tables.results + key, textOfBytes(scratch.view()));
  system.write(tables.expiries + sortable(Math.ceil(untilMs)) + key, "");
}

/** Removes up to `limit` expired results. */
export function forgetExpired(system: SystemArea, nowMs: number, limit: number): void {
  for (const expiry of system.due(tables.expiries, nowMs, limit)) {
    system.write(tables.results + expiry.slice(1 + sortable(0).length), null);
    system.write(expiry, null);
  }
}
