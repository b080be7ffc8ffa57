/**
 * Pads the state so that its snapshots need several chunks, without slowing anything else down: a few large values are
 * written once at the start.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import type { SwarmCluster } from "./cluster.ts";
import type { Workload } from "./workload.ts";

/** Size of one value in bytes, below the maximum value size. */
const valueBytes = 400_000;

/** The dependencies of {@link loadPadding}. */
export interface PaddingContext {
  readonly simulation: Simulation;
  readonly cluster: SwarmCluster;
  readonly workload: Workload;
}

/** Writes `bytes` of padding. Call it before any fault is injected. */
export async function loadPadding(
  { simulation, cluster, workload }: PaddingContext,
  bytes: number,
): Promise<void> {
  if (bytes === 0) return;
  const process = simulation.process("loader");
  const { network, clock, random } = process.start();
  const clerk = new Clerk(cluster.addresses, { network, clock, random, timeoutMs: Infinity });
  for (let left = bytes, number = 1; left > 0; left -= valueBytes, number++) {
    await workload.write(clerk, "put", `ballast-${number}`, Math.floor(Math.min(left, valueBytes)));
  }
  process.kill();
}
