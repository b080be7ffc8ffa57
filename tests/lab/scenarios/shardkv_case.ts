/**
 * Turns a sharded store scenario of MIT 6.5840 ("the course") into a test case.
 *
 * @module
 */
import { ClerkError } from "../../../kv/client/errors.ts";
import type { GroupId } from "../../../kv/shards/config.ts";
import type { MsRange } from "../../../raft/testing/mod.ts";
import type { KvClient } from "../harness/kv_cluster.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import { groupSize, ShardLab } from "../harness/shard_cluster.ts";
import { demand } from "../harness/world.ts";
import { shardCount2024, shardCount2025 } from "./shard_checks.ts";

/** Options of a sharded store test. */
export interface ShardCaseOptions {
  /** The ids of the groups to start. */
  readonly groups: readonly GroupId[];
  /**
   * The number of servers in a second controller cluster. The groups do not know this controller, so a test can use it
   * to give clients a wrong shard configuration.
   */
  readonly falseControllers?: number;
  /** False for the course's unreliable network. Defaults to true. */
  readonly isReliable?: boolean;
  /** The Raft state size in bytes that triggers a snapshot. Defaults to -1, for no snapshots. */
  readonly maxRaftState?: number;
  /** The number of seeds in `deno task test`. Defaults to 1. */
  readonly seeds?: number;
  /** One-way latency in virtual time. Defaults to the latency of a fast local network. */
  readonly latency?: MsRange;
}

/**
 * Defines a test in one of the two sharded store suites. At the end, the history of client calls is checked for
 * linearizability.
 */
export function shardCase(
  suite: "shardkv" | "shardkv1",
  name: string,
  options: ShardCaseOptions,
  scenario: (lab: ShardLab) => Promise<void>,
): LabCase {
  const { groups, isReliable = true, maxRaftState = -1, seeds = 1, latency, falseControllers = 0 } = options;
  // The controller is a cluster of three servers in the 2024 suite, and a single server in the 2025 suite.
  const controllers = suite === "shardkv" ? 3 : 1;
  return {
    suite,
    name,
    peers: groups.length * groupSize + controllers,
    seedsInTest: seeds,
    run: async (world) => {
      const profile = latency === undefined ? {} : { latency };
      const lab = await ShardLab.make(world, {
        groups,
        controllers,
        falseControllers,
        shardCount: suite === "shardkv" ? shardCount2024() : shardCount2025(),
        maxRaftState,
        isReliable,
        ...profile,
      });
      await scenario(lab);
      await lab.finish();
      return { operations: lab.operations };
    },
  };
}

/** The expected value of each key. */
export type Expected = Map<string, string>;

/** Puts a random string of `length` characters to each key. */
export async function putAll(
  lab: ShardLab,
  client: KvClient,
  keys: readonly string[],
  length: number,
): Promise<Expected> {
  const expected: Expected = new Map();
  for (const key of keys) {
    const value = randomString(lab, length);
    await client.put(key, value);
    expected.set(key, value);
  }
  return expected;
}

/** Checks that each key has its expected value. */
export async function checkAll(client: KvClient, expected: Expected): Promise<void> {
  for (const [key, value] of expected) await client.check(key, value);
}

/** Checks each key's value, and then appends a random string of `length` characters to the value. */
export async function checkAndAppend(
  lab: ShardLab,
  client: KvClient,
  expected: Expected,
  length: number,
): Promise<void> {
  for (const [key, value] of expected) {
    await client.check(key, value);
    const suffix = randomString(lab, length);
    expected.set(key, value + suffix);
    await client.append(key, suffix);
  }
}

/** Returns a random string of `length` characters. */
export function randomString({ world }: ShardLab, length: number): string {
  let text = "";
  while (text.length < length) text += world.random.integer(36 ** 5).toString(36);
  return text.slice(0, length);
}

/**
 * Reads each key with a separate client, and returns the keys that were read within `waitMs`. The other reads stay in
 * flight, and the returned `rest` function waits for them.
 */
export async function readWithin(
  lab: ShardLab,
  expected: Expected,
  waitMs: number,
  client: () => KvClient = () => lab.client(),
): Promise<{ readonly done: Set<string>; readonly rest: () => Promise<unknown> }> {
  const done = new Set<string>();
  const calls = [...expected].map(async ([key, value]) => {
    const got = await client().get(key);
    done.add(key);
    demand(got === value, `get of ${key}: ${JSON.stringify(got)}, expected ${JSON.stringify(value)}`);
  });
  for (const call of calls) {
    // Calls that are still pending when the clients close are expected to fail.
    call.catch((error) => error instanceof ClerkError && error.code === "closed" ? null : lab.world.fail(error));
  }
  await lab.world.sleep(waitMs);
  return { done: new Set(done), rest: () => Promise.all(calls) };
}
