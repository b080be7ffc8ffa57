/**
 * The version gates of the store: the first cluster version of each feature. A released gate never changes.
 * `raft/core/version.ts` explains cluster versions, and has the gates of the layers below.
 *
 * @module
 */

/** A key that is deleted and created again never repeats a key version; see `Store.keepVersions`. */
export const keepVersionsSince = 6;

/** Group servers accept the `by` field of a fetch; see `kv/shards/protocol.ts`. */
export const fetchRequesterSince = 6;

/** Locks have queues, and transactions can compare fencing tokens. */
export const lockQueuesSince = 7;

/** Keys can have a TTL. */
export const keyTtlsSince = 7;

/**
 * The quota counts memory. In earlier versions, it counts the encoded size of keys and values, and ignores the other
 * tables.
 */
export const countMemorySince = 7;

/** A new sharded store can have hash tags. */
export const hashTagsSince = 7;

/** A new shard starts at `firstShardSequence`; see `kv/shards/store_identity.ts`. */
export const scopedShardsSince = 7;
