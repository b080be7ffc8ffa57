/**
 * Checks of the speed and size limits in the key/value suites.
 *
 * @module
 */
import type { LabKvCluster } from "../harness/kv_cluster.ts";
import { demand } from "../harness/world.ts";

/** The maximum mean latency of a call, in milliseconds. This is a third of a heartbeat interval. */
const maxMsPerCall = 100 / 3;

/** Fails if sequential calls took too long on average. */
export function checkSpeed(tookMs: number, calls: number): void {
  const meanMs = tookMs / calls;
  demand(
    meanMs <= maxMsPerCall,
    `a call took ${meanMs.toFixed(1)} ms on average, more than ${maxMsPerCall.toFixed(1)} ms`,
  );
}

/**
 * Fails unless the largest snapshot has 1 to 500 bytes. The store must have only one short key and one client, so that
 * a larger snapshot means that the server keeps too much state for deduplicating requests.
 */
export function checkSnapshotSize(cluster: LabKvCluster): void {
  const bytes = Math.max(...cluster.instances.map((instance) => instance.snapshotBytes));
  demand(bytes > 0 && bytes <= 500, `the snapshot has ${bytes} bytes; it should have 1 to 500`);
}
