/**
 * Runs a `txn` as a `transaction` in the clusters of releases 0.1 and 0.2; see `InternalTxnOptions.fallback`.
 *
 * @module
 */
import { needsNewerCluster } from "../errors.ts";
import type { InternalTxnOptions, WriteOptions } from "../options.ts";
import { isOne, type ToResult, transactionResult } from "../results.ts";
import type { TransactionResult } from "../../state/results.ts";
import { type Operation, operations } from "../../operations/mod.ts";
import { onlyWrites } from "./transaction.ts";
import type { Step, WriteStep } from "../../operations/steps.ts";
import type { Branches } from "../../operations/transaction.ts";
import { txnSince } from "../../version.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";

/** After the cluster has refused a `txn`, how long the fallback is used at once, in milliseconds. */
const fallbackMs = 10_000;

type Execute = <Result>(operation: Operation, options: WriteOptions, toResult: ToResult<Result>) => Promise<Result>;

/** Returns whether all steps of a transaction are older than `txn`, so that an older cluster can run them. */
export function hasOlderSteps(branches: Branches<Step>): branches is Branches<WriteStep> {
  return onlyWrites(branches) &&
    [...branches.then, ...branches.else].every((step) => operations.sinceOf(step) < txnSince);
}

/** Remembers for one client that its cluster has refused a `txn`. */
export class TxnFallback {
  #untilMs = -Infinity;

  /** Runs the steps as a `txn` if the cluster accepts that, and otherwise without results. */
  async run(
    branches: Branches<WriteStep>,
    options: InternalTxnOptions,
    clock: Clock,
    execute: Execute,
  ): Promise<TransactionResult> {
    if (clock.monotonicMs() >= this.#untilMs) {
      try {
        return await execute({ kind: "txn", ...branches, hasFallback: true }, options, transactionResult);
      } catch (error) {
        if (!needsNewerCluster(error)) throw error;
        this.#untilMs = clock.monotonicMs() + fallbackMs;
      }
    }
    if (typeof options.fallback === "function") return await options.fallback();
    return { succeeded: await execute({ kind: "transaction", ...branches }, options, isOne), results: [] };
  }
}
