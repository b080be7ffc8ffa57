/**
 * Turns a key/value scenario of MIT 6.5840 ("the course") into a test case.
 *
 * @module
 */
import type { MsRange } from "../../../raft/testing/mod.ts";
import { LabKvCluster } from "../harness/kv_cluster.ts";
import type { LabCase, SuiteName } from "../harness/lab_test_case.ts";

/** Options of a key/value test. */
export interface KvCaseOptions {
  /** The number of servers. */
  readonly peers: number;
  /** False for the course's unreliable network. Defaults to true. */
  readonly isReliable?: boolean;
  /** The Raft state size in bytes that triggers a snapshot. Defaults to -1, for no snapshots. */
  readonly maxRaftState?: number;
  /** The number of seeds in `deno task test`. Defaults to 3. */
  readonly seeds?: number;
  /** Milliseconds that a client waits for a reply before it tries another server. See `KvClusterOptions`. */
  readonly attemptTimeoutMs?: number;
  /** One-way latency in virtual time. Defaults to the latency of a fast local network. */
  readonly latency?: MsRange;
}

/**
 * Defines a test in one of the course's key/value suites. At the end, the history of client calls is checked for
 * linearizability.
 */
export function kvCase(
  suite: Exclude<SuiteName, "raft" | "rsm">,
  name: string,
  options: KvCaseOptions,
  scenario: (cluster: LabKvCluster) => Promise<void>,
): LabCase {
  const { peers, isReliable = true, maxRaftState = -1, seeds = 3, latency, attemptTimeoutMs } = options;
  return {
    suite,
    name,
    peers,
    seedsInTest: seeds,
    run: async (world) => {
      const profile = {
        ...(latency === undefined ? {} : { latency }),
        ...(attemptTimeoutMs === undefined ? {} : { attemptTimeoutMs }),
      };
      const cluster = await LabKvCluster.make(world, { size: peers, isReliable, maxRaftState, ...profile });
      await scenario(cluster);
      await cluster.finish();
      return { operations: cluster.operations };
    },
  };
}
