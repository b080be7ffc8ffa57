/**
 * A top-level field keeps its stored kind of collection, whatever `state()` declares. This module finds the fields for
 * which the two differ.
 *
 * @module
 */
import { ReplicatedMap } from "../state/replicated_map.ts";

/** A kind of collection, as messages name it. */
export type Kind = "a ReplicatedMap" | "a Map" | "a Set" | "an array" | "an object";

/** A field that is one kind of collection in `state()`, and another in a stored state. */
export interface ChangedKind {
  readonly field: string;
  readonly declared: Kind;
  readonly stored: Kind;
}

/** Returns null for a value that is no collection. */
export function kindOf(value: unknown): Kind | null {
  if (value instanceof ReplicatedMap) return "a ReplicatedMap";
  if (value instanceof Map) return "a Map";
  if (value instanceof Set) return "a Set";
  if (Array.isArray(value)) return "an array";
  if (value instanceof Date || value instanceof Uint8Array) return null;
  return typeof value === "object" && value !== null ? "an object" : null;
}

/** Whether the program cannot use the field at all. Other differences may be harmless: a `Map` has `get` and `set`. */
export function isUnusable({ declared, stored }: ChangedKind): boolean {
  return declared === "a ReplicatedMap" && (stored === "an object" || stored === "an array");
}

/** Describes the difference, and names the step that converts the field in a state of `version`. */
export function describeChange({ field, declared, stored }: ChangedKind, version: number): string {
  return `the field ${
    JSON.stringify(field)
  } is ${declared} in state(), but ${stored} in the stored state; convert it ` +
    `in step ${version + 1} of \`migrations\`, with \`version: ${version + 2}\` (see docs/migrations.md)`;
}
