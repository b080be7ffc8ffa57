/**
 * A client that waits for a lock sends a long-poll query. The server keeps that query here until the waiter is granted
 * the lock. A waiter is identified by its *ticket*, the number that it got when it joined the lock's queue.
 *
 * @module
 */
import { maxWaitingGrants } from "../limits.ts";
import type { KvAnswer } from "../operations/answers.ts";
import { answerOf, type KvQuery, type ReadableState } from "../operations/queries.ts";
import type { Clock, Timer } from "../../raft/ports/clock.ts";
import type { Waiter, Waiting } from "../../raft/service/served_machine.ts";

interface HeldQuery {
  readonly query: Extract<KvQuery, { readonly kind: "lockGrant" }>;
  readonly waiter: Waiter<KvAnswer>;
  readonly timer: Timer;
}

/**
 * Holds `lockGrant` queries, and delegates all other queries to `others`. When a lock is granted, only the new holder's
 * queries are woken.
 */
export class WaitingGrants implements Waiting<KvQuery, KvAnswer> {
  readonly #state: ReadableState;
  readonly #clock: Clock;
  readonly #others: Waiting<KvQuery, KvAnswer>;
  /** The queries by ticket. No set is empty. A ticket has several queries if its client has reconnected. */
  readonly #byTicket = new Map<number, Set<HeldQuery>>();
  #count = 0;

  constructor(state: ReadableState, clock: Clock, others: Waiting<KvQuery, KvAnswer>) {
    this.#state = state;
    this.#clock = clock;
    this.#others = others;
    this.restored();
  }

  /** Call it when the lock table has been replaced. */
  restored(): void {
    this.#state.locks.onGranted = (ticket) => this.#wake(ticket);
    for (const ticket of this.#byTicket.keys()) this.#wake(ticket);
  }

  /**
   * See {@link Waiting}. A replica applies only committed grants, so it is safe even for a lagging replica to report a
   * grant.
   */
  look(query: KvQuery): KvAnswer | null {
    if (query.kind !== "lockGrant") return this.#others.look(query);
    const answer = answerOf(this.#state, query);
    return "token" in answer && answer.token !== 0 ? answer : null;
  }

  /** See {@link Waiting}. */
  wait(query: KvQuery, waiter: Waiter<KvAnswer>): boolean {
    if (query.kind !== "lockGrant") return this.#others.wait(query, waiter);
    if (this.#count >= maxWaitingGrants) return false;
    const timer = this.#clock.after(waiter.waitMs, () => this.#answer(held, answerOf(this.#state, query)));
    const held: HeldQuery = { query, waiter, timer };
    this.#byTicket.set(query.ticket, (this.#byTicket.get(query.ticket) ?? new Set<HeldQuery>()).add(held));
    this.#count++;
    return true;
  }

  /** See {@link Waiting}. */
  close(): void {
    for (const queries of this.#byTicket.values()) for (const held of queries) this.#answer(held, null);
    this.#others.close();
  }

  #wake(ticket: number): void {
    const queries = this.#byTicket.get(ticket);
    if (queries === undefined) return;
    // Reply after the current command or restore has finished.
    queueMicrotask(() => {
      for (const held of queries) this.#answer(held, answerOf(this.#state, held.query));
    });
  }

  #answer(held: HeldQuery, answer: KvAnswer | null): void {
    const queries = this.#byTicket.get(held.query.ticket);
    queries?.delete(held);
    if (queries?.size === 0) this.#byTicket.delete(held.query.ticket);
    this.#count--;
    held.timer.cancel();
    held.waiter.answer(answer);
  }
}
