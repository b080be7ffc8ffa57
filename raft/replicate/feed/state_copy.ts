/**
 * The copy of the state that a `connect()` client holds. A state's *id* is the id of the log entry that produced the
 * state. A *load* downloads the whole state in chunks.
 *
 * - The copy is always a state that the cluster once had. It is updated in only two ways. Either the client sends the
 *   copy's id to a node and applies the changes made since then, or the client completes a load. All chunks of a load
 *   must have the same id and must match the checksum. Within one cluster the copy never goes back in time.
 * - {@link StateCopy.update} resolves only after a node has completely answered a query. That query must have been sent
 *   after the call to `update`, so the copy includes every write that was acknowledged before the call.
 * - A caller's signal and timeout affect only that caller. One caller at a time requests the chunks of a load. When
 *   that caller times out or is aborted, the next caller resumes at the same chunk. So a load may take longer than any
 *   single timeout.
 * - A node may not know the copy's id, because the id is older than the node's history of changes or comes from another
 *   cluster. If a node reports this in answer to a linearizable read, the state is loaded again. The same answer to a
 *   long poll does not start a load.
 * - `follow()` iterators fail when no node has answered for `timeoutMs`.
 *
 * @module
 */
import { crc32 } from "../../common/encoding/checksums.ts";
import { Backoff, sleep, type Timer } from "../../common/ports/clock.ts";
import { defineThresholds } from "../../common/hooks/thresholds.ts";
import { CallError } from "../../rsm/service/client/contracts/call_error.ts";
import type { ServiceClient } from "../../rsm/service/client/client.ts";
import {
  type ClientSettings,
  type ServiceCallOptions,
  timeoutProblem,
} from "../../rsm/service/client/contracts/options.ts";
import { ContactMonitor } from "./contact_monitor.ts";
import { withPrototypes } from "../state/copy.ts";
import type { FeedAnswer, FeedQuery, StateChunk } from "./feed_protocol.ts";
import { StateReader } from "../state/slices.ts";
import { PlainState } from "../state/state.ts";

const thresholds = defineThresholds("stateCopy", {
  /** Long-poll timeout for changes, in milliseconds. The actual value is capped at a quarter of `timeoutMs`. */
  waitMs: { normal: 10_000, tiny: 100 },
  /** Interval, in milliseconds, at which `follow()` fetches the whole state if the state has no id. */
  pollMs: { normal: 1_000, tiny: 100 },
});

/** Minimum and maximum backoff, in milliseconds, before retrying a query that a node could not answer. */
const minPauseMs = 20;
const maxPauseMs = 500;

/**
 * A query for changes is overdue after twice the latency of a small answer, plus this many milliseconds. It is then
 * probably a large download, which each further query would repeat.
 */
const overdueMs = 200;
const smallAnswerBytes = 16 * 1024;

type FeedClient = Pick<ServiceClient<unknown, unknown, FeedQuery, FeedAnswer>, "read" | "wait">;
type Settings = Pick<ClientSettings, "clock" | "random" | "timeoutMs">;

/** The signal and the deadline of one caller. */
type Caller = ServiceCallOptions & Required<Pick<ServiceCallOptions, "sinceMs" | "timeoutMs">>;

/** The starting point of a query: the values of the copy's `#id`, `#epoch` and `#applied` when the query was sent. */
interface Origin {
  readonly id: number;
  readonly epoch: number;
  readonly applied: number;
}

/** An unfinished load. */
interface Load {
  /** Loads are numbered from 1, in the order of their first queries. */
  readonly number: number;
  readonly reader: StateReader;
  /** The last chunk received so far; null until the first chunk arrives. */
  last: Pick<StateChunk, "id" | "transfer" | "at"> | null;
  /** The CRC-32 of the chunks so far. */
  checksum: number;
}

/** A copy of the state. It is updated on demand, or continuously while a `follow()` is active. */
export class StateCopy {
  readonly #client: FeedClient;
  readonly #settings: Settings;
  readonly #closing = new AbortController();
  readonly #state = new PlainState<object>({});
  /** The id of the state, or 0 if the state must be loaded. */
  #id = 0;
  /** Incremented when the id is reset to 0. Changes that were requested in an earlier epoch are ignored. */
  #epoch = 0;
  /** How many changes have been applied. Used to skip changes that a concurrent answer has already delivered. */
  #applied = 0;
  #load: Load | null = null;
  /** The {@link Load.number} of the last load that was started, and of the last load that was completed. */
  #started = 0;
  #completed = 0;
  /** Whether a caller is requesting the chunks of the load. */
  #isLoading = false;
  /** When each unanswered query of {@link update} becomes overdue, in monotonic milliseconds, by its number. */
  readonly #queries = new Map<number, number>();
  /** The number of the last such query, and of the latest one that was completely answered. */
  #lastQuery = 0;
  #lastAnswered = 0;
  /** The latency of the latest small answer, in milliseconds. */
  #latencyMs = 0;
  /** Wakes the callers that are backing off, or waiting for the load or for another caller's query. */
  readonly #paused = new Set<() => void>();
  #change = Promise.withResolvers<void>();
  readonly #contact: ContactMonitor;
  /** Aborts the wait for changes; null while no `follow()` is active. */
  #following: AbortController | null = null;
  /** When a node last answered, in monotonic milliseconds. */
  #answeredMs = 0;

  /** Loads nothing before the first {@link update}. */
  constructor(client: FeedClient, settings: Settings) {
    this.#client = client;
    this.#settings = settings;
    const { clock, timeoutMs } = settings;
    this.#contact = new ContactMonitor({
      clock,
      limitMs: 0,
      isLost: () => clock.monotonicMs() - this.#answeredMs >= timeoutMs,
      error: () => new CallError("notDone", "timeout", "no node answers, so the state may be out of date"),
    });
  }

  /** Whether a state was loaded. */
  get hasState(): boolean {
    return this.#completed > 0;
  }

  /** Aborted by {@link close}. */
  get closed(): AbortSignal {
    return this.#closing.signal;
  }

  /** Runs a read on the copy, without updating it first. */
  read<Answer>(selector: (state: never) => Answer): Answer {
    return withPrototypes(this.#state.read(selector as (state: object) => Answer));
  }

  /**
   * Stops `follow()` iterators, and wakes the callers that are waiting in {@link update}. The client is closed along
   * with the copy, so their next query fails.
   */
  close(): void {
    this.#closing.abort(new Error("the client was closed"));
    this.#following?.abort();
    this.#wake();
  }

  /** Resolves when the copy has everything that was acknowledged before the call. Rejects with a {@link CallError}. */
  async update({ signal, timeoutMs = this.#settings.timeoutMs }: ServiceCallOptions = {}): Promise<void> {
    const problem = timeoutProblem(timeoutMs);
    if (problem !== null) throw new CallError("notDone", "invalid", problem);
    const caller = { signal, timeoutMs, sinceMs: this.#settings.clock.monotonicMs() };
    // A load that started before this call may miss writes that were acknowledged between its start and this call.
    const started = this.#started;
    const lastQuery = this.#lastQuery;
    while (this.#completed <= started && this.#lastAnswered <= lastQuery) {
      if (this.#id > 0) {
        await (this.#shouldWait(caller, lastQuery) ? this.#pause(caller, Infinity) : this.#fetchChanges(caller));
      } else if (this.#isLoading) await this.#pause(caller, Infinity);
      else await this.#drive(caller);
    }
  }

  /** Whether another caller's query is overdue, or is newer than `lastQuery` and so serves this caller too. */
  #shouldWait({ sinceMs, timeoutMs }: Caller, lastQuery: number): boolean {
    const nowMs = this.#settings.clock.monotonicMs();
    // The caller's own query then fails at once, with the cause of the timeout.
    if (nowMs >= sinceMs + timeoutMs) return false;
    const [overdueAtMs = Infinity] = this.#queries.values();
    if (nowMs > overdueAtMs) return true;
    return this.#lastQuery > lastQuery && this.#queries.has(this.#lastQuery);
  }

  async #fetchChanges(caller: Caller): Promise<void> {
    this.#lastQuery++;
    const number = this.#lastQuery;
    const origin = this.#origin();
    const sentMs = this.#settings.clock.monotonicMs();
    this.#queries.set(number, sentMs + 2 * this.#latencyMs + overdueMs);
    try {
      const answer = await this.#ask({ kind: "since", id: origin.id }, caller);
      if (this.#apply(origin, answer)) this.#lastAnswered = Math.max(this.#lastAnswered, number);
      if (answer.kind === "changes") {
        const bytes = answer.changes.reduce((sum, { changes }) => sum + changes.length, 0);
        if (bytes <= smallAnswerBytes) this.#latencyMs = this.#answeredMs - sentMs;
      } else if (this.#isAt(origin)) this.#discardId();
    } finally {
      this.#queries.delete(number);
      // Waking all callers at each of many timeouts would take quadratic time.
      if (this.#queries.size === 0 || this.#lastAnswered === number) this.#wake();
    }
  }

  async #ask(query: FeedQuery, caller: Caller): Promise<FeedAnswer> {
    const answer = await this.#client.read(query, caller);
    this.#answeredMs = this.#settings.clock.monotonicMs();
    return answer;
  }

  #origin(): Origin {
    return { id: this.#id, epoch: this.#epoch, applied: this.#applied };
  }

  #isAt({ epoch, applied }: Origin): boolean {
    return epoch === this.#epoch && applied === this.#applied;
  }

  #discardId(): void {
    this.#id = 0;
    this.#epoch++;
  }

  /**
   * Applies the changes in an answer. Returns whether the copy is now as recent as the node's state was when the node
   * answered.
   */
  #apply(origin: Origin, answer: FeedAnswer): boolean {
    if (answer.kind !== "changes" || origin.epoch !== this.#epoch) return false;
    // Other answers may already have delivered some or all of these changes.
    const known = this.#applied - origin.applied;
    if (known > answer.changes.length) return answer.isLast;
    // The first `known` changes are skipped, so the last of them must have the copy's current id. The ids can differ if
    // two clusters were restored from one backup, and this answer came from a different cluster than an earlier answer.
    if ((answer.changes[known - 1]?.id ?? origin.id) !== this.#id) return false;
    for (const { id, changes } of answer.changes.slice(known)) {
      if (!this.#replay(changes)) {
        this.#discardId();
        return false;
      }
      this.#applied++;
      this.#changeTo(id);
    }
    return answer.isLast;
  }

  #replay(changes: Uint8Array): boolean {
    try {
      return this.#state.repeat(changes);
    } catch {
      // The copy is not the state that the changes were computed on.
      return false;
    }
  }

  #changeTo(id: number): void {
    this.#id = id;
    this.#change.resolve();
    this.#change = Promise.withResolvers();
  }

  /** Continues the load until it is complete or until the caller times out or is aborted. */
  async #drive(caller: Caller): Promise<void> {
    const pauses = new Backoff(minPauseMs, maxPauseMs, this.#settings.random);
    const completed = this.#completed;
    this.#isLoading = true;
    try {
      while (this.#completed === completed) {
        if (this.#load === null) {
          this.#started++;
          this.#load = { number: this.#started, reader: new StateReader(), last: null, checksum: 0 };
        }
        const load = this.#load;
        const query: FeedQuery = load.last === null
          ? { kind: "since", id: 0 }
          : { kind: "chunk", transfer: load.last.transfer, at: load.last.at + 1 };
        if (this.#receive(load, await this.#ask(query, caller))) continue;
        // Start the load again. The cluster may have no state yet, the node may be serving too many loads, or the query
        // may have reached a different node, which is not serving this load.
        this.#load = null;
        await this.#pause(caller, pauses.next());
      }
    } finally {
      this.#isLoading = false;
      this.#wake();
    }
  }

  /**
   * Adds a chunk to the load, and completes the load if this is the last chunk. Returns false if the load must start
   * again.
   */
  #receive(load: Load, answer: FeedAnswer): boolean {
    if (answer.kind !== "chunk" || answer.id !== (load.last ?? answer).id) return false;
    const { id, transfer, at, isLast, checksum, bytes } = answer;
    load.last = { id, transfer, at };
    load.checksum = crc32(bytes, load.checksum);
    if (checksum !== null && checksum !== load.checksum) return false;
    try {
      load.reader.push(bytes);
      if (!isLast) return true;
      this.#state.restore(load.reader);
    } catch {
      // The chunks do not form a valid state. Decoding can fail before the checksum arrives with the last chunk.
      return false;
    }
    this.#load = null;
    this.#completed = load.number;
    this.#changeTo(id);
    return true;
  }

  /**
   * Resolves after `delayMs`, or when {@link #wake} is called. Rejects if the caller's signal is aborted or the
   * caller's timeout has expired.
   */
  async #pause({ signal, sinceMs, timeoutMs }: Caller, delayMs: number): Promise<void> {
    const { clock } = this.#settings;
    const leftMs = sinceMs + timeoutMs - clock.monotonicMs();
    if (leftMs <= 0) {
      throw new CallError(
        "notDone",
        "timeout",
        `no answer within ${Math.round(timeoutMs)} ms; the state is not loaded yet, and the next read resumes loading`,
      );
    }
    if (signal?.aborted) throw new CallError("notDone", "aborted", "its signal was aborted", { cause: signal.reason });
    const { promise, resolve } = Promise.withResolvers<void>();
    const wake = (): void => resolve();
    const pauseMs = Math.min(delayMs, leftMs);
    const timer = pauseMs < Infinity ? clock.after(pauseMs, wake) : null;
    signal?.addEventListener("abort", wake);
    this.#paused.add(wake);
    await promise;
    this.#paused.delete(wake);
    signal?.removeEventListener("abort", wake);
    timer?.cancel();
  }

  #wake(): void {
    for (const wake of this.#paused) wake();
  }

  /** Resolves when the copy next changes; see `Followed.nextChange` in `viewers.ts`. */
  nextChange(signal: AbortSignal): Promise<void> {
    // Restart the timeout for lost contact. While no `follow()` was active, nothing polled the nodes, so their silence
    // does not count.
    if (this.#following === null) this.#answeredMs = this.#settings.clock.monotonicMs();
    const change = this.#contact.during(this.#change.promise, signal);
    change.catch(() => {
      if (this.#contact.isWaiting) return;
      // Nobody waits for a change any more. Abort the long poll, which would keep the process alive.
      this.#following?.abort();
      this.#following = null;
    });
    if (this.#following === null) {
      const following = new AbortController();
      this.#following = following;
      this.#follow(following).catch((error) => following.signal.aborted || this.#contact.fail(error));
    }
    return change;
  }

  /**
   * Waits for changes as long as a `follow()` is active. No timeout is needed here, because {@link #contact} fails the
   * iterators if no node answers.
   */
  async #follow(following: AbortController): Promise<void> {
    const { clock, random, timeoutMs } = this.#settings;
    const { signal } = following;
    const waitMs = Math.min(thresholds.waitMs, Math.ceil(timeoutMs / 4));
    const pauses = new Backoff(minPauseMs, maxPauseMs, random);
    try {
      while (this.#contact.isWaiting && !following.signal.aborted) {
        const origin = this.#origin();
        const answer = origin.id > 0 ? await this.#waitForChanges(origin.id, waitMs, signal) : null;
        if (answer?.kind === "changes") {
          this.#apply(origin, answer);
          pauses.reset();
          continue;
        }
        // Long polling is not possible, so pause and fall back to a linearizable read. There are two possible causes.
        // The node may not know the copy's id, for example because the node has restored a snapshot. Or the state may
        // have no id, as is the case before cluster version 4.
        await sleep(clock, Math.min(waitMs, answer === null ? thresholds.pollMs : pauses.next()), signal);
        await this.update({ signal, timeoutMs: Infinity });
      }
    } finally {
      if (this.#following === following) this.#following = null;
    }
  }

  /**
   * Long-polls any node for changes. If no answer has arrived after 1.5 times `waitMs`, that node may be dead. This
   * method then also polls with linearizable reads, so that `follow()` does not fail while other nodes answer.
   */
  async #waitForChanges(id: number, waitMs: number, signal: AbortSignal): Promise<FeedAnswer> {
    const { clock } = this.#settings;
    let timer: Timer;
    const poll = (): void => {
      // Errors can be ignored here: if no node answers, `#contact` reports it.
      this.update({ signal }).catch(() => {});
      timer = clock.after(waitMs, poll);
    };
    timer = clock.after(1.5 * waitMs, poll);
    try {
      const answer = await this.#client.wait({ kind: "since", id }, { waitMs, signal });
      this.#answeredMs = clock.monotonicMs();
      return answer;
    } finally {
      timer.cancel();
    }
  }
}
