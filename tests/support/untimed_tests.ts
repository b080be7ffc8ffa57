/**
 * The long tests that only compute, mostly in virtual time. `test:all` runs them at a low priority, so that they use
 * the cores while the other long tests wait for processes and timers. A test listed here may stand still for minutes,
 * so it must have no deadline in real time.
 *
 * @module
 */

/** Patterns of files. */
export const untimedTests: readonly string[] = [
  "simulation/*",
  "simulation/{conditions,distances,non_voters,operations,operator_steps,replicate,shards,slow_disks}/*",
  "ordinary/sample",
  "lab/lab",
  "kv/state/memory",
  "kv/shards/client/*",
  "kv/shards/server/{moving,lost_group,quota,recovered_group}",
  "raft/common/{collections,encoding}/*",
  "raft/members/{discovery,repair}/*",
  "raft/rsm/replicate/{deploy/rolling_upgrade,jobs/*}",
  "raft/rsm/service/healthy_load/*",
  "raft/storage/*",
  "raft/testing/{crash_points,linearizability/brute_force}",
  "runtimes/builtins",
  "types",
].map((name) => `tests/${name}_long_test.ts`);
