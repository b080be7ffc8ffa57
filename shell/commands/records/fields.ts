/**
 * The fields of stored records, with the digits of their numbers as they are stored.
 *
 * @module
 */
import { parseWithDigits } from "../../../kv/internal.ts";
import type { Found, Handle } from "../../../kv/internal_collections.ts";

/** A record as the store returns it. */
export type Entry = Found["entries"][number];

/** A record's values by field, with `id` first. `JSON.stringify` writes their numbers as they are stored. */
export type Fields = ReadonlyMap<string, unknown>;

/** A plain put may store any `id`, or none. As in the library, the key's id counts. */
export function fieldsOf(handle: Handle, { key, value }: Entry): Fields {
  const id = handle.idOf(key);
  // This throws unless the value is a JSON object.
  handle.parseAsStored(id, value);
  const record = parseWithDigits(value as string) as object;
  return new Map<string, unknown>([["id", id], ...Object.entries(record)]).set("id", id);
}

/** Returns a record's JSON, on one line. An object would put a field such as "2020" before the id. */
export const jsonOf = (fields: Fields): string =>
  `{${Array.from(fields, ([name, value]) => `${JSON.stringify(name)}:${JSON.stringify(value)}`).join()}}`;

/** Whether a value of {@link Fields} is a number. One that JavaScript would change is raw JSON, without a prototype. */
export const isNumber = (value: unknown): boolean =>
  typeof value === "number" || (typeof value === "object" && value !== null && Object.getPrototypeOf(value) === null);
