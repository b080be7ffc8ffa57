/**
 * The client's half of exactly-once execution (thesis section 6.3): which session a batch belongs to.
 *
 * A batch *may have run* if it was sent, and then the reply was lost or reported an unknown outcome. This stays true
 * even if a server refuses a later attempt. Retrying such a batch is safe only in the same session, in which the cluster
 * deduplicates commands by their serial numbers.
 *
 * A session is lost when it expires, or when another cluster appears at the same addresses (`cluster_scope.ts`). The
 * batches that may have run then fail with the outcome "unknown". The others move to a new session.
 *
 * @module
 */
import { maxOutstanding } from "../../session_table.ts";
import type { Batch } from "../calls/calls.ts";
import { ClientSession } from "./client_session.ts";
import type { ServerCluster } from "../../../../wire/cluster_check.ts";
import { ClusterScope, replacedMessage } from "../contracts/cluster_scope.ts";

const expiredMessage =
  "its session has expired, because it was idle for too long or the cluster lacked memory for its results";

/** The successive sessions of one client. It does no I/O. */
export class SessionManager {
  /** Whether a request for a session is in flight. */
  #isOpening = false;
  readonly #isEnabled: boolean;
  #current: ClientSession | null = null;
  /** The cluster in which the session is valid. */
  #scope = new ClusterScope();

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

  /** Adopts a new session, unless the reply is a late one from a cluster that has since been replaced. */
  opened(server: ServerCluster, id: number): void {
    if (this.#scope.admits(server)) this.#current = new ClientSession(id);
  }

  /** Drops the session if `server` is in an unrelated cluster, where its id may belong to another client. */
  connected(server: ServerCluster, pendingBatches: () => readonly Batch[]): void {
    if (!this.#scope.admits(server)) {
      this.#scope = new ClusterScope();
      this.#current = null;
      for (const batch of pendingBatches()) leaveCluster(batch);
    }
    this.#scope.enter(server);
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

function leaveCluster(batch: Batch): void {
  batch.leftSession();
  const mayHaveRun = batch.mayHaveRun || batch.isInFlight;
  if (batch.kind === "commands" && mayHaveRun) batch.fail("expired", replacedMessage);
}

function failExpired(batch: Batch): void {
  batch.fail("expired", expiredMessage);
  batch.completed();
}
