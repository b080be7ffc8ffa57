/**
 * The scenario that most key/value tests of MIT 6.5840 ("the course") run in 2025, each with different options: clients
 * race to put the next version of a key.
 *
 * @module
 */
import type { KvClient, LabKvCluster } from "../harness/kv_cluster.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import { demand } from "../harness/world.ts";
import { kvCase } from "./kv_case.ts";
import { caseOptions, defaultIterations, type GenericOptions, type Stop, withClients } from "./kv_clients.ts";

/** Counts the outcomes of the puts on one key. */
interface Tally {
  ok: number;
  maybe: number;
}

/** The tallies by key. */
type Tallies = Map<string, Tally>;

function tallyOf(tallies: Tallies, key: string): Tally {
  let tally = tallies.get(key);
  if (tally === undefined) {
    tally = { ok: 0, maybe: 0 };
    tallies.set(key, tally);
  }
  return tally;
}

/** Runs a client that repeatedly puts a key and reads it back, until stopped. */
async function racer(
  cluster: LabKvCluster,
  client: KvClient,
  number: number,
  keys: readonly string[],
  stop: Stop,
  tallies: Tallies,
): Promise<void> {
  const versions = new Map<string, number>();
  for (let turn = 0; !stop.isDone; turn++) {
    const key = cluster.world.random.pick(keys);
    const version = versions.get(key) ?? 0;
    const value = JSON.stringify({ client: client.name, number, turn });
    const { kind } = await client.putIfVersion(key, value, version);
    if (kind === "ok") tallyOf(tallies, key).ok++;
    else if (kind === "maybe") tallyOf(tallies, key).maybe++;
    else demand(kind !== "noKey" || version > 0, "a put of version 0 returned noKey");

    const got = await client.getWithVersion(key);
    demand(got.version >= version, `the version of ${key} went back from ${version} to ${got.version}`);
    if (kind === "ok") {
      demand(
        got.version > version,
        `${key} has version ${got.version} after a put that created version ${version + 1}`,
      );
      demand(
        got.version > version + 1 || got.value === value,
        `${key} does not have the value of the put that created its version`,
      );
    }
    versions.set(key, got.version);
  }
}

/**
 * Fails unless each key's version lies between `ok` and `ok + maybe`, where `ok` is the number of successful puts to
 * the key and `maybe` is the number of puts with an unknown outcome.
 */
async function checkVersions(main: KvClient, tallies: Tallies): Promise<void> {
  await Promise.all(
    [...tallies].map(async ([key, { ok, maybe }]) => {
      const { version } = await main.getWithVersion(key);
      demand(
        version >= ok && version <= ok + maybe,
        `${key} has version ${version} after ${ok} successful puts and ${maybe} with an unknown outcome`,
      );
    }),
  );
}

/** Defines a test that runs the scenario with these options. */
export function versionedCase(name: string, options: GenericOptions, suite: "kvsrv1" | "kvraft1" = "kvraft1"): LabCase {
  const { isUnreliable = false, crashes = false, partitions = false, iterations = defaultIterations } = options;
  return kvCase(suite, name, caseOptions(options), async (cluster) => {
    const keys = options.randomKeys ? Array.from({ length: 100 }, (_, at) => `k${at}`) : ["k"];
    // With an even seed, the clients have no sessions, as in the course. The servers then cannot deduplicate a retried
    // put, so it may return `maybe` (outcome unknown).
    const sessions = cluster.world.seed % 2 === 1;
    const main = cluster.client();
    const tallies: Tallies = new Map();
    for (let iteration = 0; iteration < iterations; iteration++) {
      await withClients(cluster, options, (number, stop) => {
        const client = cluster.client(cluster.everyone, { sessions });
        return racer(cluster, client, number, keys, stop, tallies);
      });
      await checkVersions(main, tallies);
      await cluster.checkSizes();
    }
    const maybes = [...tallies.values()].reduce((sum, { maybe }) => sum + maybe, 0);
    const mayBeAmbiguous = !sessions && (isUnreliable || crashes || partitions);
    demand(
      mayBeAmbiguous || maybes === 0,
      `${maybes} puts returned maybe although no outcome should be ambiguous in this test`,
    );
  });
}
