/**
 * The JSON form of a transaction and of its result, which `balsa txn` and the HTTP API use. It is the form that a Clerk
 * takes, but is checked more strictly. A binary value is written as `"bytes"`, in hexadecimal, instead of `"value"`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { ClerkError } from "../errors.ts";
import type { StepValue, Transaction, TransactionComparison, TransactionStep } from "../options.ts";
import type { TransactionResult } from "../../state/results.ts";
import type { Value } from "../../values.ts";
import { quote } from "../../../raft/common/encoding/truncate.ts";

/** Maximum size of a transaction's JSON, in bytes. */
export const maxTransactionJsonBytes: number = 2 * 1024 * 1024;

const transactionExample =
  '{"compare":[{"key":"a","value":"1"}],"then":[{"kind":"put","key":"a","value":"2"}],"else":[]}';

/** The allowed fields of a transaction and of a comparison. */
const known = {
  transaction: ["compare", "then", "else"],
  comparison: ["key", "value", "bytes", "version", "absent"],
  lockComparison: ["lock", "token"],
} as const;

/** The allowed fields of each kind of step, besides `kind`. */
const stepFields: Readonly<Record<TransactionStep["kind"], readonly string[]>> = {
  put: ["key", "value", "bytes", "lease", "ttlMs", "keepTtl"],
  append: ["key", "value", "bytes"],
  delete: ["key"],
  increment: ["key", "by", "ttlMs"],
  expire: ["key", "ttlMs"],
  get: ["key"],
  range: ["prefix", "from", "to", "cursor", "limit", "reverse", "keysOnly"],
  putWithLease: ["key", "value", "bytes", "lease"],
  putWithTtl: ["key", "value", "bytes", "ttlMs"],
};

/** The types of the fields of steps that are not strings. */
const fieldTypes: Readonly<Record<string, string>> = {
  lease: "number",
  ttlMs: "number",
  by: "number",
  limit: "number",
  keepTtl: "boolean",
  reverse: "boolean",
  keysOnly: "boolean",
};

/** Returns a suggestion for a misspelt name, such as ` did you mean "key"?`, or "". */
type Suggest = (name: string, known: readonly string[]) => string;

/** Parses a transaction. Throws a {@link ClerkError} if it is malformed or has an unknown field. */
export function parseTransaction(text: string, suggest: Suggest = () => ""): Transaction<TransactionStep> {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    throw parseError(error instanceof Error ? error.message : String(error));
  }
  const members = new Members(parsed, "it", suggest);
  members.check(known.transaction, "a transaction");
  const stepOf = (given: unknown): TransactionStep => readStep(new Members(given, "an operation", suggest));
  return {
    compare: members.list("compare").flatMap((given) => readComparison(new Members(given, "a comparison", suggest))),
    then: members.list("then").map(stepOf),
    else: members.list("else").map(stepOf),
  };
}

/** Returns the result of a transaction as an object that `JSON.stringify` can write. */
export function transactionResultToJson({ succeeded, results }: TransactionResult): object {
  const withValue = ({ value, ...rest }: { readonly value: Value }): object =>
    typeof value === "string" ? { ...rest, value } : { ...rest, bytes: Buffer.from(value).toString("hex") };
  return {
    succeeded,
    results: results.map((result) => {
      if (result.kind === "range") return { ...result, entries: result.entries.map(withValue) };
      return result.kind === "get" ? withValue(result) : result;
    }),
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
    ...(members.has("value") || members.has("bytes") ? [{ key, ...members.value() }] : []),
  ];
  if (members.has("absent")) {
    if (members.get("absent") === true && expected.length === 0) return [{ key, absent: true }];
    throw parseError(
      `"absent" of ${quote(key)} can only be true, and cannot be combined with "value" or "version"`,
    );
  }
  if (expected.length > 0) return expected;
  throw parseError(`the comparison of ${quote(key)} has neither "value" nor "version" nor "absent":true`);
}

function readStep(members: Members): TransactionStep {
  const kind = members.get("kind") as TransactionStep["kind"];
  if (typeof kind !== "string" || !Object.hasOwn(stepFields, kind)) {
    throw parseError('the "kind" of an operation must be put, append, delete, increment, expire, get or range');
  }
  const names = stepFields[kind];
  members.check(["kind", ...names], kind);
  if (names.includes("key")) members.text("key");
  if (names.includes("value")) members.value(kind);
  const hasTtl = members.has("ttlMs") && members.get("ttlMs") !== null;
  if (hasTtl && members.has("lease")) throw parseError('a put cannot have both "ttlMs" and "lease"');
  if (kind === "expire" && !members.has("ttlMs")) throw parseError('expire needs "ttlMs", or "ttlMs":null for no TTL');
  const fields = names.filter((name) => members.has(name)).map((name) => [name, members.get(name)] as const);
  for (const [name, value] of fields) {
    const type = fieldTypes[name] ?? "string";
    const found = typeof value;
    const isNullable = name === "cursor" || name === "ttlMs";
    if (value === null && isNullable) continue;
    if (found !== type) throw parseError(`"${name}" is not a ${type}`);
  }
  return { kind, ...Object.fromEntries(fields) } as TransactionStep;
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
      `${quote(unknown)} is not known in ${what}${hint === "" ? `, whose fields are ${names.join(", ")}` : `;${hint}`}`,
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

  /** Returns the field "value" or "bytes". */
  value(what: string = this.#what): StepValue {
    if (!this.has("bytes")) return { value: this.text("value", what) };
    if (this.has("value")) throw parseError(`${what} cannot have both "value" and "bytes"`);
    const bytes = this.text("bytes", what);
    if (bytes.length % 2 === 0 && !/[^\da-f]/i.test(bytes)) return { bytes };
    throw parseError('"bytes" must consist of hexadecimal digits, two for each byte');
  }

  number(name: string): number {
    const found = this.#members.get(name);
    if (typeof found === "number") return found;
    throw parseError(`"${name}" is not a number`);
  }
}

function parseError(reason: string): ClerkError {
  const advice = `${reason.endsWith("?") ? "" : ";"} write it as '${transactionExample}'`;
  return new ClerkError("invalid", `Cannot read the transaction: ${reason}${advice}`);
}
