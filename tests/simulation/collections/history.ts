/**
 * The calls of a run, and the transactions that they have sent. Each transaction also appends its number to a journal in
 * the store. So the journal says which have committed, and in which order, even if their answers were lost.
 *
 * @module
 */
import { AsyncLocalStorage } from "node:async_hooks";
import type { Commit } from "../../../kv/collections/attempt.ts";
import { type JobWrites, step } from "../../../kv/mod.ts";
import type { Definition, Query, Write } from "./records.ts";

/** The hash tag is that of the queue, so that all keys are in one shard. */
export const collectionName = "{q}/users";
export const journalKey = "{q}/journal";

/** One life of an instance of the app. */
export interface Caller {
  readonly name: string;
  readonly declared: readonly Definition[];
  readonly startedAt: number;
}

/** A read. The result of a "list" is the records of each page. Without an index, it lists by id. */
export interface Read {
  readonly kind: "getBy" | "count" | "list";
  readonly index: Definition | null;
  readonly query: Query;
}

/** The result has an element for each write. */
export interface Change {
  readonly kind: "write" | "transact";
  readonly writes: readonly Write[];
}

export type Input = Read | Change | { readonly kind: "sync" };

/** Times count the events of the history. What has not happened is at infinity. */
export interface Operation {
  readonly caller: Caller;
  readonly input: Input;
  readonly startedAt: number;
  endedAt: number;
  result?: unknown;
  error?: { readonly code: string; readonly index?: string };
}

export interface Transaction {
  readonly operation: Operation;
  readonly steps: Commit["then"];
  /** Whether it only builds or drops indexes. */
  readonly isMaintenance: boolean;
  readonly sentAt: number;
  acknowledgedAt: number;
}

/** The errors that the calls of a correct library may have. The oracle checks their reasons. */
const expectedCodes = new Set(["taken", "unbuildable", "timeout", "unknown", "refused", "lockLost"]);

export class History {
  readonly operations: Operation[] = [];
  readonly transactions: Transaction[] = [];
  readonly #running = new AsyncLocalStorage<Operation>();
  #nextWrite = Promise.withResolvers<Caller>();
  #nextBackfill = Promise.withResolvers<Caller>();
  #events = 0;

  now(): number {
    return ++this.#events;
  }

  /** Runs and records a call. Rejects only with an error that nothing can explain. */
  async record(caller: Caller, input: Input, call: (operation: Operation) => Promise<unknown>): Promise<Operation> {
    const operation: Operation = { caller, input, startedAt: this.now(), endedAt: Infinity };
    this.operations.push(operation);
    try {
      operation.result = await this.#running.run(operation, () => call(operation));
    } catch (error) {
      operation.error = error as NonNullable<Operation["error"]>;
      if (!expectedCodes.has(operation.error.code)) throw error;
    }
    operation.endedAt = this.now();
    return operation;
  }

  /** Sends a transaction of the running call, with the step that enters it into the journal. */
  async send(writes: JobWrites, commit: (writes: Commit) => Promise<boolean>): Promise<boolean> {
    const operation = this.#running.getStore()!;
    const steps = writes.then ?? [];
    const keys = steps.map((one) => "key" in one ? one.key : "");
    const isMaintenance = keys.every((key) => key.startsWith(`${collectionName}@`));
    const transaction = { operation, steps, isMaintenance, sentAt: this.now(), acknowledgedAt: Infinity };
    const number = this.transactions.push(transaction) - 1;
    if (!isMaintenance) {
      this.#nextWrite.resolve(operation.caller);
      this.#nextWrite = Promise.withResolvers();
    } else if (keys[0]?.endsWith("~progress")) {
      this.#nextBackfill.resolve(operation.caller);
      this.#nextBackfill = Promise.withResolvers();
    }
    const then = [...steps, step.append(journalKey, `${number} `)];
    const hasCommitted = await commit({ compare: writes.compare ?? [], then });
    transaction.acknowledgedAt = this.now();
    return hasCommitted;
  }

  /** Resolves with the next instance that sends the progress of a backfill. */
  nextBackfill(): Promise<Caller> {
    return this.#nextBackfill.promise;
  }

  /** Resolves with the next instance that sends a write of records. */
  nextWrite(): Promise<Caller> {
    return this.#nextWrite.promise;
  }

  /** Returns the committed transactions, in order, given the value of the journal. */
  committed(journal: string): Transaction[] {
    return journal.split(" ").slice(0, -1).map((number) => this.transactions[Number(number)]!);
  }
}
