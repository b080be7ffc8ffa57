/**
 * Adapters that keep the data of other libraries in Balsa; see docs/frameworks.md. Each takes a `Clerk` or a
 * `ShardClerk`, which the caller closes. None imports the library that it adapts.
 *
 * @module
 */
export type { AdapterOptions } from "./common.ts";
export { type CronCoordinator, cronCoordinator, oncePerTick } from "./cron.ts";
export type { ExpiringAdapterOptions } from "./expiring.ts";
export { type KeyvStore, keyvStore } from "./keyv.ts";
export { type RateLimitStore, rateLimitStore } from "./rate_limit.ts";
export { sessionStore } from "./session.ts";
export { type UnstorageDriver, unstorageDriver } from "./unstorage.ts";
