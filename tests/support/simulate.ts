/**
 * Runs a test against a simulated cluster, in virtual time.
 *
 * ```ts
 * const test = simulatedTests({ topic: "expiry", maxRaftState: 1_000 });
 *
 * test("survives a restart", async (cluster, simulation) => {});
 * slow(test)("survives two failures", { size: 5, seed: 7 }, async (cluster) => {});
 * ```
 *
 * @module
 */
import { Simulation, type SimulationOptions } from "../../raft/testing/mod.ts";
import { KvCluster } from "./simulated_cluster.ts";
import { setThresholds } from "./thresholds.ts";

/** What a test does. Unless {@link Setup.around} passes other arguments, it gets the cluster and the simulation. */
type Body<Args extends unknown[], Result = unknown> = (...args: Args) => Promise<Result>;

/** The options of the simulation (the seed is 1 by default), the steps around the body, and the cluster's options. */
export interface Setup<Cluster = KvCluster, Args extends unknown[] = [Cluster, Simulation]>
  extends Partial<SimulationOptions> {
  /** The virtual time after which the run fails; an hour by default. */
  readonly limitMs?: number;
  /** Internal thresholds to set during the run, by name. */
  readonly thresholds?: Readonly<Record<string, number>>;
  /** Creates the cluster, or a fixture that contains one. By default, starts a {@link KvCluster}. */
  readonly start?: (simulation: Simulation, options: never) => Cluster | Promise<Cluster>;
  /** Runs after `start`. */
  readonly prepare?: (cluster: Cluster, simulation: Simulation) => unknown;
  /** Calls the body, in order to pass it other arguments or to check something after it. */
  readonly around?: (cluster: Cluster, body: Body<Args>, simulation: Simulation) => Promise<unknown>;
  /** All other fields are passed to `start`. */
  readonly [option: string]: unknown;
}

/** Returns a {@link Setup.start} that creates a cluster of the given class, and starts its initial members. */
export function started<Cluster extends { startAll(): unknown }, Options>(
  Kind: new (simulation: Simulation, options: Options) => Cluster,
): (simulation: Simulation, options: Options) => Promise<Cluster> {
  return async (simulation, options) => {
    const cluster = new Kind(simulation, options);
    await cluster.startAll();
    return cluster;
  };
}

/** The default of {@link Setup.start}. */
export const startKvCluster = started(KvCluster);

/** Runs `body` in a new simulation, and returns its result. */
export async function simulate<Cluster = KvCluster, Args extends unknown[] = [Cluster, Simulation], Result = void>(
  setup: Setup<Cluster, Args>,
  body: Body<Args, Result>,
): Promise<Result> {
  const { seed = 1, network = {}, disk = {}, cost, guard = true, record = false, ...rest } = setup;
  const { limitMs = 3_600_000, thresholds, start = startKvCluster, prepare, around, ...options } = rest;
  using _thresholds = thresholds && setThresholds(thresholds);
  using simulation = new Simulation({ seed, network, disk, guard, record, ...cost && { cost } });
  return await simulation.run(async () => {
    const cluster = await start(simulation, options as never) as Cluster;
    await prepare?.(cluster, simulation);
    if (around) return await around(cluster, body, simulation) as Result;
    return await body(...[cluster, simulation] as Args);
  }, { timeoutMs: limitMs });
}

/** A {@link Setup} for {@link simulatedTests}. */
export interface TestSetup<Cluster, Args extends unknown[]> extends Setup<Cluster, Args> {
  /** Precedes the name of the test, with a colon. */
  readonly topic?: string;
  /** Runs the test once with each of these seeds. */
  readonly seeds?: readonly (number | string)[];
  /** Whether the name of the test, without the topic, is its seed. */
  readonly isSeededByName?: boolean;
}

/** Declares a test. Its overrides replace the defaults, except that thresholds are merged. */
export type SimulatedTest<Cluster, Args extends unknown[]> = (
  name: string,
  ...rest: [body: Body<Args>] | [overrides: TestSetup<Cluster, Args>, body: Body<Args>]
) => void;

/** Returns a `test()` with the given defaults. `slow(test)` declares slow tests. */
export function simulatedTests<Cluster = KvCluster, Args extends unknown[] = [Cluster, Simulation]>(
  defaults: TestSetup<Cluster, Args> = {},
): SimulatedTest<Cluster, Args> {
  return (name, ...rest) => {
    const [overrides, body] = rest.length === 1 ? [undefined, rest[0]] : rest;
    const { topic, isSeededByName, seed = isSeededByName ? name : 1, seeds = [seed], ...setup } = {
      ...defaults,
      ...overrides,
    };
    if (overrides?.thresholds) setup.thresholds = { ...defaults.thresholds, ...overrides.thresholds };
    Deno.test(topic === undefined ? name : `${topic}: ${name}`, async () => {
      for (const seed of seeds) await simulate({ ...setup, seed }, body);
    });
  };
}
