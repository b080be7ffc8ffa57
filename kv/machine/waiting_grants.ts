/**
 * A client that waits for a lock sends a long-poll query. The server keeps that query here until the waiter is granted
 * the lock. A waiter is identified by its *ticket*, the number that it got when it joined the lock's queue.
 *
 * @module
 */
import { maxWaitingGrants } from "../limits.ts";
import type { KvAnswer } from "../operations/answers.ts";
import { answerOf, type KvQuery, type ReadableState } from "../operations/queries.ts";
import type { Clock } from "../../raft/common/ports/clock.ts";
import type { Waiter, Waiting } from "../../raft/rsm/service/served_machine.ts";
import { type LongPoll, LongPolls } from "../../raft/rsm/service/server/long_polls.ts";

/**
 * Holds `lockGrant` queries, and delegates all other queries to `others`. When a lock is granted, only the new holder's
 * queries are woken.
 */
export class WaitingGrants implements Waiting<KvQuery, KvAnswer> {
  readonly #state: ReadableState;
  readonly #polls: LongPolls;
  readonly #others: Waiting<KvQuery, KvAnswer>;
  /** The queries by ticket. No set is empty. A ticket has several queries if its client has reconnected. */
  readonly #byTicket = new Map<number, Set<LongPoll>>();

  constructor(state: ReadableState, clock: Clock, others: Waiting<KvQuery, KvAnswer>) {
    this.#state = state;
    this.#polls = new LongPolls(clock, () => maxWaitingGrants);
    this.#others = others;
    this.restored();
  }

  /** Call it when the lock table has been replaced. */
  restored(): void {
    this.#state.locks.onGranted = (ticket) => this.#byTicket.get(ticket)?.forEach((poll) => this.#polls.wake(poll));
    this.#polls.wakeAll();
  }

  /**
   * See {@link Waiting}. A replica applies only committed grants, so it is safe even for a lagging replica to report a
   * grant.
   */
  check(query: KvQuery): KvAnswer | null {
    if (query.kind !== "lockGrant") return this.#others.check(query);
    const answer = answerOf(this.#state, query);
    return "token" in answer && answer.token !== 0 ? answer : null;
  }

  /** See {@link Waiting}. */
  wait(query: KvQuery, waiter: Waiter<KvAnswer>): boolean {
    if (query.kind !== "lockGrant") return this.#others.wait(query, waiter);
    const { ticket } = query;
    const polls = this.#byTicket.get(ticket) ?? new Set<LongPoll>();
    const poll: LongPoll = {
      ...waiter,
      answer: (isClosing) => void waiter.answer(isClosing ? null : answerOf(this.#state, query)),
      release: () => {
        polls.delete(poll);
        if (polls.size === 0) this.#byTicket.delete(ticket);
      },
    };
    if (!this.#polls.hold(poll)) return false;
    this.#byTicket.set(ticket, polls.add(poll));
    return true;
  }

  /** See {@link Waiting}. */
  close(): void {
    this.#polls.close();
    this.#others.close();
  }
}
