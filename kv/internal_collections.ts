/**
 * Like `internal.ts`, for the names that load the client of collections.
 *
 * @module
 */
export { Call } from "./collections/call.ts";
export { Collection } from "./collections/collection.ts";
export { CollectionError } from "./collections/errors.ts";
export type { Handle } from "./collections/handle.ts";
export { continued, type GivenQuery, pagesOf, planOf } from "./collections/plans.ts";
export { runQuery } from "./collections/queries.ts";
export { openStored, storedHandle } from "./collections/stored.ts";
