/**
 * Why the store has refused a write to a collection, or a transaction. A refusal travels in the outcome "refused", which
 * clients of every release can decode, as the message `CODE POSITION LABEL/HOLDER`. Replicated; a Clerk words it.
 *
 * @module
 */
import type { Definition } from "./index_keys.ts";

const codes = [
  /** Another record has the same value in a unique index. */
  "taken",
  /** A record must be a JSON object, and cannot be appended to. */
  "notAnObject",
  /** An index cannot hold the record; see `entriesOf`. */
  "unindexable",
  /** A record of a collection with indexes cannot have a lease. */
  "leased",
  /** Only the store writes this key, or the declaration of indexes is not allowed. */
  "reserved",
  /** The transaction exceeds `maxCommandWork`. */
  "tooMuchWork",
] as const;

/** A refused command has changed nothing. */
export interface Refusal {
  readonly code: typeof codes[number];
  /** The transaction's last step that wrote the key; 0 for any other command. */
  readonly position: number;
  /** For "taken" and "unindexable", the {@link labelOf} the index; otherwise "". */
  readonly label: string;
  /** For "taken", the id of the record that has the value; otherwise "". */
  readonly holder: string;
}

/** Names an index in a refusal. Cutting may leave a lone surrogate, which an outcome cannot hold. */
export const labelOf = ({ fields }: Definition): string => fields.join().slice(0, 100).toWellFormed();

/** Returns the outcome for a refusal. */
export function refused(
  code: Refusal["code"],
  position = 0,
  label = "",
  holder = "",
): { readonly kind: "refused"; readonly message: string } {
  return { kind: "refused", message: `${code} ${position} ${label}/${holder}` };
}

/** Returns null if the message of a "refused" outcome is not from {@link refused}. A label may contain a "/". */
export function parseRefusal(message: string): Refusal | null {
  const [, word, position, label = "", holder = ""] = /^(\w+) (\d+) (.*)\/([^/]*)$/s.exec(message) ?? [];
  const code = codes.find((code) => code === word);
  return code === undefined ? null : { code, position: Number(position), label, holder };
}
