/**
 * Checks the size limits of every answer that a node gives to `connect()` clients. A node's *feed* gives these answers.
 * It sends either the recent changes from its history, or the whole state as a *transfer* of several chunks.
 *
 * With the production values of these limits, a limit that is not enforced would be noticed only after tens of
 * thousands of calls or with a state of many megabytes.
 *
 * @module
 */
import { Feed } from "../../../raft/replicate/feed/feed.ts";
import type { FeedAnswer, FeedQuery } from "../../../raft/replicate/feed/feed_protocol.ts";
import type { Counters } from "../reports/counters.ts";
import { Violation } from "../checks/violation.ts";
import type { KnownThresholds } from "./plan.ts";

/**
 * The state is encoded in slices. This is the number of bytes by which a slice may exceed the threshold
 * `stateSlices.bytes`. It allows for one entry of the program's map plus the framing.
 */
const entryBytes = 400;

/** Observes all feeds of the process until it is disposed of. */
export class FeedMonitor implements Disposable {
  /** The current thresholds. */
  thresholds: KnownThresholds;
  /** The number of times that clients have started to download the whole state. */
  loads = 0;
  /** How often a node has refused the next chunk of a transfer that it had started. */
  dropped = 0;
  /** The transfers that each feed has started. */
  readonly #transfers = new WeakMap<Feed, Set<number>>();
  readonly #answer = Feed.prototype.answer;
  readonly #publish = Feed.prototype.publish;
  /** The state ids that each feed has published, in order. Each change gives the state a new id. */
  readonly #ids = new WeakMap<Feed, number[]>();

  constructor(thresholds: KnownThresholds, counters: Counters, onViolation: (violation: Violation) => void) {
    this.thresholds = thresholds;
    const [answer, publish, ids] = [this.#answer, this.#publish, this.#ids];
    const observe = (feed: Feed, query: FeedQuery, given: FeedAnswer): void => {
      if (query.kind === "since" && query.id === 0) this.loads++;
      if (given.kind === "chunk" && given.isLast && given.at > 0) counters.add("state loaded in several chunks");
      const transfers = this.#transfers.get(feed) ?? new Set();
      if (given.kind === "chunk") this.#transfers.set(feed, transfers.add(given.transfer));
      else if (query.kind === "chunk" && transfers.has(query.transfer)) this.dropped++;
      const problem = this.#problemOf(feed, query, given);
      if (problem !== null) onViolation(new Violation("connect", problem));
    };
    Feed.prototype.answer = function (query) {
      const given = answer.call(this, query);
      observe(this, query, given);
      return given;
    };
    Feed.prototype.publish = function (id, changes) {
      if (!ids.has(this)) ids.set(this, []);
      ids.get(this)?.push(id);
      publish.call(this, id, changes);
    };
  }

  [Symbol.dispose](): void {
    Object.assign(Feed.prototype, { answer: this.#answer, publish: this.#publish });
  }

  #problemOf(feed: Feed, query: FeedQuery, answer: FeedAnswer): string | null {
    const { thresholds } = this;
    if (answer.kind === "chunk") {
      const maxBytes = thresholds["transfers.chunkBytes"] + thresholds["stateSlices.bytes"] + entryBytes;
      return answer.bytes.length > maxBytes
        ? `a chunk has ${answer.bytes.length} bytes; the limit is ${maxBytes}`
        : null;
    }
    if (answer.kind !== "changes" || query.kind !== "since") return null;
    const { length } = answer.changes;
    if (length > thresholds["feed.answerItems"]) return `an answer has too many changes: ${length}`;
    const ids = this.#ids.get(feed) ?? [];
    const kept = ids.length - 1 - ids.lastIndexOf(query.id);
    return kept > thresholds["feed.historyItems"] ? `a history has too many changes: ${kept}` : null;
  }
}
