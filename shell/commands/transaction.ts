/**
 * `txn`: checks conditions on keys and then performs writes, all in one atomic step. A transaction is given as JSON
 * with string values.
 *
 * @module
 */
import { ClerkError, type Transaction } from "../../mod.ts";
import { parseTransaction } from "../../kv/internal.ts";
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

function readTransaction(text: string): Transaction {
  try {
    return parseTransaction(text, didYouMean);
  } catch (error) {
    throw error instanceof ClerkError ? new UsageError(error.message) : error;
  }
}
