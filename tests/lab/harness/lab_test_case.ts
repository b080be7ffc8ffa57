/**
 * The interface between a test of MIT 6.5840 ("the course") and the test runner.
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
  /**
   * The number of operations as the course counts them: committed commands in the Raft suite, client calls in the other
   * suites.
   */
  readonly operations: number;
}

/** One of the course's tests. */
export interface LabCase {
  readonly suite: SuiteName;
  /** The test's name in the course. */
  readonly name: string;
  /** The number of servers. */
  readonly peers: number;
  /** The number of seeds that `deno task test` runs. Slow tests use fewer seeds. */
  readonly seedsInTest: number;
  /** Runs the test once. Throws if a check fails. */
  readonly run: (world: LabWorld) => Promise<LabReport>;
}

/** The time limit of every course test, in milliseconds. */
export const courseTimeLimitMs = 120_000;
