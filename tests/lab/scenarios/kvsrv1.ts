/**
 * Lab 2 of MIT 6.5840 ("the course"), 2025 and 2026: versioned puts on a single server. The memory test is in
 * `memory.ts`.
 *
 * @module
 */
import type { KvClient } from "../harness/kv_cluster.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import { demand } from "../harness/world.ts";
import { kvCase } from "./kv_case.ts";
import { versionedCase } from "./kvraft1_generic.ts";

const reliablePut = kvCase("kvsrv1", "TestReliablePut", { peers: 1 }, async (cluster) => {
  const client = cluster.client(cluster.everyone, { sessions: false });
  const expect = async (key: string, version: number, expected: string): Promise<void> => {
    const { kind } = await client.putIfVersion(key, "6.5840", version);
    demand(kind === expected, `put of ${key} at version ${version} returned ${kind}, not ${expected}`);
  };
  await expect("k", 0, "ok");
  const { value, version } = await client.getWithVersion("k");
  demand(value === "6.5840" && version === 1, `the value is ${value} at version ${version}`);
  await expect("k", 0, "versionMismatch");
  await expect("y", 1, "noKey");
  const missing = await client.getWithVersion("y");
  demand(missing.version === 0 && missing.value === "", `a key that was never put has version ${missing.version}`);
});

/**
 * Repeats a put until it returns something other than `maybe`, and returns the number of `maybe` results. A put returns
 * `maybe` if the client had to resend it and the key's version had changed by then. No other client writes here, so the
 * put itself changed the version. Repeating that put must therefore return `versionMismatch`.
 */
async function putUntilDefinite(client: KvClient, key: string, round: number): Promise<number> {
  for (let maybes = 0;; maybes++) {
    const { kind } = await client.putIfVersion(key, String(maybes), round);
    if (kind === "maybe") continue;
    demand(kind === (maybes === 0 ? "ok" : "versionMismatch"), `round ${round}: put ${maybes} returned ${kind}`);
    return maybes;
  }
}

const rounds = 100;
/** The attempt timeout is short, to approximate the course's network, which reports a lost call immediately. */
const unreliableOptions = { peers: 1, isReliable: false, attemptTimeoutMs: 100 };

const unreliableNet = kvCase("kvsrv1", "TestUnreliableNet", unreliableOptions, async (cluster) => {
  const client = cluster.client(cluster.everyone, { sessions: false });
  let maybes = 0;
  for (let round = 0; round < rounds; round++) {
    maybes += await putUntilDefinite(client, "k", round);
    const { value, version } = await client.getWithVersion("k");
    demand(version === round + 1 && value === "0", `round ${round}: the value is ${value} at version ${version}`);
  }
  demand(maybes > 0, "no put returned maybe although one reply in ten is lost");

  // This check is not in the course: with a session, the server deduplicates retries, so a put never returns `maybe`.
  const inSession = cluster.client();
  for (let round = 0; round < rounds; round++) {
    demand(await putUntilDefinite(inSession, "s", round) === 0, `round ${round}: a put in a session returned maybe`);
  }
});

/** The tests of the suite, in the course's order. */
export const kvsrv1Cases: readonly LabCase[] = [
  reliablePut,
  versionedCase(
    "TestPutConcurrentReliable",
    { peers: 1, clients: 10, clientsMs: 1_000, iterations: 1, latency: { minMs: 0.5, maxMs: 3 } },
    "kvsrv1",
  ),
  unreliableNet,
];
