/**
 * How much memory the quota charges for each kind of data. All charges are replicated: changing one requires a new
 * cluster version.
 *
 * These invariants make the quota a bound on real memory:
 *
 * 1. **A charge depends only on replicated content**, never on how a replica happens to hold it. A replica that applied
 *    appends and one that restored a snapshot therefore refuse the same writes.
 * 2. **Real memory exceeds the charge by at most an eighth.** So what the content does not show must be kept small:
 *    the nodes of a rope, and the spare capacity behind bytes (see `Store.append`).
 * 3. **A charge is at least the encoded size.** So the quota also bounds the snapshot, and the log, which is bounded by
 *    the size of the snapshot.
 * 4. **Everything that grows with the number of keys is charged**, and checked before it grows. A new table of that
 *    kind adds its size to `Store.otherBytes`. Leases, locks and sessions are limited in number instead, so that a full
 *    store can still coordinate the clients that clean it up.
 * 5. **A write that adds no memory never fails for lack of it.** So a store above its quota accepts deletes.
 * 6. **A node holds one state.** It discards its state before it restores a snapshot (`StateMachine.discard`), and a
 *    snapshot that is being written releases the entries that it has passed (`OrderedMap.singlePass`).
 *
 * `tests/kv/state/memory_long_test.ts` compares the charges with the memory that V8 really uses.
 *
 * @module
 */
import { binaryOverheadBytes, indexOverheadBytes, keyOverheadBytes } from "../limits.ts";
import type { Value } from "../values.ts";
import { utf8Bytes } from "../../raft/encoding/fields.ts";

/** The first cluster version in which the quota counts memory. Before, it counts UTF-8 and ignores all but the keys. */
export const countMemorySince = 7;

/**
 * Returns the charge for a string of `bytes` UTF-8 bytes. If a string has a single character beyond Latin-1, V8 stores
 * all of its characters in two bytes each. Latin-1 is charged like that too, since not every decoder narrows it.
 */
export function stringMemory(text: string, bytes: number = utf8Bytes(text)): number {
  return bytes === text.length ? bytes : Math.max(bytes, 2 * text.length);
}

/** Returns the charge for a value whose encoded size is `bytes`. */
export function valueMemory(value: Value, bytes: number): number {
  return typeof value === "string" ? stringMemory(value, bytes) : bytes + binaryOverheadBytes;
}

/** Returns the charge for a key of `bytes` UTF-8 bytes, without its value. */
export function keyMemory(key: string, bytes: number = utf8Bytes(key)): number {
  return stringMemory(key, bytes) + keyOverheadBytes;
}

/** Returns the charge for listing a key in a secondary index, such as the keys of a lease. */
export function indexMemory(key: string): number {
  return stringMemory(key) + indexOverheadBytes;
}

/** Returns the charge for the TTL of a key, which is listed by key and by expiry time. */
export function expiryMemory(key: string): number {
  return 2 * indexMemory(key);
}
