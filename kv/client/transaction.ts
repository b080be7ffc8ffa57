/**
 * Validates a caller's transaction, and converts it to the operation that is sent to the cluster.
 *
 * @module
 */
import { checkOf } from "./checks.ts";
import { ClerkError } from "./errors.ts";
import type { Transaction, TransactionComparison, TransactionWrite, TtlOptions } from "./options.ts";
import type { Comparison, KeyWrite, Transaction as TransactionOperation } from "../operations/transaction.ts";
import { type Kinds, type OptionsCheck, warnAbout } from "../../raft/encoding/arguments.ts";
import { describeType } from "../../raft/encoding/fields.ts";
import { quote } from "../../raft/encoding/truncate.ts";

const transactionKinds: Kinds<Transaction> = { compare: "unchecked", then: "unchecked", else: "unchecked" };
const transactionCheck = checkOf<Transaction>(transactionKinds);

const equality = "a comparison can only test for equality; put the writes for the other case in else";
const comparisonCheck = checkOf<TransactionComparison>(
  {
    key: "unchecked",
    version: "unchecked",
    value: "unchecked",
    absent: "boolean",
    lock: "unchecked",
    token: "unchecked",
  },
  {
    rejected: { op: equality, operator: equality, result: equality, not: equality },
    tolerates: (name, value) => name !== "not" && typeof value === "string" && /^(?:=+|eq|equals?)$/i.test(value),
  },
);

const permanent = { rejected: { lease: 'use the kind "putWithLease"', ttlMs: 'give "ttlMs" to the kind "put"' } };
const keyKinds = { kind: "unchecked", key: "unchecked" } as const;
const writeChecks: Readonly<Record<KeyWrite["kind"], OptionsCheck<unknown>>> = {
  put: checkOf<WriteOf<"put">>({ ...keyKinds, value: "unchecked", ttlMs: "unchecked" }, permanent),
  append: checkOf<WriteOf<"append">>({ ...keyKinds, value: "unchecked" }, permanent),
  increment: checkOf<WriteOf<"increment">>({ ...keyKinds, by: "unchecked" }, permanent),
  delete: checkOf<WriteOf<"delete">>(keyKinds, {
    rejected: { prefix: "a transaction deletes single keys; use deletePrefix" },
  }),
  putWithTtl: checkOf<WriteOf<"putWithTtl">>({ ...keyKinds, value: "unchecked", ttlMs: "unchecked" }, permanent),
  putWithLease: checkOf<WriteOf<"putWithLease">>({ ...keyKinds, value: "unchecked", lease: "unchecked" }),
};

type WriteOf<Kind> = Extract<TransactionWrite, { readonly kind: Kind }>;

/** Converts a transaction to its operation. Throws a {@link ClerkError} if it is malformed. */
export function transactionOf(transaction: Transaction): TransactionOperation {
  const isObject = (item: unknown): boolean => typeof item === "object" && item !== null;
  if (!isObject(transaction)) {
    const given = describeType(transaction);
    throw new ClerkError(
      "invalid",
      `Cannot run the transaction: it is ${given}; give an object with the fields compare and then`,
    );
  }
  transactionCheck.assert("transaction()", transaction);
  for (const [name, part] of Object.entries(transaction)) {
    // If an unknown field holds an array or an object, it probably contains comparisons or writes under a wrong name.
    // Reject the field, so that its contents are not silently dropped.
    if (!isObject(part) || Object.hasOwn(transactionKinds, name)) continue;
    // Exception: the field is ignored as unrelated data if `compare` and `then` are both present, and no object in the
    // field has a `key` or `lock` property.
    const namesKey = [part].flat().some((item) => isObject(item) && ("key" in item || "lock" in item));
    if (!namesKey && transaction.compare !== undefined && transaction.then !== undefined) continue;
    const problem = `the field ${quote(name)} is unknown; use "compare", "then" and "else"`;
    throw new ClerkError("invalid", `Cannot run the transaction: ${problem}`);
  }
  const { compare = [], then = [], else: otherwise = [] } = transaction;
  for (const [name, part] of Object.entries({ compare, then, else: otherwise })) {
    if (Array.isArray(part) && part.every(isObject)) continue;
    throw new ClerkError(
      "invalid",
      `Cannot run the transaction: ${name} is ${describeType(part)}; give an array of objects`,
    );
  }
  return {
    kind: "transaction",
    comparisons: compare.map(comparisonOf),
    then: then.map(writeOf),
    else: otherwise.map(writeOf),
  };
}

function writeOf(write: TransactionWrite): KeyWrite {
  if ((write.kind === "append" || write.kind === "increment") && "ttlMs" in write && write.ttlMs !== undefined) {
    throw new ClerkError("invalid", "Cannot run the transaction: only a put without a lease can have a ttlMs");
  }
  // An unknown kind is rejected when the transaction is encoded.
  if (Object.hasOwn(writeChecks, write.kind)) writeChecks[write.kind].assert("transaction()", write);
  if (write.kind !== "put") return write;
  const { key, value, ttlMs }: WriteOf<"put"> & Pick<TtlOptions, "ttlMs"> = write;
  return ttlMs === undefined ? write : { kind: "putWithTtl", key, value, ttlMs };
}

/**
 * Converts a comparison. If it has several conditions, only one is checked, as in release 0.1: `value` takes precedence
 * over `version`, and `version` over `absent`.
 */
function comparisonOf(comparison: TransactionComparison): Comparison {
  comparisonCheck.assert("transaction()", comparison);
  if ("lock" in comparison || "token" in comparison) {
    if (!("key" in comparison)) return { kind: "lock", lock: comparison.lock, token: comparison.token };
    const problem =
      "a comparison has a key as well as a lock or a token; give { lock, token } as a separate comparison";
    throw new ClerkError("invalid", `Cannot run the transaction: ${problem}`);
  }
  const { key, value, version, absent }: { key: string; value?: unknown; version?: unknown; absent?: true } =
    comparison;
  if (Number(value !== undefined) + Number(version !== undefined) + Number(absent === true) > 1) {
    const [used, advice] = [value === undefined ? "version" : "value", "give each condition as a separate comparison"];
    warnAbout("conditions", `transaction() checks only the ${used} of a comparison with several conditions; ${advice}`);
  }
  if ("value" in comparison) return { kind: "value", key, value: comparison.value };
  if ("version" in comparison) return { kind: "version", key, version: comparison.version };
  if (absent) return { kind: "version", key, version: 0 };
  const advice = "give version, value or absent: true";
  // The comparison has no condition. A bare `{ key }` is treated as "the key is missing". But with any further field,
  // such as `exists` or `absent: false`, the caller may mean "the key exists", so reject the comparison.
  if (Object.keys(comparison).length > 1) {
    const problem = `the comparison of ${quote(key)} has no condition; ${advice}`;
    throw new ClerkError("invalid", `Cannot run the transaction: ${problem}`);
  }
  warnAbout(
    "no condition",
    `transaction() got a comparison without a condition, and treats it as "the key must not exist"; ${advice}`,
  );
  return { kind: "version", key, version: 0 };
}
