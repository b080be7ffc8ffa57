/**
 * What defines a query, and the state that it reads. `queries.ts` lists all queries.
 *
 * @module
 */
import type { ReadableKeys } from "../state/live_keys.ts";
import type { WatchHistory } from "../state/watches.ts";
import type { KvAnswer, RangeAnswer } from "./answers.ts";
import type { Described, KvState } from "./operation.ts";
import type { FindQuery } from "./plans.ts";
import type { Definition } from "../../raft/common/encoding/shape.ts";

/** The state that queries read. */
export interface ReadableState extends KvState {
  /** The keys that have not expired. */
  readonly live: ReadableKeys;
  /** The latest changes. */
  readonly history: WatchHistory;
  /** Cluster time of the last command, that is, the timestamp of its log entry, in milliseconds. */
  readonly clusterTimeMs: number;
  /**
   * A lower bound on the current cluster time, in milliseconds. It is at most `clusterTimeMs` plus the time since the
   * last command. That interval is measured with the monotonic clock, so it does not grow when the wall clock jumps. If
   * a lease has expired according to `nowMs`, its holder also considers it expired. But the expiry is not final: a new
   * leader may still accept a renewal of the lease.
   */
  readonly nowMs: number;
  /**
   * The current time for keys with a TTL. It follows the wall clock, if the cluster version lets TTLs count downtime.
   */
  readonly ttlNowMs: number;
  /** Answers a `find`. The machine supplies it, because clients load the definitions of all queries. */
  readonly find: (state: ReadableState, query: FindQuery) => KvAnswer;
}

/** Allows `Choice` only for a query that has a prefix. */
type IfPrefix<Item, Choice> = Item extends { readonly prefix: string } ? Choice : never;

/** The definition of a query. `tests/kv/operations/definitions_test.ts` checks what the types cannot express. */
export interface QueryDefinition<Item extends { readonly kind: string }, Answer extends KvAnswer = KvAnswer>
  extends Definition<Item>, Described {
  /** A verb phrase for the query in error messages, such as "count the keys". */
  readonly verb: string;
  /**
   * The data that the query reads. This decides which access tokens allow it, and how a sharded store routes it.
   * - "keys": the keys and locks in its fields whose limits are `key` or `lockName`. They select the shard.
   * - "prefix": a range of the keys that begin with its `prefix`, which can be in any shard.
   * - "store": anything else. Tokens that are restricted to a prefix do not allow such a query.
   * - A function, for a watch: returns the keys and prefixes that a token must cover.
   */
  readonly scope: "keys" | IfPrefix<Item, "prefix"> | "store" | ((item: Item) => readonly string[]);
  /**
   * The keys whose expiry outdates the answer. The read then waits for the next commit; see `kv/machine/preflight.ts`.
   * - "keys": the keys in its fields.
   * - "bounds": all keys with its `prefix`, between `from` and `to` if it has them.
   * - "page": the keys and folders of its answer, which must be a `RangeAnswer`.
   * - "records": the records of its page, or all that it counts.
   * - "nothing": it does not read `state.live`, or may report expired keys.
   */
  readonly expiresWith:
    | "keys"
    | IfPrefix<Item, "bounds">
    | ([Answer] extends [RangeAnswer] ? "page" : never)
    | "records"
    | "nothing";
  /** Whether the query may take a millisecond or more even if its answer is small. A reply ends after such a query. */
  readonly isLong: boolean;
  /** Returns the answer. Read keys from `state.live`, because `state.store` includes expired ones. */
  answer(state: ReadableState, item: Item): Answer;
}
