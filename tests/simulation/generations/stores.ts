/**
 * A plain and a sharded store, behind the calls of an operator who replaces them.
 *
 * @module
 */
import { Clerk } from "../../../kv/mod.ts";
import { defaultTiming } from "../../../raft/node/contracts/timing.ts";
import { restoreBackup } from "../../../raft/rsm/admin/backup.ts";
import { recoverDataDirectory } from "../../../raft/rsm/admin/disk.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { ShardedWorld } from "../../support/sharded_world.ts";
import type { AnyClerk } from "../queues/store.ts";
import { dataDir, RecoveryHosts } from "../recoveries/machines.ts";

/** Replaces the running store with one that is restored from a certain backup. */
export type Restore = () => Promise<void>;

export interface ReplaceableStore {
  readonly names: readonly string[];
  start(): Promise<void>;
  clerk(): AnyClerk;
  save(): Promise<Restore>;
  /** Runs `balsa disk recover` on the node that has the keys. */
  recover(): Promise<void>;
}

export class PlainStore implements ReplaceableStore {
  readonly names = ["n1"];
  readonly #simulation: Simulation;
  readonly #hosts: RecoveryHosts;
  #clients = 0;

  constructor(simulation: Simulation, maxRaftState: number) {
    this.#simulation = simulation;
    this.#hosts = new RecoveryHosts(simulation, 1, { timing: defaultTiming, maxRaftState });
  }

  async start(): Promise<void> {
    this.#hosts.start("n1");
    while (this.#hosts.server("n1")?.service.isServingLeader !== true) await this.#simulation.sleep(10);
  }

  clerk(): AnyClerk {
    const { network, clock, random } = this.#simulation.process(`client ${++this.#clients}`).start();
    return new Clerk(this.#hosts.addresses, { network, clock, random, timeoutMs: Infinity });
  }

  async save(): Promise<Restore> {
    const hosts = this.#hosts;
    const backup = await hosts.backup();
    return async () => {
      hosts.stop("n1");
      hosts.empty("n1");
      await hosts.command(
        "n1",
        (platform) => restoreBackup(backup, { id: "n1", peers: hosts.peers, dataDir, platform }),
      );
      await this.start();
    };
  }

  async recover(): Promise<void> {
    this.#hosts.stop("n1");
    await this.#hosts.command("n1", (platform) => recoverDataDirectory(dataDir, platform));
    await this.start();
  }
}

export class ShardedStore implements ReplaceableStore {
  readonly names: readonly string[];
  readonly #world: ShardedWorld;

  constructor(simulation: Simulation, maxRaftState: number, shardCount: number) {
    this.#world = new ShardedWorld(simulation, { groups: [1], servers: 1, shardCount, maxRaftState });
    this.names = this.#world.namesOf(1);
  }

  async start(): Promise<void> {
    this.#world.startAll();
    await using controller = this.#world.controller();
    await controller.join(this.#world.groups(1));
    await controller.settled();
  }

  clerk(): AnyClerk {
    return this.#world.clerk();
  }

  async save(): Promise<Restore> {
    const world = this.#world;
    const backup = await world.saveShards();
    return async () => {
      world.wipeController();
      world.wipe(1);
      await world.restoreShards(backup, 1);
    };
  }

  recover(): Promise<void> {
    return this.#world.runOffline(this.names[0] ?? "", recoverDataDirectory);
  }
}
