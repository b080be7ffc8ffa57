/**
 * Renews a lease in the background while it is held. The lease either belongs to a lock, or has keys attached to it.
 *
 * The holder measures the lease with its own clock, starting from when it sent the last successful renewal. The lease
 * therefore expires for the holder before it expires in the cluster, as long as the clocks run at about the same rate.
 *
 * A lease is *lost* if it ends before the holder releases it: it has expired or was revoked, a renewal has failed,
 * or its client was closed, or that client's server if it has no port. Closing releases nothing, because the work that
 * needs the lease may still be running.
 *
 * @module
 */
import { checks } from "../checks.ts";
import { ClerkError, isReplaced } from "../errors.ts";
import { Internals } from "../internals.ts";
import { closedError, type Lifetime, whenGone } from "../lifetime.ts";
import type { CallOptions, InternalCallOptions } from "../options.ts";
import type { RenewalRounds } from "./renewal_rounds.ts";
import type { Clock, Timer } from "../../../raft/common/ports/clock.ts";
import { Closing } from "../../../raft/common/async/closing.ts";

/** A lease is renewed once this fraction of its duration has passed. The remaining time is left for retries. */
export const renewalShare = 1 / 3;

/** A renewal may be early by this fraction of the time between two renewals, to share a request with others. */
export const earlyShare = 1 / 3;

/** The delay before retrying a renewal whose outcome is unknown, in milliseconds. */
const retryMs = 20;

/**
 * The holder treats its lease as expired this many milliseconds early. Cluster time is rounded to whole milliseconds, so
 * the cluster may end a lease that much too soon; see `roundingMs` in `raft/node/proposals/timestamps.ts`.
 */
const marginMs = 2;

/** Why a lease is lost when its client closes. */
export const closedReason = "its client was closed";

/** The part of a client's core that renews its leases. */
interface RenewingCore {
  readonly clock: Clock;
  readonly lifetime: Lifetime;
  readonly renewalRounds: RenewalRounds;
}

interface RenewedLeaseOptions {
  readonly core: RenewingCore;
  /** The lock that the lease belongs to, if any. */
  readonly lock?: string;
  /** The duration of the lease, in milliseconds. Each renewal restarts it. */
  readonly durationMs: number;
  /** When the request for the lease was sent, in monotonic milliseconds. */
  readonly sentAtMs: number;
  /** Renews the lease; returns false if it is no longer alive. */
  readonly renew: (options: InternalCallOptions) => Promise<boolean>;
  /** Releases the lease; returns false if it was no longer alive. */
  readonly end: (options: InternalCallOptions) => Promise<boolean>;
  /** Creates the error that {@link RenewedLease.signal} is aborted with. */
  readonly lost: (reason: string) => ClerkError;
}

/** What Balsa's own holders can do with a {@link RenewedLease}. */
interface RenewalControls {
  /** Called after each renewal. */
  onRenewal: (() => void) | null;
  /** Stops the renewals without releasing the lease. */
  stop(): void;
}

export const renewalControls: Internals<RenewedLease, RenewalControls> = new Internals("lease");

/** A held lease. It is renewed until it is released or lost. */
export abstract class RenewedLease implements AsyncDisposable {
  readonly #options: RenewedLeaseOptions;
  readonly #lost = new AbortController();
  /** When the lease expires unless it is renewed, in monotonic milliseconds. */
  #expiresAtMs: number;
  #timer: Timer | null = null;
  #isReleased = false;
  #wasHeldAtClose = false;
  #leaveClient = (): void => {};
  readonly #leaveServer: (() => void) | undefined;
  readonly #closing = new Closing();
  readonly #controls: RenewalControls = { onRenewal: null, stop: () => this.#stopRenewing() };

  /**
   * Starts renewing the lease.
   *
   * @internal
   */
  constructor(options: RenewedLeaseOptions) {
    this.#options = options;
    renewalControls.attach(this, this.#controls);
    this.#expiresAtMs = options.sentAtMs + options.durationMs;
    this.#renewAfter(options.sentAtMs, renewalShare * options.durationMs);
    this.#leaveServer = options.core.lifetime.server?.onGone(() => this.#lose("its server was closed"));
    this.#leaveClient = options.core.lifetime.onEnd(() => this.#onClose());
  }

  /** Whether the lease is still held, according to this client's clock. */
  get isHeld(): boolean {
    return !this.#hasEnded && this.remainingMs > marginMs;
  }

  /**
   * The milliseconds until the lease expires unless it is renewed, according to this client's clock. If the lease
   * belongs to a lock, another client may acquire the lock after that time, so the work that needs the lock must finish
   * earlier. The value keeps counting down after the lease is lost or released.
   */
  get remainingMs(): number {
    return Math.max(0, this.#expiresAtMs - this.#options.core.clock.monotonicMs());
  }

  /**
   * Aborted if the lease is lost before {@link release} is called, which includes closing its client. Any work that
   * relies on the lease must then stop. The cluster deletes any attached keys when the lease expires.
   */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /**
   * Releases the lease. Returns false if it was already lost or released. Rejects if the cluster does not answer in
   * time, and with "closed" if the client was closed while it held the lease.
   */
  async release(options: CallOptions = {}): Promise<boolean> {
    checks.call.assert("release()", options);
    if (this.#wasHeldAtClose && !this.#isReleased) {
      this.#isReleased = true;
      throw closedError("release the lock or lease");
    }
    if (this.#hasEnded) return false;
    this.#stopRenewing();
    const timeoutMs = this.remainingMs;
    const { end, core: { clock } } = this.#options;
    try {
      return timeoutMs > 0 && await end({ timeoutMs, ...options, sinceMs: clock.monotonicMs() });
    } catch (error) {
      if (isReplaced(error)) return false;
      throw error;
    }
  }

  #stopRenewing(): void {
    this.#isReleased = true;
    this.#stop();
  }

  /** Releases the lease. If the cluster does not answer, the lease is left to expire and no error is thrown. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.#closing.run(() => this.#dispose());
  }

  async #dispose(): Promise<void> {
    const bookkeeping: InternalCallOptions = { isBookkeeping: true };
    try {
      await this.release(bookkeeping);
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
    }
  }

  get #hasEnded(): boolean {
    return this.#isReleased || this.#lost.signal.aborted;
  }

  #renewAfter(sinceMs: number, delayMs: number): void {
    const schedule = { dueMs: sinceMs + delayMs, toleranceMs: earlyShare * delayMs, lock: this.#options.lock };
    this.#timer = this.#options.core.renewalRounds.join(schedule, () => void this.#renew());
  }

  async #renew(): Promise<void> {
    const { core: { clock, lifetime }, durationMs, renew } = this.#options;
    const sentAtMs = clock.monotonicMs();
    const timeoutMs = this.#expiresAtMs - sentAtMs;
    if (timeoutMs <= 0) return this.#lose("the lease has expired");
    // Combining signals would be much of the cost of a renewal.
    using gone = lifetime.server === undefined ? null : whenGone(lifetime.server);
    try {
      const isHeld = await renew({ timeoutMs, signal: gone?.signal, isBookkeeping: true });
      if (this.#hasEnded) return;
      if (!isHeld) {
        this.#expiresAtMs = -Infinity;
        return this.#lose("the lease expired before it could be renewed");
      }
      this.#expiresAtMs = sentAtMs + durationMs;
      this.#renewAfter(sentAtMs, renewalShare * durationMs);
      this.#controls.onRenewal?.();
    } catch (error) {
      // The other cluster does not know the lease, and may already have granted the lock to another client.
      if (isReplaced(error)) this.#expiresAtMs = -Infinity;
      if (this.#hasEnded) return;
      // The Clerk's session can expire, for example when the servers' clocks jump forward. The renewal then fails
      // early, with the code "unknown". The lease may still be alive, so retry while there is time left.
      if (error instanceof ClerkError && error.code === "unknown" && this.remainingMs > retryMs) {
        this.#renewAfter(clock.monotonicMs(), retryMs);
      } else this.#lose(error instanceof Error ? error.message : String(error));
    }
  }

  #onClose(): void {
    this.#wasHeldAtClose = true;
    this.#lose(closedReason);
  }

  #lose(reason: string): void {
    this.#stop();
    this.#lost.abort(this.#options.lost(reason));
  }

  #stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#leaveClient();
    this.#leaveServer?.();
  }
}

/** The part of a Clerk that a lease uses. */
interface LeaseClerk {
  keepLeaseAlive(lease: number, options?: CallOptions): Promise<void>;
  revokeLease(lease: number, options?: CallOptions): Promise<number>;
}

/**
 * A lease from `Clerk.lease`. Keys that are attached to the lease exist as long as it is held. {@link release} deletes
 * them.
 */
export class HeldLease extends RenewedLease {
  /** The lease's id. Pass it to `Clerk.put` as the `lease` option. */
  readonly id: number;
  /** How long the lease lasts without a renewal, in milliseconds. */
  readonly ttlMs: number;

  /**
   * Created by `Clerk.lease`. `sentAtMs` is when the lease was requested, in monotonic milliseconds.
   *
   * @internal
   */
  constructor(clerk: LeaseClerk, core: RenewingCore, id: number, ttlMs: number, sentAtMs: number) {
    super({
      core,
      durationMs: ttlMs,
      sentAtMs,
      renew: (options) => wasAlive(clerk.keepLeaseAlive(id, options)),
      end: (options) => wasAlive(clerk.revokeLease(id, options)),
      lost: (reason) => new ClerkError("leaseLost", `Lease ${id} is lost: ${reason}`),
    });
    this.id = id;
    this.ttlMs = ttlMs;
  }
}

/** Awaits a call that renews or revokes a lease. Returns false if the call fails with "unknownLease". */
async function wasAlive(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (error instanceof ClerkError && error.code === "unknownLease") return false;
    throw error;
  }
}
