/**
 * A sharded store on slow disks moves its shards under load, also across a failover.
 *
 * @module
 */
import { ShardController } from "../../../kv/mod.ts";
import type { ShardChange } from "../../../kv/shards/config.ts";
import { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { Counters } from "../reports/counters.ts";
import type { Scenario } from "../scenario.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";
import { slowDown, type SlowPlan } from "./plan.ts";
import { Load, Progress } from "./progress.ts";

const groups = [1, 2];
const shardCount = 2;

export class ShardSteps implements Scenario {
  readonly simulation: Simulation;
  readonly counters = new Counters();
  readonly #plan: SlowPlan;
  readonly #world: ShardedWorld;
  readonly #load: Load;

  constructor(simulation: Simulation, plan: SlowPlan) {
    this.simulation = simulation;
    this.#plan = plan;
    this.#world = new ShardedWorld(simulation, { groups, shardCount });
    this.#load = new Load(simulation);
  }

  get names(): readonly string[] {
    return [...this.#world.controllerNames, ...this.#world.groupNames];
  }

  get answered(): number {
    return this.#load.answered;
  }

  async live(): Promise<void> {
    const { simulation } = this;
    const world = this.#world;
    const progress = new Progress(simulation, this.#plan);
    for (const machines of [world.controllerNames, ...groups.map((group) => world.namesOf(group))]) {
      slowDown(simulation, this.#plan, machines);
    }
    const { network, clock, random } = simulation.process("client").start();
    const patient = { network, clock, random, timeoutMs: Infinity };
    const controller = new ShardController(world.controllers, { ...patient, shardCount });
    const settled = async (changing: Promise<ShardChange>): Promise<void> => {
      const change = await changing;
      if (change.kind !== "changed") throw new Error(`the controller answered ${change.kind}`);
      await controller.settled(change.configuration.number);
    };

    world.startAll();
    await progress.within("bootstrap", progress.until(() => groups.every((id) => world.leaderOf(id) !== undefined)));
    await progress.within("a shard move", settled(controller.join(world.groups(1))));
    const clerk = new ShardClerk(world.controllers, { network, clock, random });
    this.#load.start(["a", "b", "c", "d"], (key, value) => clerk.append(key, value));
    await progress.within("a failover", progress.until(() => this.answered >= 4));
    await progress.within("a shard move", settled(controller.join(world.groups(2))));

    const left = controller.leave([1]);
    const moved = progress.within("a shard move", settled(left));
    const crash = async (): Promise<void> => {
      await left;
      const leader = world.leaderOf(simulation.random.stream("victim").pick(groups));
      if (leader !== undefined) world.kill(leader);
    };
    await Promise.all([moved, crash()]);
    await progress.within(
      "a shard move",
      progress.until(() => world.leaderOf(1) !== undefined).then(async () => {
        while (!await controller.released(1)) await simulation.sleep(200);
      }),
    );
    const auditor = new ShardClerk(world.controllers, patient);
    await this.#load.audit((key) => auditor.get(key));
    this.counters.add("cluster healed on slow disks");
  }
}
