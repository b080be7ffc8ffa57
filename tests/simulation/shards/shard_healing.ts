/**
 * The end of a run of the sharded swarm: faults are taken back, and the store must come to rest.
 *
 * How long that takes in all depends on how much was left to do: operators may have made any number of configurations that
 * groups have to go through one by one, moving shards for each. What must be bounded is the time in which nothing is done:
 * within {@link maxStepTimeouts} election timeouts some server must come closer to the newest configuration than it has ever
 * been. There are finitely many such steps (numbers are bounded by the newest one, bytes by the size of a shard), so the end
 * follows; a move that begins again and again is no step. Everything else that a server waits for is a single step.
 *
 * @module
 */
import type { ShardController } from "../../../kv/shards/client/controller.ts";
import { groupsOf, type ShardConfiguration } from "../../../kv/shards/config.ts";
import type { GroupStatus } from "../../../kv/shards/protocol.ts";
import { defaultTiming, electionTimeoutMs } from "../../../raft/node/timing.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { settlesWithin } from "../healing_context.ts";
import { maxRecoveryTimeouts } from "../nemesis_context.ts";
import type { ShardedWorld } from "./sharded_world.ts";
import { Violation } from "../violation.ts";

/**
 * A step may have to wait for a leader, as everything after a heal, and then as long again for connections that went silent:
 * those to three servers of another group, each with one `askTimeoutMs` for the connection and one for the answer.
 */
const maxStepTimeouts = 2 * maxRecoveryTimeouts;

/** A step may take so long, in milliseconds. */
export const maxStepMs = maxStepTimeouts * electionTimeoutMs(defaultTiming);

/** Some dozens of shards may take so long to move. */
const manyStepsMs = 4 * maxStepMs;

/** How often is looked for a step, in milliseconds. */
const pollMs = 25;

/** What healing works with. */
export interface ShardHealingContext {
  /** The world. */
  readonly simulation: Simulation;
  /** The servers. */
  readonly world: ShardedWorld;
}

/** What is waited for, for one step and whatever those who do it do before. Rejects with a {@link Violation} if it is late. */
export async function inOneStep<Result>(
  simulation: Simulation,
  what: string,
  step: Promise<Result>,
  beforeMs = 0,
): Promise<Result> {
  if (await settlesWithin(simulation, step, beforeMs + maxStepMs)) return await step;
  throw new Violation("liveness", `${what}: not within ${maxStepTimeouts} election timeouts (${maxStepMs} ms)`);
}

/** The newest configuration; if it has no groups, all of them join. */
export async function finalConfiguration(
  { simulation, world }: ShardHealingContext,
  controller: ShardController,
): Promise<ShardConfiguration> {
  const query = (): Promise<ShardConfiguration | null> =>
    inOneStep(simulation, "a look at the newest configuration", controller.query());
  const found = await query();
  if (found !== null && groupsOf(found).length > 0) return found;
  const joining = controller.join(world.groups(...world.groupsInUse));
  await inOneStep(simulation, "the groups' return", joining);
  return await query() ?? found ?? Promise.reject(new Violation("liveness", "there is no configuration"));
}

/** All groups are there, one dies, and another one leaves with it and comes back: only what the dead one has may wait for it. */
export async function outliveDeadGroup(
  { simulation, world }: ShardHealingContext,
  controller: ShardController,
): Promise<void> {
  const { groups, shards } = await finalConfiguration({ simulation, world }, controller);
  const away = world.groupsInUse.filter((group) => !Object.hasOwn(groups, group));
  const joining = away.length === 0 ? controller.rebalance() : controller.join(world.groups(...away));
  await inOneStep(simulation, "the groups' return", joining);
  const before = await controller.settled(0, { timeoutMs: manyStepsMs });
  const [dead, leaving, staying] = groupsOf(before);
  if (dead === undefined || leaving === undefined || staying === undefined) return;
  world.turnOff(dead);
  await inOneStep(simulation, "a leave", controller.leave([dead, leaving]));
  await inOneStep(simulation, "a return", controller.join(world.groups(leaving)));
  const living = [...shards.keys()].filter((shard) => before.shards[shard] !== dead);
  await controller.settled(0, { shards: living, timeoutMs: manyStepsMs });
  world.turnOn(dead);
}

/** Waits until all servers are at rest at a configuration; rejects with a {@link Violation} when no step is made. */
export async function comeToRest({ simulation, world }: ShardHealingContext, number: number): Promise<void> {
  const names = world.groupsInUse.flatMap((group) => world.namesOf(group));
  const farthest = new Map<string, readonly number[]>();
  let steppedAtMs = simulation.nowMs;
  while (!names.every((name) => world.isAtRest(name, number))) {
    for (const name of names) {
      const status = world.server(name)?.groupStatus();
      if (status === undefined) continue;
      const [found, best] = [distanceMade(status), farthest.get(name)];
      if (best !== undefined && !isFarther(found, best)) continue;
      farthest.set(name, found);
      steppedAtMs = simulation.nowMs;
    }
    if (simulation.nowMs > steppedAtMs + maxStepMs) {
      const waiting = names.filter((name) => !world.isAtRest(name, number));
      const states = waiting.map((name) => JSON.stringify(world.server(name)?.groupStatus() ?? `${name} does not run`));
      throw new Violation(
        "liveness",
        `no step to configuration ${number} within ${maxStepTimeouts} election timeouts (${maxStepMs} ms): ` +
          states.join("; "),
      );
    }
    await simulation.sleep(pollMs);
  }
}

/** How far a server has come, the most important number first; each of them grows while those before it stay. */
function distanceMade({ number, shards, obligations }: GroupStatus): readonly number[] {
  const gaining = shards.filter(({ state }) => state === "gaining");
  const lost = shards.filter(({ state }) => state === "lost");
  const sum = (figure: "frozenAt" | "bytes"): number => gaining.reduce((total, shard) => total + shard[figure], 0);
  // A shard that goes on as soon as it is here may come back, by a later configuration.
  return [number, -gaining.length, sum("frozenAt"), sum("bytes"), -obligations, -lost.length];
}

function isFarther(left: readonly number[], right: readonly number[]): boolean {
  const at = left.findIndex((part, position) => part !== right[position]);
  return at >= 0 && (left[at] ?? 0) > (right[at] ?? 0);
}
