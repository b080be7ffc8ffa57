/**
 * Leases in a sharded store.
 *
 * @module
 */
import { checks } from "../../client/checks.ts";
import { ClerkError } from "../../client/errors.ts";
import { Internals } from "../../client/internals.ts";
import { closedError } from "../../client/lifetime.ts";
import type { CallOptions, LeaseOptions } from "../../client/options.ts";
import { closedReason, type HeldLease, renewalControls } from "../../client/leases/renewed_lease.ts";
import { type Operation, stepsOf, unwrapped } from "../../operations/mod.ts";
import type { Step } from "../../operations/steps.ts";

/** Options of a {@link ShardsLease}. */
export interface ShardsLeaseOptions {
  /** The id that callers of the `ShardClerk` use. */
  readonly id: number;
  /** The time to live, in milliseconds: how long the lease lasts without a renewal. */
  readonly ttlMs: number;
  /** Grants a lease in one shard. That lease is renewed in the background. */
  readonly grant: (shard: number, options: LeaseOptions) => Promise<HeldLease>;
  /** Called once, when the lease is released or lost. */
  readonly onEnded: () => void;
}

/** How a `ShardClerk` handles the per-shard leases of a {@link ShardsLease}. */
export interface LeaseParts {
  /** Returns the id of the lease at a shard, granting it there if needed; null if the lease is no longer held. */
  idAt(shard: number, options: CallOptions): Promise<number | null>;
  /** Reports the lease as lost because its client was closed, and leaves it to expire at all shards. */
  abandon(): void;
}

export const leaseParts: Internals<ShardsLease, LeaseParts> = new Internals("shardsLease");

/**
 * A lease in a sharded store; see `ShardClerk.lease`. Keys that are attached to the lease exist as long as it is held.
 *
 * It consists of a separate lease in each shard that has attached keys. A shard's lease is granted when the first key
 * in that shard is attached. These per-shard leases are all renewed, are released together, and move with their shards.
 * If a group is declared permanently failed (`ShardController.giveUp`), its shards may lose data, including their
 * leases. When one per-shard lease is lost, the client releases all the others.
 */
export class ShardsLease implements AsyncDisposable {
  /**
   * The id to pass as the `lease` option of `ShardClerk.put`. It is valid only for the client that created the lease.
   */
  readonly id: number;
  /** The time to live, in milliseconds: how long the lease lasts without a renewal. */
  readonly ttlMs: number;
  readonly #options: ShardsLeaseOptions;
  /** The per-shard leases, keyed by shard number. */
  readonly #leases = new Map<number, HeldLease>();
  readonly #lost = new AbortController();
  #hasEnded = false;
  #wasHeldAtClose = false;

  /** Called by `ShardClerk.lease`. */
  constructor(options: ShardsLeaseOptions) {
    this.id = options.id;
    this.ttlMs = options.ttlMs;
    this.#options = options;
    leaseParts.attach(this, { idAt: (shard, limits) => this.#idAt(shard, limits), abandon: () => this.#abandon() });
  }

  /** Whether the lease is still held at all shards, by this client's clock. */
  get isHeld(): boolean {
    return !this.#hasEnded && [...this.#leases.values()].every(({ isHeld }) => isHeld);
  }

  /** Aborted when the lease is lost before {@link release}: its keys are deleted, or soon will be. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /**
   * Revokes the lease and deletes its keys. Returns false if it was already lost. Rejects if a shard does not respond
   * in time, and with "closed" if the client was closed while it held the lease.
   */
  async release(options: CallOptions = {}): Promise<boolean> {
    checks.call.assert("release()", options);
    if (this.#wasHeldAtClose) {
      this.#wasHeldAtClose = false;
      throw closedError("release the lease");
    }
    const { isHeld } = this;
    this.#end();
    const results = await Promise.all([...this.#leases.values()].map((lease) => lease.release(options)));
    return isHeld && results.every((wasHeld) => wasHeld);
  }

  /** Releases the lease. Does not fail if a shard is unreachable: the lease there simply expires. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#end();
    await Promise.all([...this.#leases.values()].map((lease) => lease[Symbol.asyncDispose]()));
  }

  async #idAt(shard: number, options: CallOptions): Promise<number | null> {
    if (!this.isHeld) return null;
    const known = this.#leases.get(shard);
    if (known !== undefined) return known.id;
    const lease = await this.#options.grant(shard, { ...options, ttlMs: this.ttlMs });
    const first = this.#leases.get(shard);
    if (first === undefined && this.isHeld) {
      this.#leases.set(shard, lease);
      lease.signal.addEventListener("abort", () => {
        const { reason } = lease.signal;
        this.#lose(`The lease is lost at shard ${shard}: ${reason instanceof Error ? reason.message : reason}`, reason);
      }, { once: true });
      return lease.id;
    }
    // A concurrent call has already granted a lease in this shard, or this lease was released or lost in the meantime.
    void lease[Symbol.asyncDispose]();
    return first?.id ?? null;
  }

  #abandon(): void {
    this.#wasHeldAtClose = true;
    this.#end();
    for (const lease of this.#leases.values()) renewalControls.of(lease).stop();
    this.#lost.abort(new ClerkError("leaseLost", `The lease is lost: ${closedReason}`));
  }

  /** Reports the lease as lost, and releases it at all shards. */
  #lose(message: string, cause: unknown): void {
    if (this.#hasEnded) return;
    this.#lost.abort(new ClerkError("leaseLost", message, { cause }));
    void this[Symbol.asyncDispose]();
  }

  #end(): void {
    this.#hasEnded = true;
    this.#options.onEnded();
  }
}

/** Returns the ids of all leases in an operation. */
export function leasesOf(operation: Operation): readonly number[] {
  const inner = unwrapped(operation);
  if (inner.kind === "putWithLease") return [inner.lease];
  return stepsOf(inner).flatMap((step) => step.kind === "putWithLease" ? [step.lease] : []);
}

/** Returns a copy of the operation with its lease ids replaced. */
export function withLeases(operation: Operation, ids: ReadonlyMap<number, number>): Operation {
  const changed = <Item extends Operation | Step>(item: Item): Item => {
    switch (item.kind) {
      case "putWithLease":
        return { ...item, lease: ids.get(item.lease) ?? item.lease };
      case "transaction":
      case "txn":
        return { ...item, then: item.then.map(changed), else: item.else.map(changed) };
      case "idempotent":
        return { ...item, operations: item.operations.map(changed) };
      default:
        return item;
    }
  };
  return changed(operation);
}
