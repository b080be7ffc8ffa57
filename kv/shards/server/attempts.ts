/**
 * Paces the steps of shard moves: how many may be in flight, and when a failed one may run again.
 *
 * @module
 */
import type { GroupId } from "../config.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

/** The result of a step. */
export type StepOutcome =
  /** The step is complete. */
  | "done"
  /** The group has answered, but the step is not possible yet. */
  | "later"
  /** No server of the group has answered, or the step has failed for a reason that would affect the next one too. */
  | "silent";

const thresholds = defineThresholds("mover", {
  /** Maximum number of steps in flight to one other group. */
  maxStepsInFlight: { normal: 8, tiny: 1 },
});

/**
 * Limits the number of concurrent requests to other groups. The limit applies to each group separately, and a failed
 * step does not count towards it while the step backs off. So a dead or slow group does not delay requests to other
 * groups or for other shards.
 */
export class Attempts {
  readonly #clock: Clock;
  readonly #backoffMs: number;
  readonly #quickMs: number;
  /** The start time of each step in flight, by group and name. */
  readonly #inFlight = new Map<GroupId, Map<string, number>>();
  /** The current limit on the steps in flight, by group. */
  readonly #limits = new Map<GroupId, number>();
  /** The time at which each failed step may run again, by step name. */
  readonly #retryAtMs = new Map<string, number>();
  /** The time of each step's last attempt, if its result was "later". */
  readonly #postponedAtMs = new Map<string, number>();
  /**
   * For each unresponsive group, the time at which it may be asked again. Only one step at a time runs for such a
   * group.
   */
  readonly #silent = new Map<GroupId, number>();

  /**
   * A failed step is not retried for `backoffMs`. With a finite `quickMs`, a group's limit starts at 1. It grows with
   * each step that is done within that time, and is halved by each slower one.
   */
  constructor(clock: Clock, backoffMs: number, quickMs = Infinity) {
    this.#quickMs = quickMs;
    this.#clock = clock;
    this.#backoffMs = backoffMs;
  }

  /**
   * If the step may run now, marks it as in flight and returns true. Otherwise returns false. `name` must be unique.
   */
  begin(group: GroupId, name: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    const inFlight = this.#inFlight.get(group) ?? new Map<string, number>();
    if (inFlight.has(name) || (this.#retryAtMs.get(name) ?? 0) > nowMs) return false;
    const silentUntilMs = this.#silent.get(group);
    if (silentUntilMs !== undefined) {
      if (silentUntilMs > nowMs) return false;
      if (inFlight.size > 0) return false;
    }
    if (inFlight.size >= this.#limitOf(group)) return false;
    this.#inFlight.set(group, inFlight.set(name, nowMs));
    return true;
  }

  /** Records the result of a step. */
  end(group: GroupId, name: string, end: StepOutcome): void {
    const nowMs = this.#clock.monotonicMs();
    const retryAtMs = nowMs + this.#backoffMs;
    if (end === "done") {
      const isQuick = nowMs - (this.#inFlight.get(group)?.get(name) ?? nowMs) < this.#quickMs;
      const limit = isQuick ? this.#limitOf(group) + 1 : Math.ceil(this.#limitOf(group) / 2);
      this.#limits.set(group, Math.min(limit, thresholds.maxStepsInFlight));
    }
    this.#inFlight.get(group)?.delete(name);
    if (end === "done") this.#retryAtMs.delete(name);
    else this.#retryAtMs.set(name, retryAtMs);
    if (end === "later") this.#postponedAtMs.set(name, nowMs);
    else this.#postponedAtMs.delete(name);
    if (end === "silent") this.#silent.set(group, retryAtMs);
    else this.#silent.delete(group);
  }

  /**
   * Compares two steps for the order in which to begin them. Steps that are not possible yet go last, and take turns.
   * Otherwise a few of them could take up the limit for ever.
   */
  compare(left: string, right: string): number {
    return (this.#postponedAtMs.get(left) ?? -1) - (this.#postponedAtMs.get(right) ?? -1);
  }

  /** Forgets the limits and the order, which suited earlier shards. */
  reset(): void {
    this.#limits.clear();
    this.#postponedAtMs.clear();
  }

  #limitOf(group: GroupId): number {
    return this.#limits.get(group) ?? (this.#quickMs === Infinity ? thresholds.maxStepsInFlight : 1);
  }
}
