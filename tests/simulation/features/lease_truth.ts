/**
 * A reference model of leases and their attached keys. Replicas are compared with the model after each command. The
 * model covers only the calls that `leases.ts` makes.
 *
 * @module
 */
import type { Outcome } from "../../../kv/state/store.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { KeyWrite, WriteStep } from "../../../kv/operations/steps.ts";
import type { KvMachine } from "../../../kv/machine/machine.ts";
import type { Operated } from "../checks/monitor.ts";

interface TrueLease {
  readonly ttlMs: number;
  /** When the lease expires, in cluster time (the clock formed by the timestamps of log entries). */
  endMs: number;
  /** Whether keys outside the tracked prefix are also attached to the lease. If so, the key count is unknown. */
  isShared: boolean;
}

/** A key's value and the lease it is attached to (0 for none). */
interface TrueKey {
  readonly value: string;
  readonly lease: number;
}

/** The expected outcome of a write. Null if any outcome is acceptable. */
type Expected = Outcome | null;

const unknownLease: Outcome = { kind: "failed", reason: "unknownLease" };

/** The reference model. It checks each command on the first replica that executes the command. */
export class LeaseTruth {
  readonly #prefix: string;
  readonly #leases = new Map<number, TrueLease>();
  #keys = new Map<string, TrueKey>();
  #lastIndex = 0;
  #lastMs = 0;
  /** Number of keys deleted because their lease expired. */
  expiredKeys = 0;

  /** Tracks the keys with this prefix. */
  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  /** Checks an operation that a store has just executed. Returns the problem, or null. */
  executed({ store, operation, context, outcome, previousMs }: Operated): string | null {
    const { sequence, clusterTimeMs: nowMs } = context;
    if (sequence <= this.#lastIndex) return null;
    this.#lastIndex = sequence;
    // If a wall clock jumps, cluster time jumps too, and the store postpones all expiry times by the size of the jump.
    // Do the same here. The size is taken on trust, because the clients in `leases.ts` check how long leases last.
    for (const lease of this.#leases.values()) lease.endMs += previousMs - this.#lastMs;
    this.#lastMs = nowMs;
    if (operation.kind === "expireLeases") {
      const ended = [...this.#leases].filter(([, { endMs }]) => nowMs >= endMs).map(([id]) => id);
      const isShared = ended.some((id) => this.#leases.get(id)?.isShared);
      const number = ended.reduce((sum, id) => sum + this.#end(id), 0);
      this.expiredKeys += number;
      const problem = isShared ? null : difference(number, outcome);
      if (problem !== null) return `command ${sequence} expires leases ${ended.join(", ")}; its result ${problem}`;
      return this.#compare(store, sequence, nowMs);
    }
    const expected = this.#execute(operation, sequence, nowMs);
    if (expected === undefined) return null;
    const problem = expected === null ? null : difference(expected, outcome);
    if (problem !== null) return `the result of command ${sequence}, ${JSON.stringify(operation)}, ${problem}`;
    return this.#compare(store, sequence, nowMs);
  }

  /** Applies an operation to the model and returns the expected outcome, or undefined if leases are not involved. */
  #execute(operation: Operation, index: number, nowMs: number): Expected | undefined {
    switch (operation.kind) {
      case "grantLease":
        this.#leases.set(index, { ttlMs: operation.ttlMs, endMs: nowMs + operation.ttlMs, isShared: false });
        return index;
      case "keepLeaseAlive": {
        const lease = this.#alive(operation.lease, nowMs);
        if (lease === undefined) return unknownLease;
        lease.endMs = nowMs + lease.ttlMs;
        return 0;
      }
      case "revokeLease":
        if (this.#alive(operation.lease, nowMs) === undefined) return unknownLease;
        return this.#end(operation.lease);
      case "transaction":
        return this.#transact(operation.then as readonly KeyWrite[], nowMs);
      case "put":
      case "append":
      case "delete":
      case "putWithLease":
        if (!operation.key.startsWith(this.#prefix)) return this.#shared(operation);
        return this.#write(operation, nowMs) ? null : unknownLease;
      default:
        return undefined;
    }
  }

  /** Handles a write to an untracked key. If the write attaches the key to a lease, marks that lease as shared. */
  #shared(write: WriteStep): undefined {
    const lease = write.kind === "putWithLease" ? this.#leases.get(write.lease) : undefined;
    if (lease !== undefined) lease.isShared = true;
  }

  #transact(writes: readonly KeyWrite[], nowMs: number): Expected | undefined {
    if (!writes.some(({ key }) => key.startsWith(this.#prefix))) return undefined;
    const before = new Map(this.#keys);
    for (const [position, write] of writes.entries()) {
      if (this.#write(write, nowMs)) continue;
      this.#keys = before;
      return { kind: "operationFailed", position, reason: "unknownLease" };
    }
    return 1;
  }

  /** Writes a key. Returns false if the write names a lease that has expired or does not exist. */
  #write(write: Extract<WriteStep, Pick<KeyWrite, "kind">>, nowMs: number): boolean {
    const before = this.#keys.get(write.key) ?? { value: "", lease: 0 };
    switch (write.kind) {
      case "put":
        this.#keys.set(write.key, { value: String(write.value), lease: 0 });
        return true;
      case "append":
        this.#keys.set(write.key, { ...before, value: before.value + String(write.value) });
        return true;
      case "delete":
        this.#keys.delete(write.key);
        return true;
      case "putWithLease":
        if (this.#alive(write.lease, nowMs) === undefined) return false;
        this.#keys.set(write.key, { value: String(write.value), lease: write.lease });
        return true;
      case "increment":
        return true;
      case "putWithTtl":
        throw new Error(`Cannot model the TTL of ${write.key}: the lease workload writes no keys with a TTL`);
    }
  }

  #alive(id: number, nowMs: number): TrueLease | undefined {
    const lease = this.#leases.get(id);
    return lease !== undefined && nowMs < lease.endMs ? lease : undefined;
  }

  /** Removes a lease and its keys. Returns the number of keys. */
  #end(id: number): number {
    this.#leases.delete(id);
    const keys = [...this.#keys].filter(([, { lease }]) => lease === id);
    for (const [key] of keys) this.#keys.delete(key);
    return keys.length;
  }

  /** Describes how a machine differs from the model, or returns null. */
  #compare(machine: KvMachine, index: number, nowMs: number): string | null {
    const page = machine.query({
      kind: "range",
      prefix: this.#prefix,
      from: "",
      to: null,
      cursor: null,
      limit: 1_000,
      reverse: false,
      keysOnly: false,
    });
    const entries = "kind" in page && page.kind === "range" ? page.entries : [];
    const found = entries.map(({ key, value }) => `${key}=${value}`).join(" ");
    const wanted = [...this.#keys].map(([key, { value }]) => `${key}=${value}`).sort().join(" ");
    if (found !== wanted) return `after command ${index}, the keys are [${found}], and should be [${wanted}]`;
    for (const [id, { ttlMs, endMs, isShared }] of this.#leases) {
      if (isShared) continue;
      const keyCount = [...this.#keys.values()].filter(({ lease }) => lease === id).length;
      const found = machine.state.leases.alive(id, nowMs);
      const problem = difference(
        nowMs < endMs ? { ttlMs, endMs, keyCount } : null,
        found === null ? null : { ttlMs: found.ttlMs, endMs: found.expiresAtMs, keyCount: found.keyCount },
      );
      if (problem !== null) return `after command ${index}, lease ${id} ${problem}`;
    }
    return null;
  }
}

/** Describes the mismatch, or returns null if the values are equal. */
function difference(expected: unknown, found: unknown): string | null {
  const [wanted, text] = [JSON.stringify(expected), JSON.stringify(found)];
  return wanted === text ? null : `is ${text}, and should be ${wanted}`;
}
