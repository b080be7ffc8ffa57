/**
 * Calls of commands with an `idempotencyKey`; `raft/rsm/service/idempotency.ts` has the rules. The results are stored in the
 * system area (`system_area.ts`). Arguments that differ only in the order of their properties count as equal.
 *
 * @module
 */
import { fingerprintOf, recall, resultIn } from "../../rsm/service/idempotency.ts";
import { decodePlain, encodeCopy } from "../state/codec.ts";
import { objectProtocol, type ObjectResult } from "../program/object_protocol.ts";
import { type SystemArea, tables } from "../program/system_area.ts";

/** Returns a string that is equal for equal calls. */
export function fingerprintOfCall(name: string, argument: Uint8Array): string {
  let canonical = argument;
  try {
    canonical = encodeCopy(sorted(decodePlain(argument)));
  } catch {
    // The argument is invalid. Running the command will report that, so hash the bytes as they are.
  }
  return fingerprintOf(JSON.stringify(name), canonical);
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
export function storedResult(system: SystemArea, key: string, fingerprint: string): ObjectResult | null {
  const known = recall(system, key, fingerprint);
  if (known.kind === "reused") {
    const message = `The idempotency key ${JSON.stringify(key)} was used with another command or argument: ` +
      "use a new key for each request";
    return { kind: "wrong", message };
  }
  return known.kind === "repeated" ? resultIn(known.record, objectProtocol.result) : null;
}

/** Returns an error that rejects a new key if the stored results use `maxBytes` or more. Otherwise returns null. */
export function refusalIfFull(system: SystemArea, maxBytes: number): ObjectResult | null {
  if (system.bytes(tables.results) + system.bytes(tables.expiries) < maxBytes) return null;
  const message = `Cannot accept a new idempotency key: the results of ${system.count(tables.results)} keys fill ` +
    `${maxBytes} bytes. Retry when some have expired, or change idempotency.maxBytes or idempotency.retentionMs`;
  return { kind: "wrong", message };
}
