/**
 * The disks and links of a run, which stay slow from its start to its end.
 *
 * @module
 */
import type { SeededRandom, SimulatedDisk, Simulation } from "../../../raft/testing/mod.ts";
import { throttleDisk } from "../../support/throttled_disk.ts";

/**
 * - `steady`: each sync takes about `syncMs`.
 * - `uneven`: a sync takes anything from 5 ms to `syncMs`.
 * - `throttled`: as on a volume without credits, half of `syncMs`, plus the time for the bytes since the last sync.
 */
export type DiskKind = "steady" | "uneven" | "throttled";

export interface SlowPlan {
  readonly service: "store" | "machine" | "shards";
  /** The number of voters of each cluster. */
  readonly nodes: number;
  readonly kind: DiskKind;
  readonly syncMs: number;
  /** How many nodes of each cluster have such a disk. The others have fast ones. */
  readonly slowNodes: number;
  readonly roundTripMs: number;
}

/** The bytes that a throttled disk writes in half of `syncMs`. The load writes far fewer between two syncs. */
const throttledBytes = 64 * 1024;

export function drawSlowPlan(random: SeededRandom): SlowPlan {
  const service = random.pick(["store", "store", "store", "machine", "machine", "shards"] as const);
  const nodes = service === "shards" ? 3 : random.pick([1, 3, 3, 3, 3, 5]);
  const majority = Math.floor(nodes / 2) + 1;
  return {
    service,
    nodes,
    kind: random.pick(["steady", "uneven", "throttled"] as const),
    syncMs: random.pick([200, 400, 600, 900, 1_500, 2_000]),
    slowNodes: random.pick([1, majority, nodes, nodes]),
    roundTripMs: random.pick([0, 0, 20, 120]),
  };
}

/** Slows the disks of `slowNodes` of the machines, and the links between all of them. */
export function slowDown(simulation: Simulation, plan: SlowPlan, machines: readonly string[]): void {
  const random = simulation.random.stream(`slow ${machines.join()}`);
  for (const machine of random.shuffle([...machines]).slice(0, plan.slowNodes)) {
    slowDisk(simulation.process(machine).disk, plan);
  }
  if (plan.roundTripMs === 0) return;
  const latency = { minMs: plan.roundTripMs / 2, maxMs: plan.roundTripMs / 2 };
  for (const from of machines) {
    for (const to of machines) if (from !== to) simulation.network.setLinkLatency(from, to, latency);
  }
}

export function slowDisk(disk: SimulatedDisk, { kind, syncMs }: Pick<SlowPlan, "kind" | "syncMs">): void {
  const setSync = (minMs: number, maxMs: number): void => {
    disk.profile = { ...disk.profile, sync: { minMs, maxMs } };
  };
  if (kind === "steady") return setSync(0.8 * syncMs, syncMs);
  if (kind === "uneven") return setSync(5, syncMs);
  throttleDisk(disk, (bytes) => syncMs / 2 * (1 + bytes / throttledBytes), { includesDirectories: true });
}
