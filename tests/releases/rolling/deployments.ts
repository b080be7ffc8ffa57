/**
 * A plain store, a sharded store and a `replicate()` program, each as a set of counters.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { Clerk, Replicated, ReplicatedContext } from "../../../mod.ts";
import type { Platform } from "../../../raft/mod.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { until } from "../../support/until.ts";
import { Group, type Release } from "./group.ts";

/** A client. */
export interface Counter {
  /** Adds 1, and returns the new count. */
  increment(key: string): Promise<number>;
  /** Returns the count, once the load has ended. */
  read(key: string): Promise<number>;
}

/** A running system. */
export interface Deployment {
  /** The shard controller, if there is one. */
  readonly controller?: Group;
  /** The Raft groups that hold the counts. */
  readonly groups: readonly Group[];
  /** Starts a client of a release on the machine `name`. */
  readonly connect: (release: Release, name: string) => Counter;
  /** Starts to move a shard, if there are any. */
  readonly startMove?: () => Promise<void>;
}

function portsOf(simulation: Simulation, name: string): Pick<Platform, "network" | "clock" | "random"> {
  const { network, clock, random } = simulation.process(name).start();
  return { network, clock, random };
}

function counterOf(clerk: Pick<Clerk, "increment" | "get">): Counter {
  return { increment: (key) => clerk.increment(key), read: async (key) => Number(await clerk.get(key)) };
}

export async function plainStore(simulation: Simulation, first: Release): Promise<Deployment> {
  const group = new Group(simulation, 1, "balsa", ({ KvServer }, options) => KvServer.start(options));
  await group.startAll(first);
  return {
    groups: [group],
    connect: ({ Clerk }, name) => counterOf(new Clerk(group.addresses, portsOf(simulation, name))),
  };
}

export async function shardedStore(simulation: Simulation, first: Release): Promise<Deployment> {
  const shardCount = 4;
  const clusterName = "shard-controller";
  const controller = new Group(simulation, 0, clusterName, ({ KvServer }, options) => {
    return KvServer.start({ ...options, clusterName });
  });
  const controllers = controller.addresses;
  const groups = [1, 2].map((group) => {
    return new Group(simulation, group, `shard-group-${group}`, ({ ShardServer }, options) => {
      return ShardServer.start({ ...options, group, controllers });
    });
  });
  await Promise.all([controller, ...groups].map((group) => group.startAll(first)));
  const control = new first.ShardController(controllers, { ...portsOf(simulation, "operator"), shardCount });
  await control.join(Object.fromEntries(groups.map((group, at) => [at + 1, group.addresses])));
  let moves = 0;
  return {
    controller,
    groups,
    connect: ({ ShardClerk }, name) => counterOf(new ShardClerk(controllers, portsOf(simulation, name))),
    async startMove(): Promise<void> {
      await control.settled();
      const shard = moves++ % shardCount;
      const owner = (await control.query())?.shards[shard];
      assertEquals((await control.move(shard, owner === 1 ? 2 : 1)).kind, "changed");
    },
  };
}

interface Counts {
  readonly called: Record<string, number>;
  readonly fired: Record<string, number>;
}

const commands = {
  increment({ called }: Counts, key: string, context: ReplicatedContext): number {
    context.after(500, "fire", key);
    called[key] = (called[key] ?? 0) + 1;
    return called[key];
  },
  fire({ fired }: Counts, key: string): void {
    fired[key] = (fired[key] ?? 0) + 1;
  },
};

/** Each call also sets a timer, which must fire once. */
export async function program(simulation: Simulation, first: Release): Promise<Deployment> {
  const state = (): Counts => ({ called: {}, fired: {} });
  const group = new Group(
    simulation,
    1,
    "balsa",
    ({ replicate }, options) => replicate({ ...options, state, commands }),
  );
  await group.startAll(first);
  const connect = (release: Release, name: string): Counter => {
    const app = release.connect<Replicated<Counts, typeof commands>>(group.addresses, portsOf(simulation, name));
    return {
      increment: (key) => app.call.increment(key),
      async read(key: string): Promise<number> {
        const haveFired = (): Promise<boolean> => app.read(({ called, fired }) => called[key] === fired[key]);
        await until(`the timers of ${key}`, haveFired, { clock: simulation.clock });
        return await app.read(({ called }) => called[key] ?? 0);
      },
    };
  };
  return { groups: [group], connect };
}
