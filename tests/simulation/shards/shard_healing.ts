/**
 * The end of a run of the sharded swarm: faults are healed, and the store must *settle*: all servers reach the newest
 * configuration, and no shard is still moving.
 *
 * The total time depends on the backlog: operators may have created any number of configurations, and groups must
 * process them one by one, moving shards for each. So the check limits the time without progress, not the total time.
 * Within {@link maxStepTimeouts} election timeouts, some server must make a *step*: it must get further than it has
 * ever been, for example by applying a configuration or by receiving more bytes of a shard. There are finitely many
 * such steps, because configuration numbers cannot exceed the newest number, and transferred bytes cannot exceed the
 * size of a shard. The store therefore eventually settles. A move that keeps restarting is not progress. Every other
 * wait in this phase, such as for a reply from the controller, gets the time limit of a single step.
 *
 * @module
 */
import type { ShardController } from "../../../kv/shards/client/controller.ts";
import { groupsOf, type ShardConfiguration } from "../../../kv/shards/config.ts";
import type { GroupStatus } from "../../../kv/shards/protocol.ts";
import { defaultTiming, electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { settlesWithin } from "../checks/healing_context.ts";
import { maxRecoveryTimeouts } from "../faults/nemesis_context.ts";
import type { ShardedWorld } from "../../support/sharded_world.ts";
import { Violation } from "../checks/violation.ts";
import { leaveEvenLast } from "../../support/last_group.ts";

/**
 * Time limit for one step, in election timeouts. A step may first have to wait up to `maxRecoveryTimeouts` for a
 * leader. It may then wait equally long for its requests to another group to time out: that group has three servers,
 * and trying each can take one `askTimeoutMs` to connect and another for the reply.
 */
const maxStepTimeouts = 2 * maxRecoveryTimeouts;

/** Time limit for one step, in milliseconds. */
export const maxStepMs = maxStepTimeouts * electionTimeoutMs(defaultTiming);

/** Time limit for moving a few dozen shards, in milliseconds. */
const manyStepsMs = 4 * maxStepMs;

/** Interval between checks for progress, in milliseconds. */
const pollMs = 25;

/** Dependencies of the healing phase. */
export interface ShardHealingContext {
  readonly simulation: Simulation;
  /** The servers. */
  readonly world: ShardedWorld;
}

/** Awaits `step` for at most `beforeMs` plus {@link maxStepMs}. Rejects with a {@link Violation} on timeout. */
export async function inOneStep<Result>(
  simulation: Simulation,
  what: string,
  step: Promise<Result>,
  beforeMs = 0,
): Promise<Result> {
  if (await settlesWithin(simulation, step, beforeMs + maxStepMs)) return await step;
  throw new Violation(
    "liveness",
    `${what} did not complete within ${maxStepTimeouts} election timeouts (${maxStepMs} ms)`,
  );
}

/** Returns the newest configuration. If it has no groups, first lets all groups join. */
export async function finalConfiguration(
  { simulation, world }: ShardHealingContext,
  controller: ShardController,
): Promise<ShardConfiguration> {
  const query = (): Promise<ShardConfiguration | null> =>
    inOneStep(simulation, "a query for the newest configuration", controller.query());
  const found = await query();
  if (found !== null && groupsOf(found).length > 0) return found;
  const joining = controller.join(world.groups(...world.groupsInUse));
  await inOneStep(simulation, "the groups' return", joining);
  return await query() ?? found ?? Promise.reject(new Violation("liveness", "there is no configuration"));
}

/**
 * Kills one group, removes that group and a second group from the configuration, and then lets the second group rejoin.
 * All shards except the dead group's must reach their new owners while that group is still down.
 */
export async function outliveDeadGroup(
  { simulation, world }: ShardHealingContext,
  controller: ShardController,
): Promise<void> {
  const { groups, shards } = await finalConfiguration({ simulation, world }, controller);
  const away = world.groupsInUse.filter((group) => !Object.hasOwn(groups, group));
  const joining = away.length === 0 ? controller.rebalance({ force: true }) : controller.join(world.groups(...away));
  await inOneStep(simulation, "the groups' return", joining);
  const before = await controller.settled(0, { timeoutMs: manyStepsMs });
  const [dead, leaving, staying] = groupsOf(before);
  if (dead === undefined || leaving === undefined || staying === undefined) return;
  world.turnOff(dead);
  await inOneStep(simulation, "a leave", leaveEvenLast(controller, [dead, leaving], { force: true }));
  await inOneStep(simulation, "a return", controller.join(world.groups(leaving)));
  const living = [...shards.keys()].filter((shard) => before.shards[shard] !== dead);
  await controller.settled(0, { shards: living, timeoutMs: manyStepsMs });
  world.turnOn(dead);
}

/** Waits until all servers have settled at a configuration. Rejects with a {@link Violation} if progress stalls. */
export async function comeToRest({ simulation, world }: ShardHealingContext, number: number): Promise<void> {
  const names = world.groupsInUse.flatMap((group) => world.namesOf(group));
  const farthest = new Map<string, readonly number[]>();
  let steppedAtMs = simulation.nowMs;
  while (!names.every((name) => world.isAtRest(name, number))) {
    for (const name of names) {
      const status = world.server(name)?.groupStatus();
      if (status === undefined) continue;
      const [found, best] = [progressOf(status), farthest.get(name)];
      if (best !== undefined && !isFarther(found, best)) continue;
      farthest.set(name, found);
      steppedAtMs = simulation.nowMs;
    }
    if (simulation.nowMs > steppedAtMs + maxStepMs) {
      const waiting = names.filter((name) => !world.isAtRest(name, number));
      const states = waiting.map((name) => JSON.stringify(world.server(name)?.groupStatus() ?? `${name} does not run`));
      throw new Violation(
        "liveness",
        `no progress towards configuration ${number} within ${maxStepTimeouts} election timeouts (${maxStepMs} ms): ` +
          states.join("; "),
      );
    }
    await simulation.sleep(pollMs);
  }
}

/** Returns a server's progress as a tuple that increases in lexicographic order. */
function progressOf({ number, shards, obligations }: GroupStatus): readonly number[] {
  const gaining = shards.filter(({ state }) => state === "gaining");
  const lost = shards.filter(({ state }) => state === "lost");
  const sum = (field: "frozenAt" | "bytes"): number => gaining.reduce((total, shard) => total + shard[field], 0);
  // A shard may arrive, be passed on at once, and have to be fetched again for a later configuration. The number of
  // shards being fetched then stays the same. But `frozenAt`, the number of the configuration that moved the shard,
  // increases.
  return [number, -gaining.length, sum("frozenAt"), sum("bytes"), -obligations, -lost.length];
}

function isFarther(left: readonly number[], right: readonly number[]): boolean {
  const at = left.findIndex((part, position) => part !== right[position]);
  return at >= 0 && (left[at] ?? 0) > (right[at] ?? 0);
}
