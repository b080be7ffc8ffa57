/**
 * Holds other groups' fetches while a server that has just started catches up, and its group opens.
 *
 * @module
 */
import { HeldRequests } from "./held_requests.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";
import type { Respond } from "../../../raft/wire/rpc_server.ts";

/** Holds requests at most once in a server's life. */
export class StartupQueue {
  readonly #held: HeldRequests;
  readonly #isReady: () => boolean;
  #hasHeld = false;

  /** `isReady` returns whether the server has caught up, and its group is open. */
  constructor(clock: Clock, isReady: () => boolean) {
    this.#held = new HeldRequests(clock);
    this.#isReady = isReady;
  }

  /** Runs a request now, or when the wait is over. */
  run(handle: () => void, respond: Respond): void {
    if (this.#held.isEmpty) {
      if (this.#hasHeld || this.#isReady()) return handle();
      this.#hasHeld = true;
    }
    this.#held.add(handle, respond);
  }

  /** Call this when the group's state or leader has changed. */
  wake(): void {
    if (!this.#held.isEmpty && this.#isReady()) this.#held.releaseSoon();
  }

  /** Runs all held requests. */
  release(): void {
    this.#held.release();
  }
}
