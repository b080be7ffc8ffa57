/**
 * Checks the arguments of `Collection.live`, and connects a live query (`live/live_query.ts`) to its collection.
 *
 * @module
 */
import { Call } from "./call.ts";
import { checkOf } from "./errors.ts";
import type { Handle } from "./handle.ts";
import { type LiveOptions, LiveQuery } from "./live/live_query.ts";
import type { RecordStore } from "./live/store.ts";
import { checkedLimit, defaultLimit, type GivenQuery, pageKinds, planOf, selectionKinds } from "./plans.ts";
import { runAtLogTime } from "./queries.ts";
import { ClerkError } from "../client/errors.ts";
import type { InternalCallOptions } from "../client/options.ts";
import type { FoundAnswer } from "../operations/answers.ts";
import type { Plan } from "../state/query/plan.ts";
import { Backoff, sleep } from "../../raft/common/ports/clock.ts";

const checkQuery = checkOf(
  { ...selectionKinds, ...pageKinds },
  { cursor: "give the last record of the previous page as after", signal: "give it in the second argument" },
);
const checkOptions = checkOf({ signal: "signal" });

/** See `Collection.live`. */
export function liveQueryOf<Row>(handle: Handle, query: GivenQuery, options: LiveOptions): LiveQuery<Row> {
  checkQuery("live()", query);
  checkOptions("live()", options);
  const store: RecordStore = {
    clerk: handle.clerk,
    prefix: handle.records,
    parse: (id, stored) => handle.parseAsStored(id, stored),
    read: (plan, signal) => read(handle, plan, signal),
  };
  return new LiveQuery(store, planOf(handle, query, checkedLimit(query.limit ?? defaultLimit)), options);
}

/** Like the requests of a watch, it delays neither a graceful close nor the Clerk's later writes. */
class BackgroundCall extends Call {
  override limits(timeoutReason?: string): InternalCallOptions {
    return { ...super.limits(timeoutReason), isBookkeeping: true };
  }
}

/**
 * It times out only if the filter exceeds what a node allows a query, which no retry would change. A node refuses a
 * query that has lost time in its queue as overloaded.
 */
async function read(handle: Handle, plan: Plan, signal: AbortSignal): Promise<FoundAnswer> {
  const { clerk } = handle;
  const call = new BackgroundCall(clerk, { timeoutMs: Infinity, signal });
  const pauses = new Backoff(100, 5_000, clerk.random);
  for (;;) {
    try {
      return await runAtLogTime(call, handle, plan);
    } catch (error) {
      if (!(error instanceof ClerkError && error.code === "overloaded")) throw error;
    }
    await sleep(clerk.clock, pauses.next(), signal);
  }
}
