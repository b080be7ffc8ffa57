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

const expiredMessage =
  "its session has expired, because it was idle for too long or the cluster lacked memory for its results";

/**
 * One session. It assigns a serial number to each command of a batch. The cluster keeps each command's result under that
 * number, so that it can answer a retry without executing the command again.
 */
export class ClientSession {
  readonly id: number;
  #nextSerial = 1;
  /**
   * The batches, in serial number order. All batches before #first are complete. Later batches may also be complete.
   */
  #batches: Batch[] = [];
  #first = 0;

  /** `id` is the id that the cluster assigned. */
  constructor(id: number) {
    this.id = id;
  }

  /** The lowest serial number whose result is still needed. The client has the results of all lower serial numbers. */
  get lowestSerial(): number {
    return this.#batches[this.#first]?.firstSerial ?? this.#nextSerial;
  }

  /** Whether `count` more commands can be sent without exceeding `limit` outstanding commands. */
  hasCapacityFor(count: number, limit: number): boolean {
    return this.#nextSerial + count - this.lowestSerial <= limit;
  }

  /** Assigns the next serial numbers to a batch. */
  assignSerials(batch: Batch): void {
    batch.joinedSession(this.id, this.#nextSerial);
    this.#nextSerial += batch.calls.length;
    this.#batches.push(batch);
  }

  /**
   * Marks a batch as complete, which means that its results are no longer needed. If some of its calls will be retried,
   * `rest` holds them as new batches, which replace `batch` in the list.
   */
  complete(batch: Batch, rest: readonly Batch[] = []): void {
    batch.completed();
    if (rest.length > 0) this.#batches.splice(this.#batches.indexOf(batch), 1, ...rest);
    while (this.#batches[this.#first]?.isComplete === true) this.#first++;
    // Drop the completed batches as soon as they make up half of the array. They still reference their commands, and
    // keeping them for longer makes garbage collection take 20% of the running time.
    if (2 * this.#first < this.#batches.length) return;
    this.#batches = this.#batches.slice(this.#first);
    this.#first = 0;
  }
}

/** The successive sessions of one client. It does no I/O. */
export class SessionManager {
  /** The session; null until one is open. */
  current: ClientSession | null = null;
  /** Whether a request for a session is in flight. */
  #isOpening = false;
  readonly #isEnabled: boolean;

  /** `isEnabled` is the option `sessions`. */
  constructor(isEnabled: boolean) {
    this.#isEnabled = isEnabled;
  }

  /** Whether the client must request a session before it can send commands. */
  get needsOpening(): boolean {
    return this.current === null && !this.#isOpening;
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
    this.current = new ClientSession(id);
  }

  /** Gives a batch serial numbers in this session, if it needs and lacks them. Returns false if it must wait. */
  ensureSerials(batch: Batch): boolean {
    if (batch.kind !== "commands" || !this.#isEnabled) return true;
    const session = this.current;
    if (session === null) return false;
    if (batch.session === session.id) return true;
    if (!session.hasCapacityFor(batch.calls.length, maxOutstanding)) return false;
    session.assignSerials(batch);
    return true;
  }

  /** Handles the reply that a batch's session has expired. Returns whether the batch may be retried in a new one. */
  expired(batch: Batch): boolean {
    if (batch.session === this.current?.id) this.current = null;
    if (batch.mayHaveRun) failExpired(batch);
    else batch.leftSession();
    return !batch.mayHaveRun;
  }

  /** Fails a batch that may have run in a lost session: the cluster no longer knows whether it did. */
  failIfOrphaned(batch: Batch): void {
    const hasLostSession = batch.session !== 0 && batch.session !== this.current?.id;
    if (batch.mayHaveRun && hasLostSession) failExpired(batch);
  }

  /** Lets the cluster discard a batch's results, except those of `rest`, which will be retried. */
  complete(batch: Batch, rest: readonly Batch[]): void {
    if (batch.session !== 0 && batch.session === this.current?.id) this.current.complete(batch, rest);
    batch.completed();
  }

  /** Forgets the session without closing it. */
  abandon(): void {
    this.current = null;
  }
}

function failExpired(batch: Batch): void {
  batch.fail("expired", expiredMessage);
  batch.completed();
}
