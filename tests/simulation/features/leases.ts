/**
 * A workload of long and short leases, only some of which are kept alive. The clients that attach keys to the leases
 * are killed, paused and cut off. Four properties are checked:
 *
 * - Replicas handle leases and keys as the model in `lease_truth.ts` does.
 * - Once a client has seen that a lease has expired, no later call finds that lease alive. A key attached to a revoked
 *   lease is never read again.
 * - With accurate clocks, a lease does not expire early according to its holder's clock.
 * - With accurate clocks, keys are deleted soon after their lease expires, even if no client sends a request.
 *
 * @module
 */
import { ClerkError } from "../../../kv/client/errors.ts";
import { minLeaseMs } from "../../../kv/limits.ts";
import type { KeyWrite } from "../../../kv/operations/steps.ts";
import { Violation } from "../checks/violation.ts";
import type { FeatureClient, FeatureContext, FeatureWorkload } from "./feature_context.ts";
import { LeaseTruth } from "./lease_truth.ts";

const prefix = "lease/";
const keys = ["a", "b", "c", "d"].map((name) => prefix + name);

/** Lease TTLs, in milliseconds. */
const ttlsMs = [300, 1_000, 3_000];

/** Number of recent leases from which most calls pick their lease. */
const knownLeases = 4;

/** Once all faults are healed, all keys attached to a lease must be gone within this many milliseconds. */
const auditMs = 20_000;

/** A lease as clients know it. */
interface KnownLease {
  readonly id: number;
  readonly ttlMs: number;
  /** The simulation time until which the lease must last, unless it is revoked. */
  lastsUntilMs: number;
  /** Whether a client has observed that the lease is expired or revoked. */
  isOver: boolean;
  /** Whether a client has asked to revoke the lease. */
  isRevokeRequested: boolean;
  /** Whether the lease's keys are known to be gone. */
  isRevoked: boolean;
}

/** The lease workload. Each value begins with the id of its lease, or with 0 if it has no lease. Example: `12:3;`. */
export class LeasesWorkload implements FeatureWorkload {
  readonly #context: FeatureContext;
  readonly #truth = new LeaseTruth(prefix);
  readonly #leases: KnownLease[] = [];
  #nextValue = 1;

  constructor(context: FeatureContext) {
    this.#context = context;
    context.onExecuted((operated) => {
      const { expiredKeys } = this.#truth;
      const problem = this.#truth.executed(operated);
      context.counters.add("key deleted with its lease", this.#truth.expiredKeys - expiredKeys);
      if (problem !== null) this.#violated(problem);
    });
  }

  /** See {@link FeatureWorkload.turn}. */
  async turn(client: FeatureClient): Promise<void> {
    const { clerk, random } = client;
    const key = random.pick(keys);
    const drawn = random.next();
    const lease = this.#leases.slice(-knownLeases)[random.integer(knownLeases)];
    if (lease === undefined || drawn < 0.15) await this.#grant(client);
    else if (drawn < 0.25) await this.#hold(client);
    else if (drawn < 0.45) await this.#use(lease, () => clerk.put(key, this.#value(lease.id), { lease: lease.id }));
    else if (drawn < 0.52) await this.#use(lease, () => clerk.transaction({ then: this.#drawWrites(client, lease) }));
    else if (drawn < 0.7) await this.#keepAlive(client, lease);
    else if (drawn < 0.75) await this.#revoke(client, lease);
    else if (drawn < 0.83) await this.#timeToLive(client, lease);
    else if (drawn < 0.87) await clerk.put(key, this.#value(0));
    else if (drawn < 0.91) await clerk.append(key, this.#value(0));
    else if (drawn < 0.93) await clerk.delete(key);
    else await this.#get(client, key);
  }

  /** See {@link FeatureWorkload.audit}. */
  async audit(client: FeatureClient): Promise<void> {
    const { clerk, sleep } = client;
    await renewTooLate(client);
    if (!this.#context.hasAccurateClocks) return;
    const untilMs = this.#context.simulation.nowMs + auditMs;
    for (;;) {
      const { entries } = await clerk.range({ prefix });
      const tied = entries.filter(({ value }) => leaseOf(value) !== 0);
      if (tied.length === 0) return;
      if (this.#context.simulation.nowMs > untilMs) {
        throw new Violation("lease", `keys still exist long after their leases expired: ${JSON.stringify(tied)}`);
      }
      await sleep(500);
    }
  }

  /** See {@link FeatureWorkload.problem}. This workload reports violations immediately. */
  problem(): null {
    return null;
  }

  async #grant({ clerk, random }: FeatureClient): Promise<void> {
    const ttlMs = random.pick(ttlsMs);
    const sentAtMs = this.#nowMs;
    this.#leases.push(knownLease(await clerk.grantLease(ttlMs), ttlMs, sentAtMs));
  }

  /**
   * Uses a lease in the typical way: keeps it alive in the background and finally releases it. No other client uses the
   * key.
   */
  async #hold(client: FeatureClient): Promise<void> {
    const { clerk, random, number } = client;
    const ttlMs = random.pick(ttlsMs);
    const sentAtMs = this.#nowMs;
    const held = await clerk.lease({ ttlMs });
    // The lease is hidden from the other clients, so that none of them revokes it.
    const lease = knownLease(held.id, ttlMs, sentAtMs);
    const key = `${prefix}held${number}`;
    const value = this.#value(held.id);
    try {
      await this.#use(lease, () => clerk.put(key, value, { lease: held.id }));
      for (let count = 1 + random.integer(3); count > 0 && held.isHeld; count--) {
        await client.sleep(random.between(0, 2 * ttlMs));
        const found = await clerk.get(key);
        if (found !== value && held.isHeld && this.#context.hasAccurateClocks) {
          this.#violated(
            `${client.name} put ${value} with lease ${held.id} and still holds that lease, but read ${found}`,
          );
        }
      }
    } finally {
      lease.isRevokeRequested = true;
      lease.isRevoked = await held.release().catch((error) => {
        if (error instanceof ClerkError) return false;
        throw error;
      });
      if (!lease.isRevoked) this.#context.counters.add("lease lost by its holder");
    }
    const found = await clerk.get(key);
    if (lease.isRevoked && found === value) this.#violated(`${value} was read after its lease was released`);
  }

  async #keepAlive({ clerk }: FeatureClient, lease: KnownLease): Promise<void> {
    const sentAtMs = this.#nowMs;
    await this.#use(lease, () => clerk.keepLeaseAlive(lease.id));
    lease.lastsUntilMs = Math.max(lease.lastsUntilMs, sentAtMs + lease.ttlMs);
  }

  async #revoke({ clerk }: FeatureClient, lease: KnownLease): Promise<void> {
    lease.isRevokeRequested = true;
    await this.#use(lease, () => clerk.revokeLease(lease.id));
    lease.isOver = lease.isRevoked = true;
  }

  async #timeToLive({ clerk }: FeatureClient, lease: KnownLease): Promise<void> {
    const wasOver = lease.isOver;
    const state = await clerk.timeToLive(lease.id);
    if (state !== null && wasOver) {
      this.#violated(`lease ${lease.id} had ended, but timeToLive then returned ${JSON.stringify(state)}`);
    }
    if (state !== null || !this.#context.hasAccurateClocks) return;
    this.#checkExpiry(lease);
    lease.isOver = true;
  }

  async #get({ clerk }: FeatureClient, key: string): Promise<void> {
    const revoked = new Set(this.#leases.filter(({ isRevoked }) => isRevoked).map(({ id }) => id));
    const value = await clerk.get(key);
    if (value !== null && revoked.has(leaseOf(value))) this.#violated(`${key} is ${value} after the lease was revoked`);
  }

  /** Makes a call that requires a live lease. */
  async #use<Result>(lease: KnownLease, call: () => Promise<Result>): Promise<Result> {
    const wasOver = lease.isOver;
    try {
      const result = await call();
      if (wasOver) this.#violated(`lease ${lease.id} had ended, but a later call that needs it succeeded`);
      return result;
    } catch (error) {
      if (error instanceof ClerkError && error.code === "unknownLease") {
        this.#context.counters.add("lease found expired");
        this.#checkExpiry(lease);
        lease.isOver = true;
      }
      throw error;
    }
  }

  /** Checks that an expired lease did not expire too early. */
  #checkExpiry(lease: KnownLease): void {
    if (!this.#context.hasAccurateClocks || lease.isRevokeRequested || this.#nowMs >= lease.lastsUntilMs) return;
    this.#violated(
      `lease ${lease.id} had ended by ${this.#nowMs} ms, but should have lasted until ${lease.lastsUntilMs} ms`,
    );
  }

  #drawWrites({ random }: FeatureClient, lease: KnownLease): KeyWrite[] {
    const first: KeyWrite = { kind: "put", key: random.pick(keys), value: this.#value(0) };
    const tied = keys.filter(() => random.chance(0.5)).concat(random.pick(keys)).map((key): KeyWrite => ({
      kind: "putWithLease",
      key,
      value: this.#value(lease.id),
      lease: lease.id,
    }));
    return random.chance(0.5) ? [first, ...tied] : tied;
  }

  #value(lease: number): string {
    return `${lease}:${this.#nextValue++};`;
  }

  /** The simulation time, rounded down to whole milliseconds like the nodes' clocks. */
  get #nowMs(): number {
    return Math.floor(this.#context.simulation.nowMs);
  }

  #violated(message: string): void {
    this.#context.onViolation(new Violation("lease", message));
  }
}

/**
 * Renews leases that have expired but are not removed yet, which random calls rarely do. They expire a millisecond
 * apart, so the leader is still removing the first when the others end. {@link LeaseTruth} checks the results.
 */
async function renewTooLate({ clerk, sleep }: FeatureClient): Promise<void> {
  const staggeredMs = Array.from({ length: 8 }, (_, at) => minLeaseMs + at);
  await Promise.all(staggeredMs.map(async (ttlMs) => {
    try {
      const lease = await clerk.grantLease(ttlMs);
      await sleep(ttlMs);
      await clerk.keepLeaseAlive(lease);
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
    }
  }));
}

/** Describes a granted lease that was requested at `sentAtMs`. */
function knownLease(id: number, ttlMs: number, sentAtMs: number): KnownLease {
  return { id, ttlMs, lastsUntilMs: sentAtMs + ttlMs, isOver: false, isRevokeRequested: false, isRevoked: false };
}

/** Returns the id of the lease that a value was put with, or 0 if it was put without a lease. */
function leaseOf(value: string | Uint8Array): number {
  return Number.parseInt(String(value), 10);
}
