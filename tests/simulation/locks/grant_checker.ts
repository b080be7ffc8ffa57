/**
 * Checks each grant of a lock against the commands in the log. The checker shares no code with the store's lock table.
 *
 * @module
 */
import { KvMachine } from "../../../kv/machine/machine.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import type { CommandContext } from "../../../raft/rsm/service/served_machine.ts";
import type { Counters } from "../reports/counters.ts";
import type { Operated } from "../checks/monitor.ts";
import { Violation } from "../checks/violation.ts";

/** Observes one lock on all replicas, until the checker is disposed of. */
export class GrantChecker implements Disposable {
  readonly #name: string;
  readonly #counters: Counters;
  readonly #apply = KvMachine.prototype.apply;
  /**
   * The waiters, by ticket (the number that gives a waiter's place in the queue). A waiter's lease cannot expire before
   * `aliveUntilMs`, which is in cluster time, the clock formed by the log's timestamps.
   */
  readonly #waiters = new Map<number, { readonly leaseMs: number; aliveUntilMs: number }>();
  /** The holder's fencing token after each command (0 if the lock is free), keyed by the command's sequence number. */
  readonly #tokenAfter = new Map<number, number>();
  #latestToken = 0;
  /** Cluster time of the last command. */
  #lastMs = 0;

  constructor(name: string, counters: Counters, onViolation: (violation: Violation) => void) {
    this.#name = name;
    this.#counters = counters;
    const apply = this.#apply;
    const check = this.#check.bind(this);
    KvMachine.prototype.apply = function (operation: Operation, context: CommandContext): Outcome {
      const previousMs = this.state.clusterTimeMs;
      const outcome = apply.call(this, operation, context);
      const violation = check({ store: this, operation, context, outcome, previousMs });
      if (violation !== null) onViolation(violation);
      return outcome;
    };
  }

  [Symbol.dispose](): void {
    KvMachine.prototype.apply = this.#apply;
  }

  #check({ store, operation, context, outcome, previousMs }: Operated): Violation | null {
    const { sequence, clusterTimeMs } = context;
    const { token = 0, ticket = 0 } = store.state.locks.held(this.#name, clusterTimeMs) ?? {};
    const known = this.#tokenAfter.get(sequence);
    if (known !== undefined) {
      const text = `after command ${sequence}, the lock has token ${known} on one replica and ${token} on another`;
      return known === token ? null : new Violation("mutual-exclusion", text);
    }
    this.#tokenAfter.set(sequence, token);
    // When a wall clock jumps, cluster time jumps too, and the store postpones all leases by that amount. Do the same
    // here: `previousMs` is the time of the last command plus any such jumps since then.
    for (const waiter of this.#waiters.values()) waiter.aliveUntilMs += previousMs - this.#lastMs;
    this.#lastMs = clusterTimeMs;
    this.#track(operation, outcome, clusterTimeMs);
    if (token === 0 || token === this.#latestToken) return null;
    if (token !== sequence) {
      return new Violation("mutual-exclusion", `command ${sequence} granted the lock under token ${token}`);
    }
    this.#latestToken = token;
    this.#waiters.delete(ticket);
    if (operation.kind === "releaseLock") this.#counters.add("lock passed on by a release");
    if (operation.kind === "grantLock") this.#counters.add("lock passed on after its holder expired");
    for (const [earlier, { aliveUntilMs }] of this.#waiters) {
      if (ticket !== 0 && earlier > ticket) break;
      if (clusterTimeMs < aliveUntilMs) {
        const winner = ticket === 0 ? "a polling client" : `waiter ${ticket}`;
        return new Violation("lock-queue", `${winner} overtook waiter ${earlier} in command ${sequence}`);
      }
      this.#waiters.delete(earlier);
      this.#counters.add("expired lock waiter skipped");
    }
    return null;
  }

  #track(operation: Operation, outcome: Outcome, nowMs: number): void {
    if (typeof outcome !== "number") return;
    if (operation.kind === "enqueueLock") {
      this.#waiters.set(outcome, { leaseMs: operation.leaseMs, aliveUntilMs: nowMs + operation.leaseMs });
    } else if (operation.kind === "renewLockWaiter") {
      const waiter = this.#waiters.get(operation.ticket);
      if (waiter !== undefined) waiter.aliveUntilMs = nowMs + waiter.leaseMs;
    } else if (operation.kind === "dequeueLock") {
      this.#waiters.delete(operation.ticket);
      this.#counters.add("lock waiter left the queue");
    }
  }
}
