/**
 * The calls of a run.
 *
 * @module
 */
import type { Definition, Doc, Step } from "./records.ts";

/** The hash tag is that of the queue, so that all keys are in one shard. */
export const collectionName = "{q}/users";
export const recordPrefix = `${collectionName}/`;

/** A transaction that writes also puts its call's position here. That identifies its commit, even if its answer is lost. */
export const markKey = `${collectionName}@mark`;

/** One life of an instance of the app. */
export interface Caller {
  readonly name: string;
  readonly declared: readonly Definition[];
}

/**
 * - "alone" is a call of the collection, and "plain" one of the Clerk. They have one step, and "transact" has several.
 *   The result has an element for each.
 * - The result of "pages" is the records of each page.
 */
export type Input =
  | { readonly kind: "alone" | "plain" | "transact" | "pages"; readonly steps: readonly Step[] }
  | { readonly kind: "insertMany"; readonly docs: readonly Doc[] }
  | { readonly kind: "migrate"; readonly name: string }
  | { readonly kind: "deletePrefix"; readonly prefix: string }
  | { readonly kind: "sync" };

/** Times count the events of the history. What has not happened is at infinity. */
export interface Operation {
  readonly caller: Caller;
  readonly input: Input;
  readonly position: number;
  readonly startedAt: number;
  endedAt: number;
  result?: unknown;
  error?: { readonly code: string; readonly index?: string; readonly stored?: number; readonly uncertain?: number };
}

/** The errors that the calls of a correct library may have. The oracle checks their reasons. */
const expectedCodes = new Set(["taken", "unbuildable", "timeout", "unknown", "interrupted", "refused", "lockLost"]);

export class History {
  readonly operations: Operation[] = [];
  #nextWrite = Promise.withResolvers<string>();
  #events = 0;

  now(): number {
    return ++this.#events;
  }

  /** Runs and records a call. Rejects only with an error that nothing can explain. */
  async record(caller: Caller, input: Input, call: (operation: Operation) => Promise<unknown>): Promise<Operation> {
    const position = this.operations.length;
    const operation: Operation = { caller, input, position, startedAt: this.now(), endedAt: Infinity };
    this.operations.push(operation);
    try {
      operation.result = await call(operation);
    } catch (error) {
      operation.error = error as NonNullable<Operation["error"]>;
      if (!expectedCodes.has(operation.error.code)) throw error;
    }
    operation.endedAt = this.now();
    return operation;
  }

  /** Reports that an instance sends a transaction. */
  sending(name: string): void {
    this.#nextWrite.resolve(name);
    this.#nextWrite = Promise.withResolvers();
  }

  /** Resolves with the name of the next instance that sends a transaction. */
  nextWrite(): Promise<string> {
    return this.#nextWrite.promise;
  }
}
