/**
 * Keeps a node that is not listening from blaming its peers or its disk, like the local health of HashiCorp's Lifeguard.
 *
 * An event loop is *starved* if it runs timers but does not poll for I/O, as in a Deno program that never rests.
 * Heartbeats then wait unread while the election timeout runs. So a node that has waited for half that timeout checks
 * that its runtime polls, and repeats the check every quarter. Until a check returns, the election timeout is paused.
 * If a check is late, the node reports starvation, and tries to cause a poll.
 *
 * - A node that hears its peers, and whose writes are quick, makes no check.
 * - One silence pauses it for at most {@link maxWaitTicks} ticks, 4.8 s by default, even if no check ever returns.
 * - A pause only lengthens the time in which a node does not vote, so leases stay valid.
 *
 * @module
 */
import { maxWaitTicks } from "../../core/config.ts";
import type { NodeContext } from "../contracts/context.ts";

/**
 * The event loop is starved if timers have run this often during one check. A healthy check takes up to three turns,
 * however long these are, so a paused process or a long garbage collection does not count.
 */
const starvedWakeUps = 5;

type Context = Pick<NodeContext, "poller" | "clock" | "timing">;

/** Decides when the election timeout is paused, and notices a starved event loop. */
export class PollCheck {
  /** The length of a wait after which the checks begin. It exceeds the heartbeat interval. */
  readonly firstCheckTicks: number;
  readonly #node: Context;
  /** The check that has not returned, and how often the timer has fired since it began. */
  #pending: { wakeUps: number } | null = null;
  #ticksToNextCheck = 0;
  /** The ticks for which the current silence has paused the timeout. */
  #pausedTicks = 0;
  #starvedAtMs: number | undefined;

  constructor(node: Context) {
    this.#node = node;
    this.firstCheckTicks = Math.ceil(node.timing.electionTimeoutTicks / 2);
  }

  /** Whether a check has yet to return. The node must then wake for each tick. */
  get isPending(): boolean {
    return this.#pending !== null;
  }

  /** When the event loop was last found starved, in monotonic milliseconds. */
  get starvedAtMs(): number | undefined {
    return this.#starvedAtMs;
  }

  /** Whether the next tick completes half an election timeout of silence. */
  awaitsPeers(silentTicks: number): boolean {
    return silentTicks + 1 >= this.firstCheckTicks;
  }

  /** Returns whether this tick pauses the timeout. The arguments are the waits for the peers and for the disk. */
  tick(silentTicks: number, writeMs: number): boolean {
    const { timing } = this.#node;
    const awaitsPeers = this.awaitsPeers(silentTicks);
    const awaitsDisk = writeMs >= this.firstCheckTicks * timing.tickMs;
    const isPaused = awaitsPeers && this.isPending && this.#pausedTicks < maxWaitTicks(timing);
    if (isPaused) this.#pausedTicks += 1;
    if (!awaitsPeers) this.#pausedTicks = 0;

    if (awaitsPeers || awaitsDisk) this.#checkIfDue();
    else this.#stopChecking();
    return isPaused;
  }

  /** Called when the node's timer has fired. */
  woke(): void {
    if (this.#pending === null) return;
    this.#pending.wakeUps += 1;
    if (this.#pending.wakeUps < starvedWakeUps) return;
    this.#starvedAtMs = this.#node.clock.monotonicMs();
    if (this.#pending.wakeUps === starvedWakeUps) this.#node.poller?.hasten();
  }

  #checkIfDue(): void {
    const { poller } = this.#node;
    if (poller === undefined || this.isPending) return;
    this.#ticksToNextCheck -= 1;
    if (this.#ticksToNextCheck > 0) return;
    this.#ticksToNextCheck = Math.ceil(this.firstCheckTicks / 2);
    const check = { wakeUps: 0 };
    this.#pending = check;
    poller.afterPoll(() => {
      if (this.#pending === check) this.#pending = null;
    });
  }

  #stopChecking(): void {
    this.#pending = null;
    this.#ticksToNextCheck = 0;
  }
}
