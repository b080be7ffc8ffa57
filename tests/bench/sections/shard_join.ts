/**
 * Measures how long keys are unavailable while a second group joins a sharded store, and whether locks survive.
 *
 * @module
 */
import { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { ShardController } from "../../../kv/shards/client/controller.ts";
import {
  defaultShardCount as shardCount,
  type GroupId,
  type ShardConfiguration,
  shardOf,
} from "../../../kv/shards/config.ts";
import { LocalShards } from "../../../shell/process/local_cluster.ts";
import type { Findings } from "../report.ts";
import { median } from "../measure.ts";
import { serversOf, waitMs } from "../shards_load.ts";
import type { Sizes } from "../sizes.ts";

const valueBytes = 16 * 1024;
/**
 * Pause between two reads of a shard, and between two polls of the groups, in milliseconds. An outage or a transfer may
 * be this much longer than measured.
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
  const change = await controller.join({ 2: serversOf(store, 2) });
  if (change.kind !== "changed") throw new Error(`Cannot measure a join: the result is ${change.kind}`);
  const { configuration } = change;
  const { shards } = configuration;
  const startMs = performance.now();
  const transfersMs = await timeTransfers(controller, configuration, 2);
  const joinMs = performance.now() - startMs;
  isOver = true;
  const outagesMs = await Promise.all(probes);
  const movedMs = outagesMs.filter((_, shard) => shards[shard] === 2);
  const ratios = [...transfersMs].map(([shard, transferMs]) => (outagesMs[shard] ?? NaN) / transferMs);
  return {
    tables: [{
      title: "A group joins a sharded store",
      note: `${shardedMebibytes} MiB in ${shardCount} shards, ${nodes} nodes per group; every shard has a lock and a ` +
        "reader. A shard's transfer lasts from the previous shard's arrival until its own",
      columns: ["measurement", "value"],
      rows: [
        ["join, s", joinMs / 1_000],
        ["median transfer of a shard, ms", median([...transfersMs.values()])],
        ["longest transfer of a shard, ms", Math.max(...transfersMs.values())],
        ["median outage of a shard that moved, ms", median(movedMs)],
        ["longest outage of a shard that moved, ms", Math.max(...movedMs)],
        ["longest wait at a shard that stayed, ms", Math.max(...outagesMs.filter((_, shard) => shards[shard] === 1))],
        ["highest ratio of a shard's outage to its transfer (goal: 3)", Math.max(...ratios)],
        ["locks lost (goal: 0)", locks.filter(({ isHeld }) => !isHeld).length],
      ],
    }],
    charts: [],
  };
}

/**
 * Waits until `group` serves its shards, and returns the milliseconds of each transfer. Large shards move one at a time,
 * so a transfer begins when the previous one ends. Shards that arrive between the same two polls share that time.
 */
async function timeTransfers(
  controller: ShardController,
  configuration: ShardConfiguration,
  group: GroupId,
): Promise<Map<number, number>> {
  const transfersMs = new Map<number, number>();
  const count = configuration.shards.filter((owner) => owner === group).length;
  for (let previousMs = performance.now(); transfersMs.size < count; await waitMs(probePauseMs)) {
    const { shards = [] } = (await controller.statuses(configuration)).find((one) => one.group === group)?.latest ?? {};
    const arrived = shards.filter(({ shard, state }) => state === "serving" && !transfersMs.has(shard));
    if (arrived.length === 0) continue;
    const nowMs = performance.now();
    for (const { shard } of arrived) transfersMs.set(shard, (nowMs - previousMs) / arrived.length);
    previousMs = nowMs;
  }
  return transfersMs;
}

function keyIn(shard: number): string {
  for (let at = 0;; at++) if (shardOf(`probe ${at}`, shardCount) === shard) return `probe ${at}`;
}
