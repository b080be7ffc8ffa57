/**
 * Converts the results of plain reads to those of JSON reads. `plainCall` names the call that an error suggests.
 *
 * @module
 */
import { parseJson } from "../json.ts";
import type { RangeEntry } from "../../operations/answers.ts";
import type { ReadResult } from "../../state/store.ts";

/** A key with its parsed value. */
export interface JsonEntry<Type = unknown> {
  /** The key. */
  readonly key: string;
  /** The parsed value. */
  readonly value: Type;
  /** The key's version, at least 1. */
  readonly version: number;
}

/** The parsed value of a key that may be missing. */
export interface JsonReadResult<Type = unknown> {
  /** The parsed value; null if the key is missing. */
  readonly value: Type | null;
  /** The key's version; 0 if the key is missing. */
  readonly version: number;
}

/** Parses an entry. Throws if its value is not JSON. */
export function jsonEntryOf<Type>({ key, value, version }: RangeEntry, plainCall: string): JsonEntry<Type> {
  return { key, value: parseJson<Type>(key, value, adviceFor(plainCall)), version };
}

/** Parses the result of a get. Throws if the key exists, and its value is not JSON. */
export function jsonReadResultOf<Type>(key: string, found: ReadResult, plainCall: string): JsonReadResult<Type> {
  const { value, version } = found;
  return { value: version === 0 ? null : parseJson<Type>(key, value, adviceFor(plainCall)), version };
}

function adviceFor(plainCall: string): string {
  return `write it with putJson, or read it with ${plainCall}`;
}
