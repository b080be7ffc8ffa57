/**
 * Answers one query from several shards of a group, as if they were one store; see `kv/shards/protocol.ts`.
 *
 * This is a shortcut, so it never waits or refuses. It leaves a shard out, and the client then asks that one alone.
 *
 * Invariants:
 * 1. A shard is read only if the group serves it, in the state that the read's consistency has chosen.
 * 2. A shard is read only if its own read would be answered at once and unchanged (`kv/machine/preflight.ts`). That is
 *    checked for the whole range, in the shard's own time.
 * 3. An answer has the limits of a single store's. All shards together skip only as many expired keys as one store may,
 *    and the searches of a listing have a bound. Beyond a limit, shards are left out: no answer ends early for it.
 *
 * @module
 */
import { addIndex } from "../combined_index.ts";
import type { KvMachine } from "../../machine/machine.ts";
import type { KvAnswer, SpanningAnswer } from "../../operations/answers.ts";
import { boundsOf } from "../../operations/pages.ts";
import {
  type AcrossShardsQuery,
  exportedTtlMs,
  type KvQuery,
  pageOf,
  type PageQuery,
  type SpanningQuery,
  valuesOf,
} from "../../operations/queries.ts";
import type { ReadableState } from "../../operations/query.ts";
import type { BorrowedEntry } from "../../state/entry.ts";
import { firstWhere } from "../../state/change_index.ts";
import { type GroupId, maxShardCount, type ShardConfiguration, shardIn } from "../config.ts";
import type { GroupState } from "./state.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";
import { countWork } from "../../../raft/common/hooks/work.ts";
import type { QuerySource } from "../../../raft/rsm/service/server/sessions.ts";

const thresholds = defineThresholds("acrossShards", {
  /** Maximum number of searches for one page. A key takes one, and a folder one in each shard that has it. */
  searches: { normal: 20_000, tiny: 1 },
});

/** Returns what answers a batch for the shard with `store`, if the batch has queries across shards. */
export function withOtherShards(store: KvMachine, group: GroupId, state: GroupState): QuerySource<KvQuery, KvAnswer> {
  return {
    query: (query) => {
      const answer = query.kind === "acrossShards" && query.group === group ? answerAcross(state, query) : null;
      return answer ?? store.query(query);
    },
    preflight: {
      skipShareOf: (query) =>
        query.kind === "acrossShards" ? shareOf(state, query) : store.preflight.skipShareOf(query),
    },
  };
}

/** Returns a query's share of the work for one reply, which visits as many shards as a store can have. */
function shareOf({ serving }: GroupState, { shards, queries: [query] }: AcrossShardsQuery): number {
  if (query === undefined || query.kind === "list") return 1;
  let share = 0;
  for (const [shard, { store }] of serving) {
    if (shards[shard]) share += 1 / maxShardCount + store.preflight.skipShareOf(query);
  }
  return share;
}

/** Returns null if all shards are left out. */
function answerAcross({ serving, configuration }: GroupState, asked: AcrossShardsQuery): KvAnswer | null {
  const [query] = asked.queries;
  if (query === undefined || configuration === null) return null;
  const keys = Map.groupBy(query.kind === "getMany" ? query.keys : [], ({ key }) => shardIn(configuration, key));
  const shards = new Uint8Array(asked.shards.length);
  const states = new Map<number, ReadableState>();
  let skipShare = 0;
  for (const [shard, { store: { preflight, state } }] of serving) {
    if (!asked.shards[shard]) continue;
    const share = preflight.skipShareOf(query);
    if (skipShare + share > 1) continue;
    skipShare += share;
    const atMs = preflight.overdueAtMs();
    if (atMs !== null) {
      const read: KvQuery = query.kind === "getMany"
        ? { ...query, keys: keys.get(shard) ?? [] }
        : { from: "", to: null, ...query, kind: "count" };
      if (preflight.isOutdated(read, { kind: "count", count: 0 }, atMs)) continue;
    }
    shards[shard] = 1;
    states.set(shard, state);
  }
  countWork(serving.size);
  const answer = answerFrom(states, query, configuration);
  return answer && { kind: "acrossShards", shards, answers: [answer] };
}

/** Returns null if the answer would exceed a limit. */
function answerFrom(
  states: ReadonlyMap<number, ReadableState>,
  query: SpanningQuery,
  configuration: ShardConfiguration,
): SpanningAnswer | null {
  if (query.kind === "count") {
    const [from, until] = boundsOf(query);
    return {
      kind: "count",
      count: states.values().reduce((sum, { live }) => sum + live.entries.count(from, until), 0),
    };
  }
  if (query.kind !== "getMany") return pageFrom([...states.values()], query);
  const stateOf = (key: string): ReadableState | undefined => states.get(shardIn(configuration, key));
  const keys = query.keys.filter(({ key }) => stateOf(key) !== undefined);
  const values = valuesOf({ entry: (key) => stateOf(key)?.live.entry(key) }, keys);
  return values.length === keys.length ? { kind: "values", values } : null;
}

function pageFrom(states: readonly ReadableState[], query: PageQuery): SpanningAnswer | null {
  const merged = new MergedEntries(states);
  const index = states.reduce((sum, { history }) => addIndex(sum, history.index), 0);
  const page = pageOf({ entries: merged }, index, query);
  if (merged.isExhausted || !Number.isSafeInteger(page.index)) return null;
  if (query.kind !== "rangeWithTtls") return page;
  const entries = page.entries.map((entry, at) => {
    const state = merged.origins[at] as ReadableState;
    return Object.assign(entry, { ttlMs: exportedTtlMs(state, entry.key, state.ttlNowMs) });
  });
  return { ...page, kind: "rangeWithTtls", entries };
}

type Item = readonly [key: string, entry: BorrowedEntry];

/** The next entry of a shard, and the rest. */
interface Head {
  readonly state: ReadableState;
  readonly item: Item;
  readonly rest: Iterator<Item>;
}

/** The live keys of several shards, in order, for one page. A further `range` must start behind the previous one. */
class MergedEntries {
  /** The shard of each entry that was yielded. */
  readonly origins: ReadableState[] = [];
  readonly #unopened: ReadableState[];
  /** Sorted so that the next entry is last. */
  readonly #heads: Head[] = [];
  #isReverse = false;
  #searches = 0;

  constructor(states: readonly ReadableState[]) {
    this.#unopened = [...states];
  }

  /** Whether a range has yielded nothing because it needed too many searches. */
  get isExhausted(): boolean {
    return this.#searches > thresholds.searches;
  }

  range(from: string, until?: string): Iterable<Item> {
    const passed = this.#heads.splice(firstWhere(this.#heads.length, (at) => this.#keyAt(at) < from));
    for (const { state } of passed) this.#unopened.push(state);
    return this.#merge(({ live }) => live.entries.range(from, until));
  }

  rangeBack(from: string, until?: string): Iterable<Item> {
    this.#isReverse = true;
    return this.#merge(({ live }) => live.entries.rangeBack(from, until));
  }

  *#merge(open: (state: ReadableState) => Iterable<Item>): Iterable<Item> {
    countWork(this.#unopened.length);
    this.#searches += this.#unopened.length;
    if (this.isExhausted) return;
    for (const state of this.#unopened.splice(0)) this.#addNext(state, open(state)[Symbol.iterator]());
    for (let head = this.#heads.at(-1); head !== undefined; head = this.#heads.at(-1)) {
      this.origins.push(head.state);
      yield head.item;
      this.#heads.pop();
      this.#addNext(head.state, head.rest);
    }
  }

  #addNext(state: ReadableState, rest: Iterator<Item>): void {
    const { done, value: item } = rest.next();
    if (done) return;
    const position = firstWhere(this.#heads.length, (at) => (this.#keyAt(at) < item[0]) !== this.#isReverse);
    this.#heads.splice(position, 0, { state, item, rest });
  }

  #keyAt(at: number): string {
    return (this.#heads[at] as Head).item[0];
  }
}
