/**
 * What live queries need of a collection.
 *
 * @module
 */
import type { KeyCalls } from "../../client/key_calls.ts";
import type { FoundAnswer } from "../../operations/answers.ts";
import type { JsonObject } from "../../state/collections/index_keys.ts";
import type { Plan } from "../../state/query/plan.ts";
import type { Value } from "../../values.ts";

/** A collection, as one Clerk reaches it. */
export interface RecordStore {
  readonly clerk: KeyCalls;
  /** The prefix of the records. */
  readonly prefix: string;
  /** Throws "wrongType" for a key that predates the collection, and holds no JSON object. */
  parse(id: string, stored: Value): JsonObject;
  /**
   * A linearizable read, which waits out outages. No clock expires a record, because no watch would report that. A page
   * that ends at its size has one record more.
   */
  read(plan: Plan, signal: AbortSignal): Promise<FoundAnswer>;
}
