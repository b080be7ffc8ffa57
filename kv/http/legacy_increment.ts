/**
 * Increments a key below cluster version 8, where a transaction returns no results.
 *
 * @module
 */
import type { Call } from "./call.ts";
import type { TransactionResult } from "../state/results.ts";

/** Increments a key, and returns the result that a `txn` would have. The key's version is unknown, and given as 0. */
export async function incrementWithoutTxn(clerk: Call["clerk"], key: string, by: number): Promise<TransactionResult> {
  const value = await clerk.increment(key, by);
  return { succeeded: true, results: [{ kind: "increment", value, version: 0 }] };
}
