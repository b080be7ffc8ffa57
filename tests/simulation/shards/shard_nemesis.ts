/**
 * Injects the faults of the sharded swarm: it kills, pauses and partitions both group servers and controller servers.
 *
 * @module
 */
import type { CrashPolicy, SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { nonVoterEvents } from "../non_voters/operator.ts";
import { groupReadSituations } from "./group_reads.ts";
import type { Counted } from "../reports/summary.ts";
import type { ShardPlan } from "./shard_plan.ts";
import type { ShardedWorld } from "../../support/sharded_world.ts";
import { pauseMs } from "../../support/seeded_random.ts";

/** The counters of a sharded run. */
export const shardCounted: Counted = {
  faults: [
    "changes of the configuration",
    "wrong addresses",
    "used numbers",
    "lost groups",
    "restored controllers",
    "lost disks",
    ...nonVoterEvents,
    "kills",
    "partitions",
    "pauses",
    "blackouts",
    "rifts",
    "exports",
    "sizes",
    "backups",
    "reads of many keys",
    "listings",
  ],
  rare: groupReadSituations,
};

const crashPolicies: readonly CrashPolicy[] = ["random", "none", "all"];

export class ShardNemesis {
  /** Counts of faults. */
  readonly counts = { kills: 0, partitions: 0, pauses: 0, blackouts: 0, rifts: 0 };
  readonly #simulation: Simulation;
  readonly #world: ShardedWorld;
  readonly #plan: ShardPlan;
  readonly #random: SeededRandom;
  #isActive = false;

  constructor(simulation: Simulation, world: ShardedWorld, plan: ShardPlan) {
    this.#simulation = simulation;
    this.#world = world;
    this.#plan = plan;
    this.#random = simulation.random.stream("nemesis");
  }

  /** Starts injecting faults. */
  start(): void {
    const { kills, partitions, pauses, blackouts, rifts, weather } = this.#plan;
    this.#isActive = true;
    this.#repeat(kills, () => this.#kill(this.#victim()));
    this.#repeat(partitions, () => this.#partition());
    this.#repeat(pauses, () => this.#pause(this.#victim()));
    this.#repeat(blackouts, () => {
      this.counts.blackouts++;
      for (const name of this.#drawSide()) this.#kill(name);
    });
    this.#repeat(rifts, () => this.#rift());
    if (weather.length > 0) this.#changeNetworkFaults();
  }

  /** Heals all faults. */
  heal(): void {
    const { network } = this.#simulation;
    this.#isActive = false;
    network.setFaults(null);
    network.heal();
    for (const name of this.#names) {
      const process = this.#simulation.process(name);
      if (process.state === "paused") process.resume();
      this.#world.start(name);
    }
  }

  get #names(): string[] {
    return [...this.#world.controllerNames, ...this.#world.groupNames];
  }

  /** Picks a group's leader half of the time, and any server otherwise. */
  #victim(): string {
    const leaders = this.#world.groupsInUse.flatMap((group) => this.#world.leaderOf(group) ?? []);
    return leaders.length > 0 && this.#random.chance(0.5) ? this.#random.pick(leaders) : this.#random.pick(this.#names);
  }

  /** Picks either a whole group or a random subset of the servers. */
  #drawSide(): string[] {
    if (this.#random.chance(0.3)) return [...this.#world.namesOf(this.#random.pick(this.#world.groupsInUse))];
    return this.#names.filter(() => this.#random.chance(0.4));
  }

  #repeat(ratePerMinute: number, action: () => void): void {
    if (ratePerMinute === 0) return;
    this.#simulation.scheduler.after(pauseMs(this.#random, ratePerMinute), () => {
      if (!this.#isActive) return;
      action();
      this.#repeat(ratePerMinute, action);
    });
  }

  #later(maxMs: number, action: () => void): void {
    this.#simulation.scheduler.after(10 + maxMs * this.#random.next() ** 2, () => {
      if (this.#isActive) action();
    });
  }

  #kill(name: string): void {
    this.counts.kills++;
    const isPower = this.#random.chance(0.5);
    this.#world.kill(name, isPower ? { kind: "power", disk: this.#random.pick(crashPolicies) } : { kind: "process" });
    this.#later(6_000, () => this.#world.start(name));
  }

  #pause(name: string): void {
    const process = this.#simulation.process(name);
    if (process.state !== "running") return;
    const { lives } = process;
    this.counts.pauses++;
    process.pause();
    this.#later(5_000, () => {
      if (process.lives === lives && process.state === "paused") process.resume();
    });
  }

  /** Splits the servers into two partitions. Clients can reach both. */
  #partition(): void {
    const side = this.#drawSide();
    this.counts.partitions++;
    this.#simulation.network.partition([side, this.#names.filter((name) => !side.includes(name))]);
    this.#later(8_000, () => this.#simulation.network.partition([]));
  }

  /** Cuts the links between the leaders of different groups. */
  #rift(): void {
    this.counts.rifts++;
    this.#later(20_000, this.#world.separateLeaders());
  }

  #changeNetworkFaults(): void {
    const { weather } = this.#plan;
    this.#simulation.network.setFaults(this.#random.chance(0.4) ? null : this.#random.pick(weather));
    this.#later(10_000, () => this.#changeNetworkFaults());
  }
}
