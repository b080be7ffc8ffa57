/**
 * Why the store has refused a write to a collection, or a transaction. A refusal travels in the outcome "refused", which
 * clients of every release can decode, as the message `CODE POSITION LABEL/HOLDER`. Replicated; a Clerk words it.
 *
 * @module
 */
import type { Definition } from "./index_keys.ts";
import { quote } from "../../../raft/common/encoding/truncate.ts";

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
  /** A new collection would take over keys that are not its own. */
  "occupied",
  /** A unique index cannot tell a long integer from another record's. */
  "longInteger",
] as const;

/** A refused command has changed nothing. */
export interface Refusal {
  readonly code: typeof codes[number];
  /** The transaction's last step that wrote the key; 0 for any other command. */
  readonly position: number;
  /** For "taken", "unindexable" and "longInteger", the {@link labelOf} the index; otherwise "". */
  readonly label: string;
  /** For "taken", the id of the record that has the value, if the caller may read that record; otherwise "". */
  readonly holder: string;
}

/** Names an index in a refusal. Cutting may leave a lone surrogate, which an outcome cannot hold. */
export const labelOf = ({ fields }: Definition): string => fields.join().slice(0, 100).toWellFormed();

/** Words a field or a label for a message. One that could be taken for a part of the message is quoted. */
export const fieldText = (field: string): string => /^[\w.,[\]-]{1,100}$/.test(field) ? field : quote(field);

/** Words the refusal "longInteger" for a client. */
export const longIntegerProblem = (label: string): string =>
  `the unique index on ${fieldText(label)} cannot tell an integer beyond 2^53 from that of another record; ` +
  "store such integers as strings";

/** The outcome of a refused command. */
export interface Refused {
  readonly kind: "refused";
  readonly message: string;
}

/**
 * The keys of the records that refusals name. The caller's command cannot supply them: a session answers a repeated
 * serial number with its first result, whatever command comes with it.
 */
const holderKeys = new WeakMap<Refused, string>();

/** Returns the outcome for a refusal. */
export function refused(
  code: Refusal["code"],
  position = 0,
  label = "",
  holder = "",
): Refused {
  return { kind: "refused", message: `${code} ${position} ${label}/${holder}` };
}

/** Returns the outcome for a unique value that the record `holder` has. `records` is `NAME/`. */
export function refusedAsTaken(position: number, label: string, records: string, holder: string): Refused {
  const outcome = refused("taken", position, label, holder);
  holderKeys.set(outcome, records + holder);
  return outcome;
}

/**
 * Removes the id of a record that the caller may not read. An outcome that comes from a snapshot has lost that record's
 * key, so the caller must be allowed to read all keys, which "" stands for.
 */
export function withoutSecretHolder(outcome: Refused, mayRead: (key: string) => boolean): Refused {
  const refusal = parseRefusal(outcome.message);
  if (refusal?.code !== "taken" || mayRead(holderKeys.get(outcome) ?? "")) return outcome;
  return refused("taken", refusal.position, refusal.label);
}

/** Returns null if the message of a "refused" outcome is not from {@link refused}. A label may contain a "/". */
export function parseRefusal(message: string): Refusal | null {
  const [, word, position, label = "", holder = ""] = /^(\w+) (\d+) (.*)\/([^/]*)$/s.exec(message) ?? [];
  const code = codes.find((code) => code === word);
  return code === undefined ? null : { code, position: Number(position), label, holder };
}
