/**
 * Holds requests for a short time, while a group is about to open. A refused sender would back off, and return well
 * after the group has opened.
 *
 * @module
 */
import type { Clock, Timer } from "../../../raft/common/ports/clock.ts";
import { failWith, type Respond } from "../../../raft/wire/rpc_server.ts";

/** How long requests are held, in milliseconds. A group may stay closed, and must then say so. */
const maxHoldMs = 500;

/** The requests that wait for a group to open, in order of arrival. */
export class HeldRequests {
  readonly #clock: Clock;
  readonly #held: { readonly handle: () => void; readonly respond: Respond }[] = [];
  /** Set while requests are held. */
  #timer: Timer | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#timer === null;
  }

  /** Holds a request. All are released when the first has waited for {@link maxHoldMs}. */
  add(handle: () => void, respond: Respond): void {
    this.#timer ??= this.#clock.after(maxHoldMs, () => this.release());
    this.#held.push({ handle, respond });
  }

  /** Like {@link release}, for a caller that may be applying an entry. */
  releaseSoon(): void {
    queueMicrotask(() => this.release());
  }

  /** Runs all held requests. */
  release(): void {
    this.#timer?.cancel();
    this.#timer = null;
    for (const { handle, respond } of this.#held.splice(0)) {
      try {
        handle();
      } catch (error) {
        respond(failWith(error));
      }
    }
  }
}
