/**
 * Keeps a call's place among the other calls on its keys, where the call is more than one request that is made at once.
 *
 * @module
 */
import type { InternalCallOptions, Page, RangeOptions } from "./options.ts";
import { rangeClaims } from "./ordering.ts";
import type { CallOrder } from "../../raft/rsm/service/client/order/call_order.ts";
import type { Claim } from "../../raft/rsm/service/client/order/claims.ts";

/**
 * Takes a place now, and keeps it until `run` has ended. `run` must pass its options on to each request. If the call is
 * a part of another, it shares that one's place.
 */
export async function inPlace<Options extends InternalCallOptions, Result>(
  order: CallOrder,
  claims: readonly Claim[],
  options: Options,
  run: (options: Options) => Promise<Result>,
  { isOneRequest = false } = {},
): Promise<Result> {
  if (options.place !== undefined) return await run(options);
  using place = order.take(claims, isOneRequest);
  return await run({ ...options, place });
}

/**
 * Reads a page of a range. One with a `limit` may end long before the keys that earlier calls are writing. So it is read
 * at once, and again after those writes if it has reached one of their keys. `options` must fix the deadline.
 */
export function pageInPlace<Entry>(
  order: CallOrder,
  options: RangeOptions & InternalCallOptions,
  read: (options: RangeOptions) => Promise<Page<Entry>>,
): Promise<Page<Entry>> {
  if (options.place !== undefined || options.isBookkeeping) return read(options);
  const { limit, reverse = false } = options;
  return inPlace(order, rangeClaims("scan", options), options, async (placed) => {
    const written = limit !== undefined && placed.place ? order.nearestWrittenKey(placed.place, reverse) : null;
    if (written === null) return await read(placed);
    const unordered = { ...options, place: null };
    const page = await read(unordered);
    const endsBefore = page.cursor !== null && (reverse ? page.cursor > written : page.cursor < written);
    return endsBefore ? page : await read(placed);
  });
}
