/**
 * The JSON form of a transaction, which `balsa txn` and the HTTP API take. In this form, the values of keys are always
 * strings, never bytes.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import type { Transaction, TransactionComparison } from "./options.ts";
import type { KeyWrite } from "../operations/transaction.ts";

const transactionExample =
  '{"compare":[{"key":"a","value":"1"}],"then":[{"kind":"put","key":"a","value":"2"}],"else":[]}';

/** The allowed fields of a transaction, of a comparison, and of each kind of operation. */
const known = {
  transaction: ["compare", "then", "else"],
  comparison: ["key", "value", "version", "absent"],
  lockComparison: ["lock", "token"],
  put: ["kind", "key", "value", "lease", "ttlMs"],
  append: ["kind", "key", "value"],
  delete: ["kind", "key"],
  increment: ["kind", "key", "by"],
} as const;

/** Returns a suggestion for a misspelt name, such as ` did you mean "key"?`, or "". */
type Suggest = (name: string, known: readonly string[]) => string;

/** Parses a transaction. Throws a {@link ClerkError} if it is malformed or has an unknown field. */
export function parseTransaction(text: string, suggest: Suggest = () => ""): Transaction {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    throw parseError(error instanceof Error ? error.message : String(error));
  }
  const members = new Members(parsed, "it", suggest);
  members.check(known.transaction, "a transaction");
  const writeOf = (given: unknown): KeyWrite => readWrite(new Members(given, "an operation", suggest));
  return {
    compare: members.list("compare").flatMap((given) => readComparison(new Members(given, "a comparison", suggest))),
    then: members.list("then").map(writeOf),
    else: members.list("else").map(writeOf),
  };
}

/** Parses a comparison. A comparison that has both a value and a version becomes two comparisons. */
function readComparison(members: Members): TransactionComparison[] {
  if (members.has("lock") || members.has("token")) {
    members.check(known.lockComparison, "the comparison of a lock");
    return [{ lock: members.text("lock"), token: members.number("token") }];
  }
  members.check(known.comparison);
  const key = members.text("key");
  const expected: TransactionComparison[] = [
    ...(members.has("version") ? [{ key, version: members.number("version") }] : []),
    ...(members.has("value") ? [{ key, value: members.text("value") }] : []),
  ];
  if (members.has("absent")) {
    if (members.get("absent") === true && expected.length === 0) return [{ key, absent: true }];
    throw parseError(
      `"absent" of ${JSON.stringify(key)} can only be true, and cannot be combined with "value" or "version"`,
    );
  }
  if (expected.length > 0) return expected;
  throw parseError(`the comparison of ${JSON.stringify(key)} has neither "value" nor "version" nor "absent":true`);
}

function readWrite(members: Members): KeyWrite {
  const kind = members.get("kind");
  if (kind !== "put" && kind !== "append" && kind !== "delete" && kind !== "increment") {
    throw parseError('the "kind" of an operation must be put, append, delete or increment');
  }
  members.check(known[kind], kind);
  const key = members.text("key");
  switch (kind) {
    case "put": {
      const value = members.text("value", kind);
      if (members.has("ttlMs")) {
        if (members.has("lease")) throw parseError('a put cannot have both "ttlMs" and "lease"');
        return { kind: "putWithTtl", key, value, ttlMs: members.number("ttlMs") };
      }
      return members.has("lease")
        ? { kind: "putWithLease", key, value, lease: members.number("lease") }
        : { kind, key, value };
    }
    case "append":
      return { kind, key, value: members.text("value", kind) };
    case "delete":
      return { kind, key };
    case "increment":
      return { kind, key, by: members.has("by") ? members.number("by") : 1 };
  }
}

/** Typed access to the fields of a JSON object. */
class Members {
  readonly #members: ReadonlyMap<string, unknown>;
  readonly #what: string;
  readonly #suggest: Suggest;

  constructor(given: unknown, what: string, suggest: Suggest) {
    if (typeof given !== "object" || given === null || Array.isArray(given)) {
      throw parseError(`${what} is not an object`);
    }
    this.#members = new Map(Object.entries(given));
    this.#what = what;
    this.#suggest = suggest;
  }

  /** Throws for a field that is not in `names`. */
  check(names: readonly string[], what: string = this.#what): void {
    const unknown = [...this.#members.keys()].find((name) => !names.includes(name));
    if (unknown === undefined) return;
    const hint = this.#suggest(unknown, names);
    throw parseError(
      `"${unknown}" is not known in ${what}${hint === "" ? `, whose fields are ${names.join(", ")}` : `;${hint}`}`,
    );
  }

  has(name: string): boolean {
    return this.#members.has(name);
  }

  get(name: string): unknown {
    return this.#members.get(name);
  }

  list(name: string): readonly unknown[] {
    const found = this.#members.get(name) ?? [];
    if (Array.isArray(found)) return found;
    throw parseError(`"${name}" is not a list`);
  }

  text(name: string, what: string = this.#what): string {
    const found = this.#members.get(name);
    if (typeof found === "string") return found;
    throw parseError(`${what} has no string field "${name}"`);
  }

  number(name: string): number {
    const found = this.#members.get(name);
    if (typeof found === "number") return found;
    throw parseError(`"${name}" is not a number`);
  }
}

function parseError(reason: string): ClerkError {
  return new ClerkError(
    "invalid",
    `Cannot read the transaction: ${reason}${reason.endsWith("?") ? "" : ";"} write it as '${transactionExample}'`,
  );
}
