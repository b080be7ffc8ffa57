/**
 * Detects a request that was sent to the wrong shard; see invariant 4 of `shards/hash_tags.ts`.
 *
 * @module
 */
import { type Operation, operations } from "../../operations/mod.ts";
import { type KvQuery, queries } from "../../operations/queries.ts";
import { type ShardConfiguration, shardIn, tokensElsewhere } from "../config.ts";
import type { ServiceRequest } from "../../../raft/rsm/service/protocol.ts";
import { truncate } from "../../../raft/common/encoding/truncate.ts";

/**
 * Returns an error message if a request has keys of another shard, or changes access tokens (which are part of the
 * controller's configuration). Returns null if the request is valid for this shard.
 */
export function misplacedIn(
  shard: number,
  request: ServiceRequest<Operation, KvQuery>,
  configuration: ShardConfiguration | null,
): string | null {
  if (request.kind === "execute" && request.command.kind === "tokens") return tokensElsewhere;
  if (configuration === null) return null;
  for (const key of keysOf(request)) {
    const right = shardIn(configuration, key);
    if (right !== shard) return `${JSON.stringify(truncate(key, 40))} belongs to shard ${right}, not ${shard}`;
  }
  return null;
}

/** Returns the keys that decide the shard of a request. */
function* keysOf(request: ServiceRequest<Operation, KvQuery>): Iterable<string> {
  if (request.kind === "execute") {
    const { command } = request;
    if (command.kind === "open" || command.kind === "tokens") return;
    for (const one of command.commands) if (one !== null) yield* operations.keysOf(one);
  } else if (request.kind === "read") {
    for (const query of request.queries) if (query.kind !== "acrossShards") yield* queries.keysOf(query);
  } else if (request.kind === "wait") yield* queries.keysOf(request.query);
}
