/**
 * The messages in the store's results, in a shard too. Replicas compare digests of results, so a node with other wording
 * would diverge during a rolling upgrade. All other results carry a code, which the client words.
 *
 * @module
 */

/** Never reword these; `tests/releases/replicated_messages_test.ts` pins them. */
export const replicatedMessages = {
  tooManyWaiters: (limit: number): string => `the store already has ${limit} waiters for locks`,
  queueFull: (limit: number): string => `the lock already has ${limit} waiters`,
} as const;
