/**
 * The watch sets of a `ShardClerk`, one for each group.
 *
 * @module
 */
import { WatchSet } from "../../client/watches/watch_set.ts";
import type { GroupId } from "../config.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";

/** See the module comment. */
export class GroupWatchSets {
  readonly #clock: Clock;
  readonly #groupOf: (shard: number) => GroupId;
  readonly #sets = new Map<GroupId, WatchSet>();
  #lastId = 0;

  /** `groupOf` returns the group that most likely serves a shard. */
  constructor(clock: Clock, groupOf: (shard: number) => GroupId) {
    this.#clock = clock;
    this.#groupOf = groupOf;
  }

  /** Returns the set of a group. */
  of(group: GroupId): WatchSet {
    const set = this.#sets.get(group) ??
      new WatchSet({
        clock: this.#clock,
        nextId: () => ++this.#lastId,
        isReassigned: (shard) => this.#groupOf(shard) !== group,
      });
    this.#sets.set(group, set);
    return set;
  }

  /** Disables the sets, because the client is closed. */
  clear(): void {
    for (const set of this.#sets.values()) set.disable();
    this.#sets.clear();
  }
}
