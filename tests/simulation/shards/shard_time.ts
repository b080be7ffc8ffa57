/**
 * Gives the groups of a sharded run different clocks, and checks that no shard's time stands still.
 *
 * @module
 */
import type { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { shardOf } from "../../../kv/shards/config.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import type { ShardedWorld } from "../../support/sharded_world.ts";
import { Violation } from "../checks/violation.ts";
import { inOneStep } from "./shard_healing.ts";

const skewsMs = [0, 0, 3_000, -60_000, 8 * 3_600_000, -8 * 3_600_000];

/** Sets the wall clocks of each group. Call it before the servers start. */
export function skewGroups(simulation: Simulation, world: ShardedWorld): void {
  const random = simulation.random.stream("skew");
  for (const group of world.groupsInUse) {
    const byMs = random.pick(skewsMs);
    for (const name of world.namesOf(group)) simulation.process(name).time.jumpWall(byMs);
  }
}

/** Checks that a new TTL runs out in every shard. */
export async function checkTimeRuns(simulation: Simulation, clerk: ShardClerk, shardCount: number): Promise<void> {
  const keyOfShard = new Map<number, string>();
  for (let at = 0; keyOfShard.size < shardCount; at++) keyOfShard.set(shardOf(`ttl ${at}`, shardCount), `ttl ${at}`);
  const keys = [...keyOfShard.values()];
  await inOneStep(
    simulation,
    "the puts with a TTL",
    Promise.all(keys.map((key) => clerk.put(key, "", { ttlMs: 100 }))),
  );
  await simulation.sleep(500);
  const found = await inOneStep(simulation, "the reads of expired keys", clerk.getMany(keys));
  const alive = keys.filter((_, at) => found[at]?.version !== 0);
  if (alive.length > 0) throw new Violation("liveness", `the TTLs of ${JSON.stringify(alive)} do not run out`);
}
