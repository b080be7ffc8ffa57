/**
 * Reads the times of a group and its shards, and warns while a shard is stalled; see `shards/stalls.ts`.
 *
 * @module
 */
import type { ShardGroupMachine } from "../machine/machine.ts";
import type { GroupTimes, ShardTime } from "../protocol.ts";
import { stallOf, stallText } from "../stalls.ts";
import type { GroupLeader } from "./group_leader.ts";
import type { GroupReplica } from "./service.ts";
import type { Timer } from "../../../raft/common/ports/clock.ts";
import type { OpenedRaft } from "../../../raft/server/open.ts";

/** Interval between two warnings, in milliseconds. */
const repeatMs = 60_000;

interface TimeWatchOptions {
  readonly machine: ShardGroupMachine;
  readonly replica: GroupReplica;
  readonly leader: GroupLeader;
  readonly opened: Pick<OpenedRaft, "clock" | "members" | "emit">;
}

/** Watches the times on one server. Only the leader warns. */
export class TimeWatch {
  readonly #options: TimeWatchOptions;
  /** Runs from a warning until the next one is due. */
  #timer: Timer | null = null;

  constructor(options: TimeWatchOptions) {
    this.#options = options;
  }

  /** Returns the times; null while this server cannot tell whether its own clock is right. */
  times(): GroupTimes | null {
    const { machine, replica } = this.#options;
    const timeMs = this.#groupTimeMs();
    if (timeMs === null) return null;
    const { frozen, serving } = machine.state;
    const shardTimes = new Map<number, number>();
    // A copy keeps the time at which it was frozen, but a served shard's time follows the group's.
    for (const { shard, hosted } of frozen.values()) {
      shardTimes.set(shard, Math.max(hosted.clusterTimeMs, shardTimes.get(shard) ?? 0));
    }
    for (const [shard, hosted] of serving) shardTimes.set(shard, Math.max(hosted.clusterTimeMs, timeMs));
    const shards = [...shardTimes].map(([shard, timeMs]) => ({ shard, timeMs }));
    return { lastApplied: replica.node.appliedIndex, timeMs, shards };
  }

  /** Warns if that is due. Call it when the group's state or leader has changed: only then can a stall begin. */
  check(): void {
    const { machine, leader, opened } = this.#options;
    // Until the group is open, its leader may still be applying the entries that have moved a shard away.
    const isServing = leader.leads && machine.isOpenIn(leader.term);
    if (this.#timer !== null || !isServing) return;
    const timeMs = this.#groupTimeMs();
    const stall = timeMs === null ? null : stallOf(machine.group, timeMs, this.#servedTimes());
    if (stall === null) return;
    this.#timer = opened.clock.after(repeatMs, () => {
      this.#timer = null;
      this.check();
    });
    opened.emit?.("shardTimeAhead", stallText(stall));
  }

  /** Stops the warnings. Call it after the leader has stopped. */
  close(): void {
    this.#timer?.cancel();
  }

  /** The time that this server would give a new entry. The last entry's time would be too old in an idle group. */
  #groupTimeMs(): number | null {
    const { replica, opened: { clock, members } } = this.#options;
    return members.clocks.isKnown ? Math.floor(Math.max(clock.wallMs(), replica.clusterTimeMs)) : null;
  }

  #servedTimes(): ShardTime[] {
    return [...this.#options.machine.state.serving].map(([shard, hosted]) => ({ shard, timeMs: hosted.clusterTimeMs }));
  }
}
