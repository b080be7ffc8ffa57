/**
 * The scenario that most key/value tests of MIT 6.5840 run in 2024, each with different options. By default, in each of
 * three iterations, clients append and read for five seconds while servers are partitioned, crashed and restarted.
 *
 * @module
 */
import type { KvClient, LabKvCluster } from "../harness/kv_cluster.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import { demand } from "../harness/world.ts";
import { kvCase } from "./kv_case.ts";
import { caseOptions, defaultIterations, type GenericOptions, type Stop, withClients } from "./kv_clients.ts";

/** Runs a client that uses its own key. Returns the number of appends that it made. */
async function ownKeyClient(cluster: LabKvCluster, client: KvClient, number: number, stop: Stop): Promise<number> {
  const { random } = cluster.world;
  const key = String(number);
  let expected = "";
  let appended = 0;
  await client.put(key, expected);
  while (!stop.isDone) {
    if (random.chance(0.5)) {
      const word = `x ${number} ${appended++} y`;
      await client.append(key, word);
      expected += word;
    } else {
      await client.check(key, expected);
    }
  }
  return appended;
}

/** Runs a client that uses random shared keys. Only the linearizability check verifies its reads. */
async function randomKeysClient(cluster: LabKvCluster, client: KvClient, number: number, clients: number, stop: Stop) {
  const { random } = cluster.world;
  for (let written = 0; !stop.isDone;) {
    const key = String(random.integer(clients));
    const word = `x ${number} ${written} y`;
    if (random.chance(0.5)) {
      await client.append(key, word);
      written++;
    } else if (random.chance(0.1)) {
      await client.put(key, word);
      written++;
    } else {
      await client.get(key);
    }
  }
  return 0;
}

/** Fails unless the value consists of exactly the words that the client appended, each once and in order. */
function checkAppends(value: string, number: number, count: number): void {
  const expected = Array.from({ length: count }, (_, at) => `x ${number} ${at} y`).join("");
  demand(value === expected, `the ${count} appends of client ${number} resulted in the value ${JSON.stringify(value)}`);
}

async function iterate(cluster: LabKvCluster, options: GenericOptions, main: KvClient): Promise<void> {
  const { clients = 1, randomKeys = false } = options;
  const counts = await withClients(cluster, options, (number, stop) => {
    const client = cluster.client();
    if (randomKeys) return randomKeysClient(cluster, client, number, clients, stop);
    return ownKeyClient(cluster, client, number, stop);
  });
  for (const [number, count] of counts.entries()) {
    const value = await main.get(String(number));
    if (!randomKeys) checkAppends(value, number, count);
  }
  await cluster.checkSizes();
}

/** Defines a test that runs the scenario with these options. */
export function genericCase(name: string, options: GenericOptions, suite: "kvsrv" | "kvraft" = "kvraft"): LabCase {
  const { iterations = defaultIterations } = options;
  return kvCase(suite, name, caseOptions(options), async (cluster) => {
    const main = cluster.client();
    for (let iteration = 0; iteration < iterations; iteration++) await iterate(cluster, options, main);
  });
}
