/**
 * Rejects a call that must be atomic, but spans several shards.
 *
 * @module
 */
import { ClerkError } from "../../client/errors.ts";
import { type Operation, operationText, stepsOf } from "../../operations/mod.ts";
import { isQuery, type KvQuery, queryText } from "../../operations/queries.ts";
import { type ShardConfiguration, shardIn, shardsWithPrefix } from "../config.ts";
import { tagOf } from "../hash_tags.ts";
import { quote } from "../../../raft/common/encoding/truncate.ts";

/** Returns the error for an operation or query that needs more than one shard; null if it needs only one. */
export function crossShardError(
  item: Operation | KvQuery,
  keys: readonly string[],
  configuration: ShardConfiguration,
): ClerkError | null {
  const problem = collectionProblem(item, configuration) ?? rangeProblem(item, configuration) ??
    keysProblem(keys, configuration);
  if (problem === null) return null;
  const text = isQuery(item) ? queryText(item) : operationText(item);
  return new ClerkError("crossShard", `Cannot ${text}: ${problem}`);
}

/** Returns the error for a queue whose name has no hash tag. */
export function untaggedQueueError(name: string): ClerkError {
  const advice = 'give the name a hash tag, as in "{mails}", in a store that was created with hash tags';
  return new ClerkError("crossShard", `Cannot open the queue ${quote(name)}: its keys must be in one shard; ${advice}`);
}

function collectionProblem(item: Operation | KvQuery, { hashTags }: ShardConfiguration): string | null {
  if (hashTags) return null;
  const parts = "comparisons" in item ? item.comparisons : [item];
  if (!parts.some(({ kind }) => kind === "records" || kind === "declareIndexes")) return null;
  return "a collection must be in one shard, but this store was created without hash tags; create one with them";
}

function rangeProblem(item: Operation | KvQuery, configuration: ShardConfiguration): string | null {
  if (item.kind !== "txn" && item.kind !== "idempotent") return null;
  for (const step of stepsOf(item)) {
    if (step.kind === "range" && shardsWithPrefix(configuration, step.prefix).length > 1) {
      const problem = 'a range covers all shards; in a store with hash tags, give a prefix with a tag, as in "{ada}/"';
      if (tagOf(step.prefix) === null) return problem;
      return `${problem}. This store was created without hash tags, which queues need too; create one with them`;
    }
  }
  return null;
}

function keysProblem(keys: readonly string[], configuration: ShardConfiguration): string | null {
  if (keys.length <= 1) return null;
  const shards = new Set<number>();
  for (const key of keys) shards.add(shardIn(configuration, key));
  if (shards.size === 1) return null;
  const advice = configuration.hashTags
    ? 'give them the same tag, as in "{ada}/name" and "{ada}/mail"'
    : "use keys of a single shard, or a store that was created with hash tags";
  return `its keys belong to ${shards.size} shards; ${advice}`;
}
