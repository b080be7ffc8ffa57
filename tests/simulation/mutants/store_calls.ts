/**
 * Bugs in the store's idempotency keys, in transactions that read, and in the calls that are built on them.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const idempotent = "kv/operations/idempotent.ts";
const separateTtl = "kv/operations/separate_ttl.ts";

const mutants: readonly Mutant[] = [
  {
    name: "keyed-failure-not-stored",
    origin: "an error is the result of its idempotency key",
    file: idempotent,
    find: 'return outcome.kind !== "refused" && !("reason" in outcome && outcome.reason === "storeFull");',
    replace: "return false;",
    whyItMatters: "a request that has failed takes effect when it is repeated",
  },
  {
    name: "keyed-owner-ignored",
    origin: "each access token has its own idempotency keys",
    file: idempotent,
    find: " + encodeURIComponent(it.owner);",
    replace: ";",
    whyItMatters: "one client's keys block the requests of another",
  },
  {
    name: "keyed-owner-unchecked",
    origin: "each access token has its own idempotency keys",
    file: "kv/protocol.ts",
    find: "operation.owner !== name",
    replace: "operation.owner === null",
    whyItMatters: "a client can use up the keys of another",
  },
  {
    name: "keyed-fingerprint-ignored",
    origin: "an idempotency key belongs to one request",
    file: "raft/service/idempotency.ts",
    find: "return record.startsWith(fingerprint) ?",
    replace: "return record.length >= fingerprint.length ?",
    whyItMatters: "a different request is reported as done, but is never executed",
  },
  {
    name: "keyed-retention-ignored",
    origin: "a result is kept for the whole retention time",
    file: idempotent,
    find: "clusterTimeMs + it.retentionMs",
    replace: "clusterTimeMs + 1",
    whyItMatters: "a repeated request takes effect twice",
  },
  {
    name: "keyed-results-not-in-snapshot",
    origin: "idempotency keys survive a restart",
    file: "kv/machine/snapshot.ts",
    find: "for (const fields of state.idempotency) yield frame([idempotencyFrame, fields]);",
    replace: "",
    whyItMatters: "a request that is repeated after a restart takes effect twice",
  },
  {
    name: "keyed-update-stores-a-lost-attempt",
    origin: "only the successful attempt of an update is its result",
    file: idempotent,
    find: "return outcome.succeeded || !isAttempt;",
    replace: "return true;",
    whyItMatters: "an update with an idempotency key never completes",
  },
  {
    name: "calls-update-ignores-a-lost-race",
    origin: "update retries until its comparison holds",
    file: "kv/client/update.ts",
    find: "if (!result.succeeded) return undefined;",
    replace: "",
    whyItMatters: "an update is reported as done, but is lost",
  },
  {
    name: "calls-update-drops-the-ttl",
    origin: "update keeps the lifetime of a key",
    file: "kv/client/update.ts",
    find: "? !removesTtl",
    replace: "? false",
    whyItMatters: "a session that was updated never expires",
  },
  {
    name: "calls-txn-range-outside-the-token",
    origin: "access is checked against the token's prefix",
    file: "kv/operations/steps.ts",
    find: "{ ...prefix, isKey: true }",
    replace: "prefix",
    whyItMatters: "a token for a prefix reads all keys in a transaction",
  },
  {
    name: "calls-increment-renews-the-ttl",
    origin: "only the increment that creates a key sets its TTL",
    file: separateTtl,
    find: "if (state.store.entry(key) !== undefined) return state.store.increment(key, by);",
    replace: "if (expire.apply(state, { kind: 'expire', key, ttlMs }, context)) return state.store.increment(key, by);",
    whyItMatters: "the window of a rate limiter never ends for a busy user",
  },
  {
    name: "calls-expire-of-a-missing-key",
    origin: "a key with a TTL exists",
    file: separateTtl,
    find: "if (state.store.entry(it.key) === undefined) return 0;",
    replace: "",
    whyItMatters: "a session that has ended is reported as renewed",
  },
  {
    name: "calls-list-cursor-leaves-the-prefix",
    origin: "access is checked against the token's prefix",
    file: "kv/operations/pages.ts",
    find: "cursor === null || cursor < prefix ? prefix",
    replace: "cursor === null ? prefix",
    whyItMatters: "a token for a prefix lists other keys",
  },
  {
    name: "calls-mirror-keeps-deleted-keys",
    origin: "a mirror equals the watched keys",
    file: "kv/client/mirror.ts",
    find: 'if (event.kind === "delete") this.#values.delete(event.key);',
    replace: "",
    whyItMatters: "a cache serves a setting that was removed",
  },
];

/** The operations scenario exposes all of these mutants. */
export const storeCallMutants: readonly Mutant[] = mutants.map((mutant) => ({ ...mutant, focus: "operations" }));
