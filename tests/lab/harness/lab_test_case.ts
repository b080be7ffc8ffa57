/**
 * The runner's view of a course test.
 *
 * @module
 */
import type { LabWorld } from "./world.ts";

/** The suites, by the course's directory names. */
export type SuiteName =
  | "raft"
  | "kvsrv"
  | "kvsrv1"
  | "lock"
  | "rsm"
  | "kvraft"
  | "kvraft1"
  | "shardctrler"
  | "shardcfg"
  | "shardkv"
  | "shardkv1";

/** The result of a scenario that passed. */
export interface LabReport {
  /** Agreements (raft), or client calls (other suites), as the course counts them. */
  readonly operations: number;
}

/** One official test. */
export interface LabCase {
  readonly suite: SuiteName;
  /** Its official name. */
  readonly name: string;
  /** The number of servers. */
  readonly peers: number;
  /** The number of seeds that `deno task test` runs; fewer for slow tests. */
  readonly seedsInTest: number;
  /** Runs the test once. Throws if a check fails. */
  readonly run: (world: LabWorld) => Promise<LabReport>;
}

/** The time limit of every course test, in milliseconds. */
export const courseTimeLimitMs = 120_000;
