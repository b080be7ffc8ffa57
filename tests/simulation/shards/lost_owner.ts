/**
 * A case in which a group fails permanently while it serves shards, so that their newest data is lost. All other faults
 * have been healed, and the clients keep running.
 *
 * @module
 */
import type { ShardController } from "../../../kv/shards/client/controller.ts";
import { groupsOf, shardOf } from "../../../kv/shards/config.ts";
import { comeToRest, finalConfiguration, inOneStep, maxStepMs, type ShardHealingContext } from "./shard_healing.ts";
import type { ShardOperators } from "./shard_operators.ts";
import { Violation } from "../checks/violation.ts";

/**
 * Gives up a group (declares it permanently failed) whose shards are in three states:
 * - The group has the only data, so the shard starts empty.
 * - The former owner has not been told that the shard has arrived, so the shard continues from that owner's copy.
 * - As before, but the group has already passed the shard on. No group will ask for the former owner's copy, so that
 *   owner must drop it unasked. {@link comeToRest} checks this.
 *
 * In each state, the shard must not issue a sequence number again. Needs three servers in each group.
 */
export async function loseOwner(
  context: ShardHealingContext & { readonly operators: ShardOperators },
  controller: ShardController,
): Promise<void> {
  const { simulation, world, operators } = context;
  const random = simulation.random.stream("lost owner");
  const joined = groupsOf(await finalConfiguration(context, controller));
  const away = world.groupsInUse.filter((group) => !joined.includes(group));
  const joining = away.length === 0 ? controller.rebalance({ force: true }) : controller.join(world.groups(...away));
  await inOneStep(simulation, "the groups' return", joining);
  const { number, shards } = await finalConfiguration(context, controller);
  await comeToRest(context, number);

  const group = random.pick(world.groupsInUse);
  const others = world.groupsInUse.filter((other) => other !== group);
  const [arriving = 0, passing = 0] = [...shards.keys()].filter((shard) => shards[shard] !== group);
  const reunite = world.separateLeaders();
  for (const [shard, to] of [[arriving, group], [passing, group], [passing, random.pick(others)]] as const) {
    await inOneStep(simulation, "a move", controller.move(shard, to));
  }
  await controller.settled(0, { shards: [arriving, passing], timeoutMs: 4 * maxStepMs });
  const before = await nextNumbers(context, shards.length);
  const had = operators.shardsAt(group);
  world.turnOff(group);
  reunite();
  await operators.giveUp(controller, group, had);
  operators.counts["lost groups"]++;
  world.replace(group);

  await comeToRest(context, (await finalConfiguration(context, controller)).number);
  for (const [shard, next] of (await nextNumbers(context, shards.length)).entries()) {
    if (next > (before[shard] ?? 0)) continue;
    throw new Violation(
      "mutual-exclusion",
      `shard ${shard} issues the fencing token ${next}, but issued ${before[shard]} before group ${group} was lost`,
    );
  }
}

/** Returns a new fencing token from each shard. Session and lease ids use the same sequence. */
async function nextNumbers({ simulation, world }: ShardHealingContext, shardCount: number): Promise<number[]> {
  await using clerk = world.clerk();
  const numbers: number[] = [];
  for (let at = 0; numbers.length < shardCount; at++) {
    const name = `lock ${at}`;
    if (shardOf(name, shardCount) !== numbers.length) continue;
    const result = await inOneStep(simulation, "a lock", clerk.acquireLock(name, 60_000));
    if (result.kind !== "acquired") throw new Violation("mutual-exclusion", `${name} is still held after its release`);
    await inOneStep(simulation, "a release", clerk.releaseLock(name, result.token));
    numbers.push(result.token);
  }
  return numbers;
}
