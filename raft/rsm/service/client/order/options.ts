/**
 * The option through which a call of several requests keeps its place.
 *
 * @module
 */
import type { ServiceCallOptions } from "../contracts/options.ts";
import type { Place } from "./call_order.ts";

/** The options of a request from a Clerk, whose client does not check them again. */
export interface PlacedOptions extends ServiceCallOptions {
  /** The place that the call has taken before it made this request; null if the request is not ordered. */
  readonly place?: Place | null | undefined;
}
