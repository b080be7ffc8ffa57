/**
 * Paces the watches that span several shards. Opening or closing one takes milliseconds, so hundreds in one turn of the
 * event loop would cost a node its leadership.
 *
 * @module
 */
import { type Clock, yieldToEvents } from "../../raft/common/ports/clock.ts";

/** A queue in which nothing waits for the cluster, so a group that is down blocks no other watch. */
export class WatchPace {
  #nextTurn: Promise<void> = Promise.resolve();

  /** Resolves for one caller in each turn of the event loop; at once if nobody else has had this turn. */
  turn(clock: Clock): Promise<void> {
    const turn = this.#nextTurn;
    this.#nextTurn = turn.then(() => new Promise((resolve) => yieldToEvents(clock, resolve)));
    return turn;
  }

  /** Returns a signal that follows `signal`, which is not aborted yet, in a turn of its own. */
  delayed(signal: AbortSignal, clock: Clock): AbortSignal {
    const delayed = new AbortController();
    signal.addEventListener("abort", () => void this.turn(clock).then(() => delayed.abort()));
    return delayed.signal;
  }
}
