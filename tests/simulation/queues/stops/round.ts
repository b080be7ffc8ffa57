/**
 * The times of one round of closes, and the rule for when they may cost a job an attempt.
 *
 * An attempt is *due* when its handler has ended, or at the deadline of its instance's close. Its ending must be stored
 * unless one of these follows within {@link storeMs}, or has already happened:
 *
 * 1. Its instance is killed, or its close is a second past the deadline.
 * 2. Two of the three voters are killed, or a second past their deadlines. **A voter that leaves earlier is no excuse.**
 *
 * If the leader was killed, {@link storeMs} counts from the end of the election. An instance that is neither closed nor
 * killed loses nothing, because each outage is shorter than a lease.
 *
 * There is one more exception, a limit of `kv/server/voter_stay.ts`: the leader is killed while the claim is in flight,
 * and another voter closes, which may never have heard of that claim.
 *
 * So instances that close with the same `graceMs`, within {@link maxSkewMs} and without a kill, never lose an attempt.
 *
 * A request or a resignation of a closing instance must be stored by the same rule, unless a node is killed.
 *
 * @module
 */

/** The maximum time between the signals of a round, in milliseconds. */
export const maxSkewMs = 500;

/** How long after its deadline a close still hands jobs back, and a voter stays for them, in milliseconds. */
const handBackMs = 1_000;

/** How long a Clerk may need to find the leader and store an ending, in milliseconds. */
const storeMs = 400;

/** In virtual milliseconds; Infinity for what has not happened. */
export interface AttemptTimes {
  /** When its claim was sent, and answered. */
  readonly sentMs: number;
  answeredMs: number;
  /** When its handler ended. */
  endedMs: number;
}

/** All times are virtual milliseconds. */
export class Round {
  readonly #voters: readonly string[];
  readonly #signals = new Map<string, number>();
  readonly #deadlines = new Map<string, number>();
  readonly #kills = new Map<string, number>();
  #election: { readonly startMs: number; readonly endMs: number } | null = null;

  constructor(voters: readonly string[]) {
    this.#voters = voters;
  }

  get hasFailedOver(): boolean {
    return this.#election !== null;
  }

  /** Whether one instance closes, and nothing else happens. */
  get isSingleClose(): boolean {
    return this.#deadlines.size === 1 && this.#kills.size === 0;
  }

  closing(machine: string, signalMs: number, deadlineMs: number): void {
    this.#signals.set(machine, signalMs);
    this.#deadlines.set(machine, deadlineMs);
  }

  killed(machine: string, nowMs: number): void {
    this.#kills.set(machine, nowMs);
  }

  /** Records a time in which a majority was up, but had no leader. */
  elected(startMs: number, endMs: number): void {
    this.#election = { startMs, endMs };
  }

  /** Whether an attempt on `machine` may be lost. */
  mayLose(machine: string, times: AttemptTimes): boolean {
    if (this.#mayBeUnheardOf(machine, times)) return true;
    const dueMs = Math.min(times.endedMs, this.#deadlines.get(machine) ?? Infinity);
    return this.#storedByMs(dueMs) > Math.min(this.#limitMs(machine), this.#majorityLimitMs);
  }

  /** Whether a write that the closing instance on `machine` sends at `sentMs` must be stored. */
  mustStore(machine: string, sentMs: number): boolean {
    if (this.#kills.size > 0) return false;
    const dueMs = Math.max(sentMs, this.#signals.get(machine) ?? Infinity);
    return dueMs + storeMs <= Math.min(this.#deadlines.get(machine) ?? Infinity, this.#majorityLimitMs);
  }

  toJSON(): unknown {
    return { deadlines: [...this.#deadlines], kills: [...this.#kills], election: this.#election };
  }

  #mayBeUnheardOf(machine: string, { sentMs, answeredMs }: AttemptTimes): boolean {
    const election = this.#election;
    if (election === null || answeredMs < election.startMs || sentMs > election.endMs) return false;
    return this.#voters.some((voter) => voter !== machine && this.#deadlines.has(voter) && !this.#kills.has(voter));
  }

  #storedByMs(dueMs: number): number {
    const election = this.#election;
    if (election === null || dueMs + storeMs < election.startMs) return dueMs + storeMs;
    return Math.max(dueMs, election.endMs) + storeMs;
  }

  /** Until when two of the three voters are up. */
  get #majorityLimitMs(): number {
    const [, limitMs = Infinity] = this.#voters.map((voter) => this.#limitMs(voter)).sort((a, b) => a - b);
    return limitMs;
  }

  /** Until when the others can count on `machine`. */
  #limitMs(machine: string): number {
    const deadlineMs = this.#deadlines.get(machine) ?? Infinity;
    return Math.min(this.#kills.get(machine) ?? Infinity, deadlineMs + handBackMs);
  }
}
