/**
 * The identity of a sharded store. This file also chooses the store's sequence numbers so that they differ from the
 * sequence numbers of other stores.
 *
 * One store can be mistaken for another. A new store may reuse the addresses of an old one, or a backup may be restored
 * while the original store is still running. Group numbers, configuration numbers, the names of shard copies, sessions,
 * fencing tokens, lease ids and watch positions are meaningful in one store only. A store *continues* another if it was
 * restored from that store's backup. These invariants hold:
 *
 * 1. **A group follows one store.** If the controller of another store answers at the controller's addresses, the group
 *    stops serving and reports why. The group resumes when its own controller is back. A controller that is merely
 *    unreachable, empty or restored does not count as another store (`shards/server/configuration_watch.ts`).
 * 2. **A group is identified by its cluster id**, not by its number and address. Clients and other groups send nothing
 *    to a server whose cluster id differs from the one in the configuration (`connections.ts`).
 * 3. **A restored store names the stores that it continues.** A client that reaches several related stores uses the one
 *    that was restored last, and never switches back to an earlier one (`shards/client/controller_choice.ts`).
 * 4. **Two stores do not issue the same number.** Fencing tokens, lease ids and watch positions are sequence numbers of
 *    a shard's commands. A new, restored or recovered shard derives its sequence number from the wall clock, under the
 *    invariants of `raft/rsm/service/sequence.ts`. This protects clients that do not check the store's id.
 * 5. **A client switches only to a store that continues its own**, and so has the sessions, locks and leases from the
 *    backup. At any other store, its calls fail (`shards/client/router.ts`).
 *
 * A store's *lineage* is the list of stores that it continues. The lineage is encoded in the store's id, which earlier
 * releases treat as an opaque string:
 *
 * ```text
 * store = name *("<" name)       its own name, then those of the stores that it continues, newest first
 * name  = random ["@" timeMs]    creation time, in ms since the Unix epoch; earlier releases omit the time
 * ```
 *
 * @module
 */
import type { Clock, Random } from "../../raft/common/ports/clock.ts";
import { sequenceAfterLoss, shardScale } from "../../raft/rsm/service/sequence.ts";
import { replacedMessage } from "../../raft/wire/cluster_check.ts";

/**
 * Maximum number of former stores that a store id lists. The list is bounded because the id is part of every
 * configuration.
 */
const maxFormerStores = 16;

/** Returns the id of a new store. `former` is the id of the store whose backup is being restored, if any. */
export function newStoreId(
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  former?: string,
): string {
  const part = (): string => Math.floor(random.next() * 2 ** 32).toString(36);
  const name = `${part()}${part()}@${Math.floor(clock.wallMs())}`;
  return [name, ...former === undefined ? [] : namesIn(former).slice(0, maxFormerStores)].join("<");
}

function namesIn(store: string): string[] {
  return store.split("<");
}

/** Returns a store's own name, without its lineage. */
export function storeNameOf(store: string): string {
  return namesIn(store)[0] ?? "";
}

/** Returns when a store was created, in milliseconds since the Unix epoch; null if its id has no timestamp. */
export function startTimeOf(store: string): number | null {
  const digits = /@(\d{1,15})$/.exec(storeNameOf(store))?.[1];
  return digits === undefined ? null : Number(digits);
}

/** Returns whether `store` was restored from a backup of `former`, directly or through other stores. */
export function continues(store: string, former: string): boolean {
  return namesIn(store).includes(storeNameOf(former), 1);
}

/** Returns why a client of the store `own` must not use the store `found` at `controllers`; null if it may. */
export function replacementOf(own: string, found: string, controllers: readonly string[]): string | null {
  if (found === own || continues(found, own)) return null;
  return replacedMessage(`sharded store ${storeNameOf(own)}`, `another store (${storeNameOf(found)})`, controllers);
}

/**
 * Returns whether clients must prefer `store` to `other`. That is the case if `store` continues `other`, or if both
 * have a common ancestor and `store` was restored later.
 */
export function supersedes(store: string, other: string): boolean {
  if (continues(store, other)) return true;
  const otherNames = namesIn(other);
  if (continues(other, store) || !namesIn(store).some((name) => otherNames.includes(name))) return false;
  const laterMs = (startTimeOf(store) ?? 0) - (startTimeOf(other) ?? 0);
  return laterMs === 0 ? store > other : laterMs > 0;
}

/**
 * Returns the first sequence number of a shard that is restored into `store`. The backup was taken at `backupTimeMs`,
 * when the shard's sequence number was `sequence`.
 *
 * The result is part of the shard's data. If a restore is interrupted and resumed, it must produce exactly the same
 * bytes again. So the formula uses the creation time in the store's id rather than the current time.
 */
export function restoredSequence(store: string, sequence: number, backupTimeMs: number): number {
  return sequenceAfterLoss(sequence, backupTimeMs, startTimeOf(store) ?? backupTimeMs, shardScale);
}
