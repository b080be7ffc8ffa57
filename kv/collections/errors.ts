/**
 * The error of collections, and the check of their options.
 *
 * @module
 */
import { type Kinds, OptionsCheck } from "../../raft/common/arguments.ts";
import { shareAcrossCopies } from "../../raft/common/errors/errors.ts";

/** Something that a schema has found wrong. */
export interface SchemaIssue {
  /** What is wrong. */
  readonly message: string;
  /** The field, from the outside in. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** A call that has written nothing. A failure of the store, such as a timeout, is a `ClerkError` instead. */
export class CollectionError extends Error {
  /** The class name, for logs. */
  override readonly name = "CollectionError";
  /**
   * - `taken`: another record has this id or unique value.
   * - `invalid`: an argument is wrong, the schema rejects the record, or it exceeds a limit.
   * - `unbuildable`: existing records do not fit a new index. The message names one.
   * - `refused`: a comparison of `tx.add` has failed, or the transaction's job has ended.
   * - `unsupported`: a later release has stored the indexes in a format that this one does not know.
   */
  readonly code: "taken" | "invalid" | "unbuildable" | "refused" | "unsupported";
  /** With "taken" and "unbuildable": the name of the index, or "id". */
  declare readonly index?: string;
  /** With "taken": the id of the record that has the value. */
  declare readonly holder?: string;
  /** What the schema has found, if it has rejected the record. */
  declare readonly issues?: readonly SchemaIssue[];

  /** Created by a collection. */
  constructor(code: CollectionError["code"], message: string, details: Partial<CollectionError> = {}) {
    super(message);
    this.code = code;
    Object.assign(this, details);
  }

  static {
    shareAcrossCopies(this, "CollectionError");
  }
}

export const invalid = (message: string): CollectionError => new CollectionError("invalid", message);

/** The kinds of a call's limits. */
export const limitKinds = { timeoutMs: "number", signal: "signal" } as const;

/** Returns the check of a call's options. Its errors list the options that exist. */
export function checkOf(kinds: Kinds<Record<string, unknown>>): (call: string, options: object) => void {
  const advice = `use ${Object.keys(kinds).join(", ")}`;
  const check = new OptionsCheck<Record<string, unknown>>(invalid, kinds, { advice });
  return (call, options) => check.assert(call, options);
}
