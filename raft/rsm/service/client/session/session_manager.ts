/**
 * The client's half of exactly-once execution (thesis section 6.3): which session a batch belongs to.
 *
 * A batch *may have run* if it was sent, and then the reply was lost or reported an unknown outcome. This stays true
 * even if a server refuses a later attempt. Retrying such a batch is safe only in the same session, in which the cluster
 * deduplicates commands by their serial numbers.
 *
 * When a session expires, the batches that may have run fail with the outcome "unknown". The others move to a new
 * session.
 *
 * @module
 */
import { maxOutstanding } from "../../session_table.ts";
import type { Batch } from "../calls/calls.ts";
import { ClientSession } from "./client_session.ts";

const expiredMessage =
  "its session has expired, because it was idle for too long or the cluster lacked memory for its results";

/** The successive sessions of one client. It does no I/O. */
export class SessionManager {
  /** Whether a request for a session is in flight. */
  #isOpening = false;
  readonly #isEnabled: boolean;
  #current: ClientSession | null = null;

  /** `isEnabled` is the option `sessions`. */
  constructor(isEnabled: boolean) {
    this.#isEnabled = isEnabled;
  }

  /** The session; null until one is open. */
  get current(): ClientSession | null {
    return this.#current;
  }

  /** Whether the client must request a session before it can send commands. */
  get needsOpening(): boolean {
    return this.#current === null && !this.#isOpening;
  }

  /** Records that a request for a session was sent. */
  openRequestSent(): void {
    this.#isOpening = true;
  }

  /** Records that the request has ended, with or without a session. */
  openRequestEnded(): void {
    this.#isOpening = false;
  }

  /** Adopts a new session. */
  opened(id: number): void {
    this.#current = new ClientSession(id);
  }

  /** Gives a batch serial numbers in this session, if it needs and lacks them. Returns false if it must wait. */
  ensureSerials(batch: Batch): boolean {
    if (batch.kind !== "commands" || !this.#isEnabled) return true;
    const session = this.#current;
    if (session === null) return false;
    if (batch.session === session.id) return true;
    if (!session.hasCapacityFor(batch.calls.length, maxOutstanding)) return false;
    session.assignSerials(batch);
    return true;
  }

  /** Handles the reply that a batch's session has expired. Returns whether the batch may be retried in a new one. */
  expired(batch: Batch): boolean {
    if (batch.session === this.#current?.id) this.#current = null;
    if (batch.mayHaveRun) failExpired(batch);
    else batch.leftSession();
    return !batch.mayHaveRun;
  }

  /** Fails a batch that may have run in a lost session: the cluster no longer knows whether it did. */
  failIfOrphaned(batch: Batch): void {
    const hasLostSession = batch.session !== 0 && batch.session !== this.#current?.id;
    if (batch.mayHaveRun && hasLostSession) failExpired(batch);
  }

  /** Lets the cluster discard a batch's results, except those of `rest`, which will be retried. */
  complete(batch: Batch, rest: readonly Batch[]): void {
    if (batch.session !== 0 && batch.session === this.#current?.id) this.#current.complete(batch, rest);
    batch.completed();
  }

  /** Forgets the session without closing it. */
  abandon(): void {
    this.#current = null;
  }
}

function failExpired(batch: Batch): void {
  batch.fail("expired", expiredMessage);
  batch.completed();
}
