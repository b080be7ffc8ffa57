/**
 * Keeps clients away from a state whose cluster version this release does not serve; see `core/version.ts`.
 *
 * @module
 */
import type { Clock, Timer } from "../../../common/ports/clock.ts";
import { minWireVersion } from "../../../core/version.ts";
import type { RaftNode } from "../../../node/node.ts";

/** How often a node checks whether it has applied the switch, in milliseconds. */
const pollMs = 5;

/** A request that is waiting at the gate. */
interface HeldRequest {
  readonly serve: () => void;
  readonly redirect: () => void;
}

/**
 * Opens for good once the node has applied a configuration with `minWireVersion`. Until then, a leader holds requests,
 * and a follower redirects them: its leader may run the last release, which still serves the old version.
 */
export class MigrationGate {
  readonly #node: RaftNode;
  readonly #clock: Clock;
  readonly #onOpen: () => void;
  readonly #held: HeldRequest[] = [];
  #timer: Timer | null = null;
  #isOpen = false;

  /** `onOpen` runs before any request passes, so the one-time migrations that it proposes come first in the log. */
  constructor(node: RaftNode, clock: Clock, onOpen: () => void) {
    this.#node = node;
    this.#clock = clock;
    this.#onOpen = onOpen;
  }

  /** Whether the gate was open at the last {@link check}. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Serves or redirects a request, now or later. */
  pass(request: HeldRequest): void {
    // A node that is in no cluster yet has no version, and gives its own reasons.
    if (this.#isOpen || this.#node.appliedVersion === null) return request.serve();
    this.#held.push(request);
    this.check();
  }

  /** Opens the gate if it may, and returns whether it is open. Call it when the node's status has changed. */
  check(): boolean {
    if (this.#isOpen) return true;
    const node = this.#node;
    const mayLead = node.state === "running" && (node.leader === node.id || node.isElecting);
    if ((node.appliedVersion ?? 0) >= minWireVersion) {
      this.#isOpen = true;
      this.#onOpen();
      for (const { serve } of this.#held.splice(0)) serve();
    } else if (!mayLead) {
      for (const { redirect } of this.#held.splice(0)) redirect();
    } else if (node.leader === node.id || this.#held.length > 0) {
      this.#timer ??= this.#clock.after(pollMs, () => {
        this.#timer = null;
        this.check();
      });
    }
    return this.#isOpen;
  }

  /** Answers the waiting requests. Call it when the node has stopped. */
  close(): void {
    this.#timer?.cancel();
    for (const { redirect } of this.#held.splice(0)) redirect();
  }
}
