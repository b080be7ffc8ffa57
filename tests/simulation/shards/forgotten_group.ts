/**
 * Cases in which the sharded store continues without a partitioned group, while that group still tries to fetch the
 * shards that were assigned to it. No shard may have two owners. During these cases, all other faults have been healed,
 * and the clients keep running.
 *
 * To *give up* a group is to declare it permanently failed, so that other groups take over its shards. The numbered
 * rules are in `kv/shards/machine/moves.ts`.
 *
 * @module
 */
import type { ShardController } from "../../../kv/shards/client/controller.ts";
import { type GroupId, groupsOf, type ShardConfiguration } from "../../../kv/shards/config.ts";
import { comeToRest, finalConfiguration, inOneStep, maxStepMs, type ShardHealingContext } from "./shard_healing.ts";
import type { ShardOperators } from "./shard_operators.ts";
import { Violation } from "../checks/violation.ts";
import { leaveEvenLast } from "../../support/last_group.ts";

interface ForgetfulContext extends ShardHealingContext {
  readonly operators: ShardOperators;
}

/** Time for a group to reconnect to the others and fetch a shard, in milliseconds. */
const fetchMs = 10_000;

/**
 * Gives up a group before it has fetched any shard. The group does not learn that it was given up, and it contacts the
 * shards' former owners before the groups that take over its shards do. The group must receive nothing (rule 5), even
 * if the shards had no owner just before it joined (rule 7).
 */
export async function giveUpNewOwner(context: ForgetfulContext, controller: ShardController): Promise<void> {
  const { simulation, world, operators } = context;
  const random = simulation.random.stream("new owner");
  const joined = groupsOf(await finalConfiguration(context, controller));
  const group = random.pick(world.groupsInUse);
  const others = world.groupsInUse.filter((other) => other !== group);
  const join = (groups: GroupId[]) => inOneStep(simulation, "a join", controller.join(world.groups(...groups)));
  const leave = (groups: GroupId[]) =>
    inOneStep(simulation, "a leave", leaveEvenLast(controller, groups, { force: true }));
  for (const other of others) if (!joined.includes(other)) await join([other]);
  if (joined.includes(group)) await leave([group]);
  await comeToRest(context, (await finalConfiguration(context, controller)).number);

  const own = world.namesOf(group);
  const reunite = world.separate(others);
  const reconnect = world.cutOff(own, others.flatMap((other) => world.namesOf(other)));
  const hasGap = random.chance(0.5);
  if (hasGap) await leave(others);
  await join([group]);
  await awaitNewest(context, controller, group);
  const readmit = world.cutOff(own, [...world.controllerNames, ...world.clientNames]);
  if (hasGap) await join(others);
  await operators.giveUp(controller, group, new Set());
  for (const other of others) await awaitNewest(context, controller, other);

  reconnect();
  await simulation.sleep(fetchMs);
  if (operators.shardsAt(group).size > 0) {
    throw new Violation("convergence", `group ${group} has fetched shards after it was given up`);
  }
  reunite();
  readmit();
  world.turnOff(group);
  world.replace(group);
}

/**
 * Only one group learns the latest configurations, and that group is then partitioned. The controller is restored from
 * an older backup and so loses those configurations. It then creates different configurations with the same numbers.
 * These do not include the group, either because the group's join was lost too, or because the group is now given up.
 * When the group reconnects, it must discover that it no longer owns its shards (rules 7 to 9).
 */
export async function forgetGroup(context: ForgetfulContext, controller: ShardController): Promise<void> {
  const { simulation, world, operators } = context;
  const random = simulation.random.stream("forgotten group");
  const joined = groupsOf(await finalConfiguration(context, controller));
  const group = random.pick(world.groupsInUse);
  const others = joined.filter((other) => other !== group);
  if (others.length === 0) return;
  const isMember = joined.includes(group) && random.chance(0.5);
  if (joined.includes(group) && !isMember) {
    await inOneStep(simulation, "a leave", leaveEvenLast(controller, [group], { force: true }));
  }
  const { shards } = await controller.settled(0, { timeoutMs: 4 * maxStepMs });

  const backup = await world.backup();
  const own = world.namesOf(group);
  // Groups that were given up may still be running.
  const reunite = world.cutOff(world.groupNames.filter((name) => !own.includes(name)), world.controllerNames);
  const taken = Math.max(0, shards.findIndex((owner) => owner !== group));
  const change = isMember ? controller.move(taken, group, { force: true }) : controller.join(world.groups(group));
  await inOneStep(simulation, "a change that is forgotten", change);
  const before = await awaitNewest(context, controller, group);
  const had = operators.shardsAt(group);
  const reconnect = world.cutOff(own, world.controllerNames);
  const readmit = world.cutOff(own, world.clientNames);
  reunite();
  await world.restoreController(backup);

  if (isMember) await operators.giveUp(controller, group, had);
  // Reassign the partitioned group's shards. Their new owners and the partitioned group may then ask for the same shard
  // under the same configuration number.
  for (const [shard, owner] of before.shards.entries()) {
    if (owner === group) {
      await inOneStep(simulation, "a move", controller.move(shard, random.pick(others), { force: true }));
    }
  }
  await controller.settled(0, { timeoutMs: 4 * maxStepMs });
  const serves = (): boolean =>
    own.some((name) => {
      const status = world.server(name)?.groupStatus();
      return status?.isServing && status.shards.some(({ state }) => state === "serving");
    });
  if (!isMember && serves()) throw new Violation("convergence", `group ${group} serves other groups' shards`);
  reconnect();
  const endMs = simulation.nowMs + maxStepMs;
  while (serves()) {
    if (simulation.nowMs > endMs) throw new Violation("convergence", `group ${group} serves shards it has lost`);
    await simulation.sleep(50);
  }
  readmit();
  world.turnOff(group);
  world.replace(group);
}

/** Waits until the group has the newest configuration. */
async function awaitNewest(
  { simulation, world }: ShardHealingContext,
  controller: ShardController,
  group: GroupId,
): Promise<ShardConfiguration> {
  const newest = await controller.query();
  if (newest === null) throw new Violation("liveness", "there is no configuration");
  const hasArrived = (): boolean =>
    world.namesOf(group).every((name) => (world.server(name)?.groupStatus().number ?? 0) >= newest.number);
  const endMs = simulation.nowMs + maxStepMs;
  while (!hasArrived()) {
    if (simulation.nowMs > endMs) {
      throw new Violation("liveness", `group ${group} does not reach configuration ${newest.number}`);
    }
    await simulation.sleep(50);
  }
  return newest;
}
