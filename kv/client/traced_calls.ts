/**
 * The methods of `Clerk` and `ShardClerk` that appear in traces.
 *
 * @module
 */

/** All published methods that return a promise, except `close`. */
export const tracedCalls: readonly string[] = [
  ["get", "getBytes", "getJson", "getMany", "getValue", "getWithVersion", "ttl"],
  ["count", "keys", "list", "mirror", "range", "sizes"],
  ["append", "delete", "deletePrefix", "expire", "increment", "put", "putJson", "putOpenKvEntries", "rename"],
  ["compareAndSet", "putIfVersion", "transaction", "txn", "update", "updateJson"],
  ["acquireLock", "lock", "lockState", "releaseLock", "renewLock"],
  ["grantLease", "keepLeaseAlive", "lease", "revokeLease", "timeToLive"],
  ["configuration", "status"],
].flat();
