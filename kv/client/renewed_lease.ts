/**
 * A lease that is renewed in the background while it is held: that of a lock, or one that keys are tied to.
 *
 * The holder measures the time from when it sent the last renewal that was answered, by its own clock. So its lease expires
 * for the holder before it expires for the cluster, as long as clocks run at about the same speed.
 *
 * @module
 */
import { ClerkError } from "./errors.ts";
import type { CallOptions } from "./options.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";
import type { ClusterScope } from "../../raft/service/client/cluster_scope.ts";

/** The lease is renewed when this share of it has passed; the rest is for retries. */
const renewalShare = 1 / 3;

interface RenewedLeaseOptions {
  readonly clock: Clock;
  /** Length of the lease, in milliseconds; each renewal starts it again. */
  readonly durationMs: number;
  /** When the request for the lease was sent, in monotonic milliseconds. */
  readonly sentAtMs: number;
  /** The cluster that has granted it. In another one its id may be that of another client's lease. */
  readonly scope: ClusterScope | undefined;
  /** Renews the lease; returns false if it has ended. */
  readonly renew: (options: CallOptions) => Promise<boolean>;
  /** Ends the lease; returns false if it had ended before. */
  readonly end: (options: CallOptions) => Promise<boolean>;
  /** Makes the error that {@link RenewedLease.signal} is aborted with. */
  readonly lost: (reason: string) => ClerkError;
}

/** A lease that is held: renewed until it is released or lost. */
export abstract class RenewedLease implements AsyncDisposable {
  readonly #options: RenewedLeaseOptions;
  readonly #lost = new AbortController();
  /** When the lease expires unless it is renewed, in monotonic milliseconds. */
  #endsAtMs: number;
  #timer: Timer | null = null;
  #isReleased = false;

  /**
   * Begins to renew it.
   *
   * @internal
   */
  constructor(options: RenewedLeaseOptions) {
    this.#options = options;
    this.#endsAtMs = options.sentAtMs + options.durationMs;
    this.#arm();
  }

  /** Whether it is still held, by this client's clock. */
  get isHeld(): boolean {
    return !this.#isReleased && !this.#lost.signal.aborted && this.remainingMs > 0;
  }

  /**
   * Milliseconds after which it ends for others, unless it is renewed: another client may then get the lock, and the work that it
   * protects must have ended. By this client's clock, also after it is lost or released.
   */
  get remainingMs(): number {
    return Math.max(0, this.#endsAtMs - this.#options.clock.monotonicMs());
  }

  /** Aborted when it is lost before {@link release}: work that it protects must stop, and keys that are tied to it are deleted. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** Releases it; returns false if it was lost or released before. Rejects if the cluster does not answer in time. */
  async release(options: CallOptions = {}): Promise<boolean> {
    if (this.#isReleased || this.#lost.signal.aborted) return false;
    this.#isReleased = true;
    this.#timer?.cancel();
    this.#timer = null;
    const timeoutMs = this.remainingMs;
    const { end, scope } = this.#options;
    try {
      return timeoutMs > 0 && await end({ timeoutMs, ...options, scope });
    } catch (error) {
      if (scope?.isReplaced) return false;
      throw error;
    }
  }

  /** Releases it. If the cluster does not answer, the lease expires by itself; that is no error here. */
  async [Symbol.asyncDispose](): Promise<void> {
    try {
      await this.release();
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
    }
  }

  #arm(): void {
    const { clock, durationMs } = this.#options;
    const delayMs = Math.max(0, this.#endsAtMs - durationMs * (1 - renewalShare) - clock.monotonicMs());
    this.#timer = clock.after(delayMs, () => void this.#renew());
  }

  async #renew(): Promise<void> {
    const { clock, durationMs, renew, scope } = this.#options;
    const sentAtMs = clock.monotonicMs();
    const timeoutMs = this.#endsAtMs - sentAtMs;
    if (timeoutMs <= 0) return this.#lose("its lease has expired");
    try {
      const isHeld = await renew({ timeoutMs, scope });
      if (this.#isReleased) return;
      if (!isHeld) {
        this.#endsAtMs = -Infinity;
        return this.#lose("its lease had expired before it was renewed");
      }
      this.#endsAtMs = sentAtMs + durationMs;
      this.#arm();
    } catch (error) {
      // The new cluster may have given the lock to another client already.
      if (scope?.isReplaced) this.#endsAtMs = -Infinity;
      // The timeout of `renew` was all the time that was left, so there is none for another attempt.
      if (!this.#isReleased) this.#lose(error instanceof Error ? error.message : String(error));
    }
  }

  #lose(reason: string): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#lost.abort(this.#options.lost(reason));
  }
}

/** The part of a Clerk that a lease uses. */
export interface LeaseClerk {
  /** Time. */
  readonly clock: Clock;
  /** See `Clerk.keepLeaseAlive`. */
  keepLeaseAlive(lease: number, options?: CallOptions): Promise<void>;
  /** See `Clerk.revokeLease`. */
  revokeLease(lease: number, options?: CallOptions): Promise<number>;
}

/** See `Clerk.lease`. Keys that are put with its id exist as long as it is held; {@link release} deletes them. */
export class HeldLease extends RenewedLease {
  /** The id, for the option `lease` of `Clerk.put`. */
  readonly id: number;
  /** How long it lasts without a renewal, in milliseconds. */
  readonly ttlMs: number;

  /** Made by `Clerk.lease`. `sentAtMs` is when the lease was requested, in monotonic milliseconds. */
  constructor(clerk: LeaseClerk, id: number, ttlMs: number, sentAtMs: number, scope?: ClusterScope) {
    super({
      clock: clerk.clock,
      durationMs: ttlMs,
      sentAtMs,
      scope,
      renew: (options) => wasThere(clerk.keepLeaseAlive(id, options)),
      end: (options) => wasThere(clerk.revokeLease(id, options)),
      lost: (reason) => new ClerkError("leaseLost", `Lease ${id} is lost: ${reason}`),
    });
    this.id = id;
    this.ttlMs = ttlMs;
  }
}

/** Whether a lease had not ended, as a call about it tells. */
async function wasThere(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (error instanceof ClerkError && error.code === "unknownLease") return false;
    throw error;
  }
}
