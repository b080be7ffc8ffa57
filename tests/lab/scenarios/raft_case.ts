/**
 * Turns a Raft scenario into a test case.
 *
 * @module
 */
import type { LabCase } from "../harness/lab_test_case.ts";
import { RaftCluster, type RaftClusterOptions } from "../harness/raft_cluster.ts";

/** Options of a Raft test. */
export interface RaftCaseOptions extends RaftClusterOptions {
  /** The number of seeds in `deno task test`. Defaults to 10. */
  readonly seeds?: number;
}

/** Defines a test in the Raft suite of MIT 6.5840. */
export function raftCase(
  name: string,
  peers: number,
  scenario: (cluster: RaftCluster) => Promise<void>,
  options: RaftCaseOptions = {},
): LabCase {
  return {
    suite: "raft",
    name,
    peers,
    seedsInTest: options.seeds ?? 10,
    run: async (world) => {
      const cluster = await RaftCluster.make(world, peers, options);
      await scenario(cluster);
      return { operations: cluster.agreements };
    },
  };
}
