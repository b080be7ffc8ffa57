/**
 * Measures in virtual time what four non-voters cost the writes of three voters. Work takes time, as in the steady-load
 * scenario, and the load lasts for many snapshots.
 *
 * @module
 */
import { MembersClient } from "../../../raft/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { Load } from "../steady/load.ts";
import { steadyCost } from "../steady/world.ts";

/** The state of the non-voters during the measurement. With "absent", the cluster has none. */
export const conditions = ["absent", "healthy", "dead", "frozen", "200 ms away"] as const;

/** One of {@link conditions}. */
export type Condition = typeof conditions[number];

/** The load. */
export const writeLoad = { perSecond: 200, seconds: 30, keys: 1_000, valueBytes: 500 } as const;

/** The result of one run. Latencies are in milliseconds. */
export interface WriteLatency {
  readonly writes: number;
  readonly failed: number;
  /** The number of snapshots that the leader took. */
  readonly snapshots: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

const nonVoters = ["r1", "r2", "r3", "r4"];

/** The one-way latency to a distant non-voter. */
const distance = { minMs: 200, maxMs: 204 };

/** Runs the load. The condition begins with it, so the time until the leader notices is measured too. */
export async function measureWrites(seed: number, condition: Condition): Promise<WriteLatency> {
  using simulation = new Simulation({ seed: `non-voters ${seed}`, cost: steadyCost });
  const cluster = new KvCluster(simulation, { maxRaftState: 200_000 });
  return await simulation.run(async () => {
    await cluster.startAll();
    const { network, clock } = cluster.platform("operator");
    for (const name of condition === "absent" ? [] : nonVoters) {
      await cluster.start(name, { join: cluster.addresses });
      await new MembersClient(cluster.addresses, { network, clock }).add(name, cluster.address(name), { voter: false });
    }
    return await runLoad(cluster, condition);
  }, { timeoutMs: 600_000 });
}

async function runLoad(cluster: KvCluster, condition: Condition): Promise<WriteLatency> {
  const { simulation } = cluster;
  const clerk = cluster.client("load", { timeoutMs: 10_000 });
  await clerk.put("ready", "yes");
  const leader = cluster.server(cluster.leader() ?? "");
  for (const name of nonVoters) impose(cluster, name, condition);
  const value = "v".repeat(writeLoad.valueBytes);
  const latencies: number[] = [];
  const snapshots = new Set<number>();
  const load = new Load(simulation, "writes", writeLoad.perSecond, async (n) => {
    const startedMs = simulation.nowMs;
    await clerk.put(`k${n % writeLoad.keys}`, value);
    latencies.push(simulation.nowMs - startedMs);
    snapshots.add(leader.service.node.status().snapshot.last.index);
  });
  await simulation.sleep(1_000 * writeLoad.seconds);
  load.stop();
  await cluster.until("the last writes", () => load.inFlight === 0, 20_000);
  latencies.sort((one, other) => one - other);
  const at = (share: number): number => latencies[Math.floor(share * (latencies.length - 1))] ?? NaN;
  const { done: writes, failed } = load;
  return { writes, failed, snapshots: snapshots.size - 1, p50: at(0.5), p99: at(0.99), max: at(1) };
}

function impose(cluster: KvCluster, name: string, condition: Condition): void {
  const { simulation } = cluster;
  if (condition === "dead") cluster.kill(name, "power");
  if (condition === "frozen") simulation.process(name).pause();
  if (condition !== "200 ms away") return;
  for (const other of [...cluster.ids, "load"]) {
    simulation.network.setLinkLatency(other, name, distance);
    simulation.network.setLinkLatency(name, other, distance);
  }
}
