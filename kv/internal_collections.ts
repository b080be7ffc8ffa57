/**
 * Like `internal.ts`, for the names that load the client of collections.
 *
 * @module
 */
export { Call } from "./collections/call.ts";
export { Collection } from "./collections/collection.ts";
export { CollectionError } from "./collections/errors.ts";
export type { Handle } from "./collections/handle.ts";
export { type GivenQuery, pagesOf, planOf } from "./collections/plans.ts";
export { type Found, runQuery } from "./collections/queries.ts";
export { openByIndex, openStored, storedHandle } from "./collections/stored.ts";
