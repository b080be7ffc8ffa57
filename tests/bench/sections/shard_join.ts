/**
 * Measures how long keys are unavailable while a second group joins a sharded store, and whether locks survive.
 *
 * @module
 */
import { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { ShardController } from "../../../kv/shards/client/controller.ts";
import { defaultShardCount as shardCount, shardOf } from "../../../kv/shards/config.ts";
import { LocalShards } from "../../../shell/process/local_cluster.ts";
import type { Findings } from "../report.ts";
import { median } from "../measure.ts";
import { serversOf, waitMs } from "../shards_load.ts";
import type { Sizes } from "../sizes.ts";

const valueBytes = 16 * 1024;
/**
 * Pause between two reads of a shard, in milliseconds. An outage may be this much longer than the read that meets it.
 */
const probePauseMs = 50;

export async function shardJoin({ shardedMebibytes, members: [nodes = 3] }: Sizes): Promise<Findings> {
  const dataDir = await Deno.makeTempDir();
  await using store = await LocalShards.start({
    dataDir,
    firstPort: 0,
    groups: 2,
    nodes,
    shardCount,
    onLost: () => {},
  });
  await using controller = new ShardController(store.servers, { timeoutMs: Infinity });
  await using clerk = new ShardClerk(store.servers, { timeoutMs: Infinity });
  await controller.join({ 1: serversOf(store, 1) });
  const value = "x".repeat(valueBytes);
  let left = shardedMebibytes * 2 ** 20 / valueBytes;
  await Promise.all(Array.from({ length: 64 }, async () => {
    while (left > 0) await clerk.put(`data ${left--}`, value);
  }));
  const keys = Array.from({ length: shardCount }, (_, shard) => keyIn(shard));
  const locks = await Promise.all(keys.map((key) => clerk.lock(key)));

  let isOver = false;
  const probes = keys.map(async (key) => {
    let longestMs = 0;
    for (; !isOver; await waitMs(probePauseMs)) {
      const startMs = performance.now();
      await clerk.get(key);
      longestMs = Math.max(longestMs, performance.now() - startMs);
    }
    return longestMs;
  });
  await controller.join({ 2: serversOf(store, 2) });
  const startMs = performance.now();
  const { shards } = await controller.settled();
  const joinMs = performance.now() - startMs;
  isOver = true;
  const outagesMs = await Promise.all(probes);
  const movedMs = outagesMs.filter((_, shard) => shards[shard] === 2);
  const transferMs = joinMs / movedMs.length;
  return {
    tables: [{
      title: "A group joins a sharded store",
      note: `${shardedMebibytes} MiB in ${shardCount} shards, ${nodes} nodes per group; every shard has a lock and a ` +
        "reader. A shard's transfer is the duration of the join divided by the shards that moved",
      columns: ["measurement", "value"],
      rows: [
        ["join, s", joinMs / 1_000],
        ["transfer of one shard, ms", transferMs],
        ["median outage of a shard that moved, ms", median(movedMs)],
        ["longest outage of a shard that moved, ms", Math.max(...movedMs)],
        ["longest wait at a shard that stayed, ms", Math.max(...outagesMs.filter((_, shard) => shards[shard] === 1))],
        ["longest outage, in transfers (goal: 3)", Math.max(...outagesMs) / transferMs],
        ["locks lost (goal: 0)", locks.filter(({ isHeld }) => !isHeld).length],
      ],
    }],
    charts: [],
  };
}

function keyIn(shard: number): string {
  for (let at = 0;; at++) if (shardOf(`probe ${at}`, shardCount) === shard) return `probe ${at}`;
}
