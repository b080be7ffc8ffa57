/**
 * Bugs in how `connect()` clients load the state. The scenario "replicate" catches them.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const copy = "raft/replicate/feed/state_copy.ts";
const feed = "raft/replicate/feed/feed.ts";
const transfers = "raft/replicate/feed/transfers.ts";

/** Each mutant breaks a different invariant. */
export const connectMutants: readonly Mutant[] = [
  {
    name: "replicate-connect-transfers-numbered-by-node",
    origin: "a transfer is identified by the id of its state, and the client checks the id and the checksum",
    file: transfers,
    find: "this.#current ||= 1 + Math.floor(this.#random.next() * 2 ** 52);",
    replace:
      "this.#current ||= (this.#makeSpace(), [1, 2, 3, 4, 5, 6, 7, 8].find((n) => !this.#transfers.has(n)) ?? 9);",
    also: [
      { file: transfers, find: "this.#id = this.#current = id;", replace: "this.#id = id;\n    this.#current = 0;" },
      { file: copy, find: " || answer.id !== (load.last ?? answer).id", replace: "" },
      { file: copy, find: "if (checksum !== null && checksum !== load.checksum) return false;", replace: "" },
    ],
    focus: "replicate",
    whyItMatters: "after a failover a client combines chunks of two different states",
  },
  {
    name: "replicate-connect-transfer-in-use-displaced",
    origin: "a new transfer never displaces one that is in use",
    file: transfers,
    find: "if (clients === 0 || nowMs - usedMs > thresholds.idleMs) return",
    replace: "return",
    focus: "replicate",
    whyItMatters: "clients that start together abort each other's loads forever",
  },
  {
    name: "replicate-connect-plain-state-in-one-chunk",
    origin: "the plain part of a state, outside its ReplicatedMaps, is also sent in slices",
    file: "raft/replicate/state/state.ts",
    find: "offset: offset + thresholds.bytes }",
    replace: "offset: Infinity }",
    focus: "replicate",
    whyItMatters: "a large plain state exceeds the size limit of a reply, and cannot be loaded",
  },
  {
    name: "replicate-connect-answer-unbounded-in-items",
    origin: "the number of items in an answer is limited, as well as its size in bytes",
    file: feed,
    find: " && changes.length < thresholds.answerItems",
    replace: "",
    focus: "replicate",
    whyItMatters: "the answer to a client that was idle cannot be encoded",
  },
  {
    name: "replicate-connect-history-unbounded-in-items",
    origin: "the number of items in the history is limited, as well as its size in bytes",
    file: feed,
    find: "this.#history.length - count > share * thresholds.historyItems",
    replace: "count < 0",
    focus: "replicate",
    whyItMatters: "a million small changes take far more memory than their encoded size",
  },
  {
    name: "replicate-connect-failure-of-a-load-shared",
    origin: "a caller's signal and timeout affect only that caller",
    file: copy,
    find:
      "      } else if (this.#isLoading) await this.#pause(caller, Infinity);\n      else await this.#drive(caller);",
    replace: "      } else await (this.#shared = this.#isLoading ? this.#shared : this.#drive(caller));",
    also: [{
      file: copy,
      find: "  #isLoading = false;\n  /**",
      replace: "  #isLoading = false;\n  #shared = Promise.resolve();\n  /**",
    }],
    focus: "replicate",
    whyItMatters: "one caller's abort fails the reads of all other callers",
  },
  {
    name: "replicate-connect-follow-exceeds-timeout",
    origin: "a client that follows the state gets an error when no node has answered for timeoutMs",
    file: copy,
    find: "this.#answeredMs >= timeoutMs",
    replace: "this.#answeredMs >= timeoutMs + 10_000",
    focus: "replicate",
    whyItMatters: "a web page shows stale state for ten seconds longer than its timeout allows",
  },
  {
    name: "replicate-connect-reload-when-follower-lags",
    origin: "a node reports an id as unknown only when it is up to date, and only a read discards the client's id",
    file: feed,
    find: "query.id === this.#id || !this.#positions.has(query.id) ?",
    replace: "query.id === this.#id ?",
    also: [{
      file: copy,
      find: "        // Long polling is not possible",
      replace:
        "        if (answer !== null && this.#isAt(origin)) this.#discardId();\n        // Long polling is not possible",
    }],
    focus: "replicate",
    whyItMatters: "a client keeps reloading the whole state if it follows that state while it calls and reads",
  },
  {
    name: "replicate-connect-earlier-load-counts",
    origin: "a read does not rely on a load that started before it",
    file: copy,
    find: "const started = this.#started;",
    replace: "const started = this.#completed;",
    focus: "replicate",
    whyItMatters: "a linearizable read is stale",
  },
  {
    name: "replicate-connect-incomplete-answer-counts",
    origin: "a read keeps fetching until an answer is marked as the last",
    file: copy,
    find: "      this.#changeTo(id);\n    }\n    return answer.isLast;",
    replace: "      this.#changeTo(id);\n    }\n    return true;",
    focus: "replicate",
    whyItMatters: "a linearizable read is stale after many changes",
  },
  {
    name: "replicate-connect-overlapping-answers-applied-twice",
    origin: "changes that another answer already delivered are skipped",
    file: copy,
    find: "of answer.changes.slice(known))",
    replace: "of answer.changes)",
    focus: "replicate",
    whyItMatters: "concurrent reads produce a state that never existed",
  },
];
