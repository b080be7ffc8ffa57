/**
 * A worker thread of `crash_states.ts`: tests clusters whose nodes all lose power simultaneously.
 *
 * @module
 */
import { type ClusterCrashTally, runClusterCrashes } from "../members/repair/cluster_crashes.ts";

/** The part of a worker's global scope that is used here. */
interface WorkerScope {
  onmessage: (() => void) | null;
  postMessage(tallies: ClusterCrashTally[]): void;
}

async function crashAll(): Promise<ClusterCrashTally[]> {
  return [
    // The first run crashes during startup and log recovery, the second while serving, and the third during snapshots.
    await runClusterCrashes(400, { seed: 1, from: 1, step: 1, period: 400 }),
    await runClusterCrashes(400, { seed: 2, from: 100, step: 7, period: 2_800 }),
    await runClusterCrashes(400, { seed: 3, from: 300, step: 11, period: 1_200 }),
  ];
}

function serve(scope: WorkerScope): void {
  scope.onmessage = async () => scope.postMessage(await crashAll());
}

declare const self: WorkerScope;
serve(self);
