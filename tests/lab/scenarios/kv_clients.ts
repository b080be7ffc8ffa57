/**
 * The shared part of the *generic* key/value tests of MIT 6.5840 ("the course"). These tests all run one scenario with
 * different options: clients run for a few seconds while servers are partitioned, crashed and restarted.
 *
 * @module
 */
import type { MsRange } from "../../../raft/testing/mod.ts";
import type { LabKvCluster } from "../harness/kv_cluster.ts";
import { electionTimeoutMs } from "../harness/lab_cluster.ts";
import type { KvCaseOptions } from "./kv_case.ts";

/** Options of a generic test. */
export interface GenericOptions {
  /** The number of clients. Defaults to 1. */
  readonly clients?: number;
  /** The number of servers. Defaults to 5. */
  readonly peers?: number;
  /** Whether to use the course's unreliable network. */
  readonly isUnreliable?: boolean;
  /** Whether all servers crash at the end of each iteration. */
  readonly crashes?: boolean;
  /** Whether the servers are repartitioned at random every second. */
  readonly partitions?: boolean;
  /** The Raft state size in bytes that triggers a snapshot. Defaults to -1, for no snapshots. */
  readonly maxRaftState?: number;
  /**
   * Whether clients pick their keys at random from a shared set. In the 2024 suite, this option also makes the clients
   * send puts, in addition to appends and gets.
   */
  readonly randomKeys?: boolean;
  /** The number of seeds in `deno task test`. Defaults to 2. */
  readonly seeds?: number;
  /** How long the clients run in each iteration, in milliseconds. Defaults to 5000. */
  readonly clientsMs?: number;
  /** The number of iterations. Defaults to 3. */
  readonly iterations?: number;
  /**
   * One-way latency in virtual time. The default is chosen so that the clients make about as many calls as in the
   * course.
   */
  readonly latency?: MsRange;
}

/** The default number of iterations, each of which runs clients, injects faults and checks the results. */
export const defaultIterations = 3;
/** The default time that clients run in each iteration, in milliseconds. */
const defaultClientsMs = 5_000;

/** A shared flag that stops background tasks. */
export interface Stop {
  isDone: boolean;
}

/** Repartitions the servers at random every second, until stopped. */
async function partitioner(cluster: LabKvCluster, stop: Stop): Promise<void> {
  const { world } = cluster;
  while (!stop.isDone) {
    const sides = cluster.everyone.map((server) => ({ server, side: world.random.integer(2) }));
    const groupOf = (wanted: number): number[] => sides.flatMap(({ server, side }) => side === wanted ? server : []);
    cluster.partition(groupOf(0), groupOf(1));
    await world.sleep(electionTimeoutMs + world.random.integer(200));
  }
}

/** With these latencies, clients that never pause make about as many calls as in the course. */
const oneClientLatency = { minMs: 1.5, maxMs: 5 };
const manyClientsLatency = { minMs: 5, maxMs: 15 };

/** Converts the options of a generic test to those of its test case. */
export function caseOptions(options: GenericOptions): KvCaseOptions {
  const { clients = 1, peers = 5, isUnreliable = false, maxRaftState = -1, seeds = 2 } = options;
  const { latency = clients === 1 ? oneClientLatency : manyClientsLatency } = options;
  return { peers, isReliable: !isUnreliable, maxRaftState, seeds, latency };
}

/** Runs clients for a while, injects the faults that the options select, and returns the clients' results. */
export async function withClients<T>(
  cluster: LabKvCluster,
  options: GenericOptions,
  run: (number: number, stop: Stop) => Promise<T>,
): Promise<T[]> {
  const { world } = cluster;
  const { clients = 1, partitions = false, crashes = false, clientsMs = defaultClientsMs } = options;
  const stop: Stop = { isDone: false };
  const running = Array.from({ length: clients }, (_, number) => run(number, stop));
  // Report a client's failure immediately instead of when its promise is awaited.
  for (const client of running) client.catch((error) => world.fail(error));
  if (partitions) {
    // Let the clients make some progress first.
    await world.sleep(1_000);
    const stopPartitions: Stop = { isDone: false };
    const partitioning = partitioner(cluster, stopPartitions);
    await world.sleep(clientsMs);
    stop.isDone = stopPartitions.isDone = true;
    await partitioning;
    cluster.partition();
    await world.sleep(electionTimeoutMs);
  } else {
    await world.sleep(clientsMs);
    stop.isDone = true;
  }
  if (crashes) {
    await cluster.crashAll();
    await world.sleep(electionTimeoutMs);
    await cluster.restartAll();
  }
  return await Promise.all(running);
}
