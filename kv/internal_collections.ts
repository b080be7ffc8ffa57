/**
 * Like `internal.ts`, for the names that load the client of collections.
 *
 * @module
 */
export { Call } from "./collections/call.ts";
export { Collection } from "./collections/collection.ts";
export { CollectionError } from "./collections/errors.ts";
export { Handle } from "./collections/handle.ts";
export { type GivenQuery, pagesOf, planOf } from "./collections/plans.ts";
export { type Found, runQuery } from "./collections/queries.ts";
export { openByIndex, openStored, storedHandle } from "./collections/stored.ts";
export { ensureIndexes, loadState } from "./collections/builder.ts";
export { Load } from "./collections/bulk.ts";
export { checkName } from "./collections/declaration.ts";
export { typed } from "./collections/schema.ts";
export { type Insert, newId } from "./collections/writes.ts";
export { entriesOf, type Indexer, indexerOf, isObject, nameProblem } from "./state/collections/index_keys.ts";
