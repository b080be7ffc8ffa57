/**
 * txn: compares keys and writes atomically. A transaction is given as JSON with string values.
 *
 * @module
 */
import type { Transaction } from "../../mod.ts";
import type { KeyWrite, TransactionComparison } from "../../kv/internal.ts";
import { jsonOption } from "../common/command.ts";
import { didYouMean, UsageError } from "../common/failure.ts";
import { call, type ShellCommand } from "../common/session.ts";

/** The `txn` command. */
export const transactionCommand: ShellCommand = {
  name: "txn",
  arguments: "<transaction>",
  usage: "<json>",
  description: "Compare keys and write atomically; prints the branch taken (then/else)",
  details: [
    'A transaction is {"compare":[…],"then":[…],"else":[…]}. If all comparisons',
    'hold, the operations in "then" run; otherwise those in "else". Each list',
    "is optional.",
    "",
    "Comparisons:",
    '  {"key":"a","value":"1"}',
    '  {"key":"a","version":3}',
    '  {"key":"a","absent":true}',
    '  {"lock":"nightly","token":7}',
    "",
    "Operations:",
    '  {"kind":"put","key":"a","value":"2"}',
    '  {"kind":"put","key":"a","value":"2","lease":7}',
    '  {"kind":"put","key":"a","value":"2","ttlMs":60000}',
    '  {"kind":"append","key":"a","value":"3"}',
    '  {"kind":"increment","key":"n","by":5}',
    '  {"kind":"delete","key":"a"}',
  ],
  options: [jsonOption],
  async run(context, flags, [text = ""]) {
    const transaction = readTransaction(text);
    const succeeded = await call(context, "txn", "", (options) => context.clerk.transaction(transaction, options));
    if (flags.isSet("json")) context.output.result(JSON.stringify({ succeeded }));
    else context.output.result(succeeded ? "then" : "else");
  },
};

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

/** Parses a transaction. Throws a UsageError if it is malformed or has a field that would be ignored. */
function readTransaction(text: string): Transaction {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    throw parseError(error instanceof Error ? error.message : String(error));
  }
  const members = new Members(parsed, "it");
  members.check(known.transaction);
  return {
    compare: members.list("compare").flatMap(readComparison),
    then: members.list("then").map(readWrite),
    else: members.list("else").map(readWrite),
  };
}

/** Parses a comparison. A comparison that has both a value and a version becomes two comparisons. */
function readComparison(given: unknown): TransactionComparison[] {
  const members = new Members(given, "a comparison");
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

function readWrite(given: unknown): KeyWrite {
  const members = new Members(given, "an operation");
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

  constructor(given: unknown, what: string) {
    if (typeof given !== "object" || given === null || Array.isArray(given)) {
      throw parseError(`${what} is not an object`);
    }
    this.#members = new Map(Object.entries(given));
    this.#what = what;
  }

  /** Throws for a field that is not in `names`. */
  check(names: readonly string[], what: string = this.#what): void {
    const unknown = [...this.#members.keys()].find((name) => !names.includes(name));
    if (unknown === undefined) return;
    const hint = didYouMean(unknown, names);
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

function parseError(reason: string): UsageError {
  return new UsageError(
    `Cannot read the transaction: ${reason}${reason.endsWith("?") ? "" : ";"} write it as '${transactionExample}'`,
  );
}
