/**
 * Makes stale reads see the client's own writes after a failover. The server that has acknowledged a write has applied
 * it. Any other server may lag, so stale reads wait there until it has answered a linearizable read.
 *
 * A stale read needs no majority. So reads wait only for a limited time, and not again until a leader has answered.
 *
 * @module
 */
import type { Clock, Timer } from "../../../../common/ports/clock.ts";
import type { Batch } from "../calls/calls.ts";
import type { ServerProbe } from "./server_probe.ts";
import type { LinkState } from "./link_state.ts";

/** What this module needs of a `Channel`. */
export interface OwnWritesOwner<Link> {
  readonly probe: ServerProbe;
  readonly clock: Clock;
  /** Called when reads that had to wait can be sent. */
  readonly onReady: () => void;
  /** Called for a server that cannot confirm that it is up to date. */
  readonly onCutOff: (link: Link) => void;
}

/** Tracks which server is known to have all writes that a client was answered. */
export class OwnWrites<Link extends LinkState> {
  readonly #owner: OwnWritesOwner<Link>;
  /** The number of batches of commands that were answered. */
  #writes = 0;
  /** The member id of a server that has them all; null before the first write. */
  #upToDateId: string | null = null;
  /** When reads began to wait, in monotonic milliseconds; null if none has since a leader's last answer. */
  #waitingSinceMs: number | null = null;
  /** The link that is being asked whether its server is up to date. */
  #asked: Link | null = null;
  #timer: { readonly timer: Timer; readonly dueMs: number } | null = null;

  constructor(owner: OwnWritesOwner<Link>) {
    this.#owner = owner;
  }

  /** Records that a batch was answered on one of the channel's connections. */
  answered(link: Link, batch: Batch): void {
    if (batch.needsLeader) this.#waitingSinceMs = null;
    if (batch.kind !== "commands") return;
    this.#writes++;
    this.#upToDateId = link.client.server.nodeId;
  }

  /** Whether the server of `link` is known to have all writes. */
  areAt(link: Link): boolean {
    return this.#upToDateId === null || this.#upToDateId === link.client.server.nodeId;
  }

  /** Whether a batch of stale reads must wait for the server of `link`: at most `limitMs`, and half of its time. */
  holds(batch: Batch, link: Link, nowMs: number, limitMs: number): boolean {
    if (this.areAt(link)) return false;
    this.#waitingSinceMs ??= nowMs;
    const dueMs = this.#waitingSinceMs + Math.min(limitMs, (batch.deadlineMs - this.#waitingSinceMs) / 2);
    if (nowMs >= dueMs) return false;
    void this.#ask(link);
    if (dueMs < (this.#timer?.dueMs ?? Infinity)) {
      this.stop();
      this.#timer = { timer: this.#owner.clock.after(dueMs - nowMs, () => this.#release()), dueMs };
    }
    return true;
  }

  /** Cancels the timer. */
  stop(): void {
    this.#timer?.timer.cancel();
    this.#timer = null;
  }

  async #ask(link: Link): Promise<void> {
    if (this.#asked === link) return;
    this.#asked = link;
    const writes = this.#writes;
    const isUpToDate = await this.#owner.probe.isUpToDate(link.client);
    if (this.#asked === link) this.#asked = null;
    if (!isUpToDate) return this.#owner.onCutOff(link);
    if (writes === this.#writes) this.#upToDateId = link.client.server.nodeId;
    this.#waitingSinceMs = null;
    this.#release();
  }

  #release(): void {
    this.stop();
    this.#owner.onReady();
  }
}
