/**
 * The limits of the key/value layer. Those marked *replicated* decide what a command does, so all nodes of a cluster must
 * have the same value: to change one is to change the state machine's version. Internal thresholds, which no client can
 * rely on, are defined where they are used (`raft/ports/thresholds.ts`).
 *
 * @module
 */
import { defineThresholds } from "../raft/ports/thresholds.ts";

/** Longest key in bytes of UTF-8; the shortest has 1. Replicated. */
export const maxKeyBytes = 4 * 1024;

/** Largest value in bytes (a string counts as UTF-8), after an append too. Replicated. */
export const maxValueBytes = 1024 * 1024;

/** The first cluster version in which no key has the same version twice; see `Store.keepVersions`, and `raft/core/version.ts`. */
export const keepVersionsSince = 6;

/** Memory that a key takes beyond the bytes of key and value; measured by `tests/bench/key_memory.ts`. Replicated. */
export const keyOverheadBytes = 144;

/**
 * Bytes of all keys and values, each key with {@link keyOverheadBytes}. The largest quota that a store can have
 * (`kv/server/leader_tasks.ts`), and its quota until a leader sets one. Writes that would exceed the quota fail. Replicated.
 */
export const maxStoreBytes = 2 * 1024 * 1024 * 1024;

/** An incremented number stays within plus or minus this, so that every client can represent it exactly. Replicated. */
export const largestNumber = 2 ** 48;

/** Comparisons and operations of a transaction, both branches counted. Replicated. */
export const maxTransactionOperations = 128;

/** Keys that one command deletes at most, so that it takes only some milliseconds. Replicated. */
export const maxDeletedKeys = 10_000;

/** The shortest and the longest lease of a lock, in milliseconds of cluster time. Replicated. */
export const minLeaseMs = 100;
export const maxLeaseMs = 60 * 60 * 1000;

/** Locks held at a time. Replicated. */
export const maxLocks = 100_000;

/** Changes in one answer to a watch. Each is five CBOR items, and a reply has at most 65,536. */
export const maxAnswerChanges = 8_192;

/** Watches that wait on a node at a time. */
export const maxWaitingWatches = 10_000;

/** How long a Clerk lets a watch wait, in milliseconds; a Clerk stays with a partitioned node no longer than this. */
export const clerkWatchWaitMs = 5_000;

/** Bytes of changes in one answer to a Clerk; only a single larger change exceeds it. */
export const clerkWatchBytes = 1024 * 1024;

/** The shortest and the longest lease for keys, in milliseconds of cluster time: 0.1 s and 31 days. Replicated. */
export const minTtlMs = 100;
export const maxTtlMs = 31 * 24 * 60 * 60 * 1000;

/** Leases at a time. Replicated. */
export const maxLeases = 100_000;

/** Most leases in a page. */
export const maxPageLeases = 1_000;

/** Keys that a Clerk's `deletePrefix` deletes with one command. */
export const deletedKeysPerCommand = 1_000;

/** Keys in a page of a range by default. */
export const defaultPageKeys = 1_000;

/** Most keys in a page of a range. */
export const maxPageKeys = 10_000;

/** Bytes of keys and values in a page of a range; `maxPageBytes > maxKeyBytes + maxValueBytes`, so that every entry fits. */
export const maxPageBytes = 4 * 1024 * 1024;

/** Keys that one query of sizes visits, so that it takes only some milliseconds. */
export const maxSizedKeys = 10_000;

/** Thresholds of a store's snapshot. A frame is one CBOR value, so it must stay below 65,536 items. */
export const snapshotThresholds = defineThresholds("kvSnapshot", {
  /** Target size of a frame, in bytes; a single large value may exceed it. */
  frameBytes: { normal: 64 * 1024, tiny: 16 },
  /** Entries in a frame, three items each. */
  frameEntries: { normal: 4096, tiny: 1 },
  /** Locks in a frame, which then has at most about 512 KiB. */
  frameLocks: { normal: 128, tiny: 1 },
  /** Leases in a frame, three items each. */
  frameLeases: { normal: 4096, tiny: 1 },
});
