/**
 * The election timer (paper section 5.2). The rules for followers and candidates report events to it, and only it
 * decides when a node campaigns. Normally that is after a random time between one and two election timeouts.
 *
 * **The election timeout does not depend on latency.** Latency delays all heartbeats alike and does not widen the gaps
 * between them, so the same timeout works within one rack and across three continents. But an election takes a round
 * trip, which its PreVote has measured. The candidate adds twice that time to its timeout, and widens the random range
 * by as much. Otherwise distant candidates would keep starting new terms before the votes arrive.
 *
 * **Nor does it depend on the disks**, because heartbeats and their replies need none. But a vote needs two writes in a
 * row, the candidate's and the voter's, and no new term may undo them:
 *
 * - While a node writes its vote, its timeout grows by twice the time that passes: once for its own write, and once for
 *   the other node's.
 * - Meanwhile, and briefly afterwards, it answers no PreVote. So if a quorum needs its vote, no new term begins, however
 *   slow its disk is.
 * - A vote still counts after the candidate's timeout, as long as the term is the same.
 *
 * The timer concerns liveness only. Leases rely on the quiet period (`lease.ts`), which is counted apart from it.
 *
 * @module
 */
import { maxWaitTicks, type RaftConfig } from "./config.ts";

/** Delay between the campaigns of successive voters after the leader's process has exited, in ticks. */
const campaignSpacingTicks = 2;

/** The time until a node campaigns. It does not run on a leader. */
export class ElectionTimer {
  readonly #config: RaftConfig;
  #elapsedTicks = 0;
  #deadlineTicks = 0;
  /** The random timeout, without any time for writes. */
  #drawnTicks = 0;
  /** See {@link voteSplit}. */
  #hasWithdrawn = false;
  /**
   * The duration of the fastest election that this process has won with another node's vote; Infinity if it is unknown.
   * It caps the measured round trip. If a PreVote took longer, the cause was probably not latency: more likely, the
   * voters were unreachable or had just heard from a leader.
   */
  #fastestWinTicks = Infinity;

  /** Starts with a random timeout. */
  constructor(config: RaftConfig) {
    this.#config = config;
    this.reset();
  }

  /** Ticks since the last reset, or the last message from the leader. */
  get elapsedTicks(): number {
    return this.#elapsedTicks;
  }

  /** The value of {@link elapsedTicks} at which the timer expires. */
  get deadlineTicks(): number {
    return this.#deadlineTicks;
  }

  /** Whether it is time to campaign. */
  get isExpired(): boolean {
    return this.#elapsedTicks >= this.#deadlineTicks;
  }

  // Figure 2.

  /** Advances by one tick. */
  tick(): void {
    this.#elapsedTicks += 1;
  }

  /** Starts again with a new random timeout. */
  reset(): void {
    this.#draw(0);
  }

  /** Starts again with the same timeout. */
  heardFromLeader(): void {
    this.#hasWithdrawn = false;
    this.#elapsedTicks = 0;
  }

  // Early campaigns, when there is no leader to wait for.

  /** Expires at the next tick, because this node was chosen to start a new cluster's first election. */
  clusterBootstrapped(): void {
    this.#deadlineTicks = 1;
  }

  /** Expires early, after the timers of `position` other voters, so that the vote is not split. */
  leaderExited(position: number): void {
    this.#deadlineTicks = position * campaignSpacingTicks;
  }

  /** Cancels an early campaign, to let the other candidate go first. */
  preVoteGranted(): void {
    if (this.#deadlineTicks < this.#config.electionTimeoutTicks) this.reset();
  }

  // Time for distant voters.

  /** Starts the timeout of an election. In a transfer, no PreVote has measured the round trip, so it may be long. */
  electionStarted(leadershipTransfer: boolean): void {
    const preVoteTicks = Math.min(this.#elapsedTicks, this.#fastestWinTicks);
    const roundTripTicks = leadershipTransfer ? this.#config.electionTimeoutTicks : preVoteTicks;
    this.#draw(2 * roundTripTicks);
  }

  /** Records how long it took to be elected by other nodes. */
  electionWon(durationTicks: number): void {
    this.#hasWithdrawn = false;
    this.#fastestWinTicks = Math.min(this.#fastestWinTicks, durationTicks);
  }

  /** Forgets the fastest election, which may have depended on nearby voters that are now gone. */
  electionTimedOut(): void {
    this.#fastestWinTicks = Infinity;
  }

  // Time for slow disks.

  /** Excuses a tick that this node has spent on writing its vote, and allows one more for the other node's write. */
  wroteForOneTick(): void {
    const remainingTicks = this.#deadlineTicks - this.#elapsedTicks;
    this.#deadlineTicks += remainingTicks < maxWaitTicks(this.#config) ? 2 : 1;
  }

  /**
   * Withdraws the time for another node's write, because nobody seems to be left to write. But a silent voter may be
   * writing after all, and each new term would undo its vote. So this happens only once until there is a leader.
   */
  voteSplit(): void {
    const isExtended = this.#deadlineTicks > this.#elapsedTicks + this.#drawnTicks;
    if (!isExtended || this.#hasWithdrawn) return;
    this.#hasWithdrawn = true;
    this.#deadlineTicks = this.#elapsedTicks + this.#drawnTicks;
  }

  /** Draws a timeout between T and 2T, where T is the configured election timeout plus `extraTicks`. */
  #draw(extraTicks: number): void {
    const { electionTimeoutTicks, random } = this.#config;
    const minTicks = electionTimeoutTicks + extraTicks;
    this.#elapsedTicks = 0;
    this.#drawnTicks = minTicks + Math.floor(random() * minTicks);
    this.#deadlineTicks = this.#drawnTicks;
  }
}
