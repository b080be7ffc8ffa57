/**
 * A plain store, a sharded store and a `replicate()` app behind one interface, in virtual time. Each cluster has one
 * server.
 *
 * @module
 */
import { HttpApi } from "../../kv/http/mod.ts";
import { type Clerk, ShardClerk, ShardTokens } from "../../kv/mod.ts";
import { clusterNameOf } from "../../kv/shards/config.ts";
import { TokensClient } from "../../raft/mod.ts";
import { askStatus } from "../../raft/server/status.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { AppCluster } from "../raft/replicate/app_cluster.ts";
import { ShardedWorld } from "../support/sharded_world.ts";
import { KvCluster } from "../support/simulated_cluster.ts";
import { nodeKey } from "../support/node_key.ts";

/** What a test can do to any of the clusters. Their clients run on the machine "client". */
export interface Deployment {
  readonly simulation: Simulation;
  tokens(token?: string): TokensClient | ShardTokens;
  /** The machines of all servers. */
  readonly machines: readonly string[];
  killAll(): void;
  startAll(): unknown;
}

/** A plain or sharded store. */
export interface Store<Client extends Clerk | ShardClerk = Clerk | ShardClerk> extends Deployment {
  /** The servers of a plain store. */
  readonly addresses?: readonly string[];
  clerk(token?: string): Client;
  httpApi(): HttpApi;
  /** The number of watches that the servers hold. */
  watches(): Promise<number>;
}

const program = { state: () => ({ count: 0 }), commands: { add: (state: { count: number }) => ++state.count } };

/** An app of `replicate()`. */
export interface App extends Deployment {
  readonly cluster: AppCluster<{ count: number }, typeof program.commands>;
}

async function simulate(run: (simulation: Simulation) => Promise<void>): Promise<void> {
  // Secrets come from the real random number generator.
  using simulation = new Simulation({ seed: 1, guard: false });
  await simulation.run(() => run(simulation), { timeoutMs: 600_000 });
}

function deploymentOf(cluster: KvCluster | App["cluster"]): Deployment {
  const { network, clock, random } = cluster.platform("operator");
  return {
    simulation: cluster.simulation,
    tokens: (token) => new TokensClient(cluster.addresses, { network, clock, random, token }),
    machines: cluster.ids,
    killAll: () => cluster.kill("n1"),
    startAll: () => cluster.startAll(),
  };
}

/** Runs a test with a plain store. */
export function withPlainStore(test: (store: Store<Clerk>) => Promise<void>): Promise<void> {
  return simulate(async (simulation) => {
    const cluster = new KvCluster(simulation, { size: 1 });
    await cluster.startAll();
    const { network, clock, random } = cluster.platform();
    await test({
      ...deploymentOf(cluster),
      addresses: cluster.addresses,
      clerk: (token) => cluster.client("client", { token }),
      httpApi: () => new HttpApi(cluster.addresses, { network, clock, random, requireTokens: false }),
      watches: () => Promise.resolve(Number(cluster.server("n1").service.status().figures.watches)),
    });
  });
}

/** Runs a test with a sharded store of two groups. */
export function withShardedStore(test: (store: Store<ShardClerk>) => Promise<void>): Promise<void> {
  return simulate(async (simulation) => {
    const world = new ShardedWorld(simulation, { groups: [1, 2], servers: 1, shardCount: 4, hashTags: true, nodeKey });
    world.startAll();
    await world.controller().join(world.groups(1, 2));
    const { network, clock, random } = simulation.process("client").start();
    const operator = { ...simulation.process("operator").start(), signal: new AbortController().signal };
    await test({
      simulation,
      tokens: (token) => new ShardTokens(world.controllers, { network, clock, random, token }),
      machines: [...world.controllerNames, ...world.groupNames],
      killAll: () => world.killAll(),
      startAll: () => world.startAll(),
      clerk: (token) => new ShardClerk(world.controllers, { network, clock, random, token }),
      httpApi: () => new HttpApi(world.controllers, { sharded: true, network, clock, random, requireTokens: false }),
      async watches() {
        const statuses = await Promise.all(
          world.servers.map(({ address, group }) =>
            askStatus(address, { ...operator, clusterName: clusterNameOf(group), cluster: null, timeoutMs: 1_000 })
          ),
        );
        return statuses.reduce((sum, { figures }) => sum + Number(figures.watches), 0);
      },
    });
  });
}

/** Runs a test with an app. */
export function withApp(test: (app: App) => Promise<void>): Promise<void> {
  return simulate(async (simulation) => {
    const cluster = new AppCluster(simulation, { ...program, size: 1 });
    await cluster.startAll();
    await test({ ...deploymentOf(cluster), cluster });
  });
}

/** Both kinds of store, by the name of their client. */
export const stores: Readonly<Record<string, (test: (store: Store) => Promise<void>) => Promise<void>>> = {
  Clerk: withPlainStore,
  ShardClerk: withShardedStore,
};
