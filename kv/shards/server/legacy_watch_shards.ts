/**
 * Answers `watchShards`, with which clients of release 0.3 watch a prefix in all the shards of a group. Later clients
 * use a watch set.
 *
 * @module
 */
import { maxAnswerChanges } from "../../limits.ts";
import type { KvAnswer, ShardReading } from "../../operations/answers.ts";
import type { KvQuery, WatchQuery, WatchShardsQuery } from "../../operations/queries.ts";
import { kvProtocol } from "../../protocol.ts";
import type { ShardGroupMachine } from "../machine/machine.ts";
import { countWork } from "../../../raft/common/hooks/work.ts";
import type { Waiter, Waiting } from "../../../raft/rsm/service/served_machine.ts";

/** Returns the wait queue for one query. The query waits in the watch registry of each of its shards. */
export function prefixPoll(machine: ShardGroupMachine, query: WatchShardsQuery): Waiting<KvQuery, KvAnswer> {
  return {
    look() {
      const answer = answerOf(machine, query);
      const { shards } = answer;
      const omitsShard = shards.length < query.positions.length;
      const hasChanges = shards.some(({ changes }) => changes.length > 0);
      return omitsShard || hasChanges ? answer : null;
    },
    wait: (_, waiter) => wait(machine, query, waiter),
    close: () => {},
  };
}

function wait(machine: ShardGroupMachine, query: WatchShardsQuery, waiter: Waiter<KvAnswer>): boolean {
  const cancels: (() => void)[] = [];
  const cancelAll = (): void => cancels.forEach((cancel) => cancel());
  const given = new Map<number, KvAnswer | null>();
  const finish = (): void => {
    cancelAll();
    waiter.answer(answerOf(machine, query, given));
  };
  if (query.positions.length === 0) finish();
  const isWaiting = query.positions.every((position) =>
    machine.state.serving.get(position.shard)?.store.waiting.wait(watchOf(query, position), {
      ...waiter,
      onCancel: (cancel) => cancels.push(cancel),
      answer(answer) {
        // The first shard to answer ends the poll. Others may answer in the same turn.
        if (given.size === 0) queueMicrotask(finish);
        given.set(position.shard, answer);
      },
    })
  );
  if (!isWaiting) cancelAll();
  return isWaiting;
}

/**
 * Reads each shard from its position, unless its registry has `given` an answer. A shard whose changes no longer fit
 * keeps its position. A shard that is not served, or whose history is too short, is omitted.
 */
function answerOf(
  { state: { serving } }: ShardGroupMachine,
  query: WatchShardsQuery,
  given?: ReadonlyMap<number, KvAnswer | null>,
): Extract<KvAnswer, { readonly kind: "shardChanges" }> {
  countWork(query.positions.length);
  const shards: ShardReading[] = [];
  let count = 0;
  let bytes = 0;
  for (const position of query.positions) {
    const { shard } = position;
    const unread = { ...position, changes: [] };
    if (bytes >= query.maxBytes || count >= maxAnswerChanges) {
      shards.push(unread);
      continue;
    }
    const found = given?.get(shard) ?? serving.get(shard)?.store.query(watchOf(query, position));
    if (found === undefined || !("changes" in found)) continue;
    const { changes, index, offset } = found;
    count += changes.length;
    if (changes.length > 0) bytes += kvProtocol.answer.bytesOf?.(found) ?? 0;
    // The first changes always fit, so that the watch advances.
    const fits = count <= maxAnswerChanges || count === changes.length;
    shards.push(fits ? { shard, changes, index, offset } : unread);
  }
  return { kind: "shardChanges", shards };
}

function watchOf(
  { prefix, maxBytes }: WatchShardsQuery,
  { index, offset }: WatchShardsQuery["positions"][0],
): WatchQuery {
  return { kind: "watch", isPrefix: true, key: prefix, index, offset, maxBytes };
}
