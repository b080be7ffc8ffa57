/**
 * The lock tests of lab 2 of MIT 6.5840 ("the course"), 2025 and 2026, on a single server.
 *
 * @module
 */
import type { KvClient, LabKvCluster } from "../harness/kv_cluster.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import { demand } from "../harness/world.ts";
import { kvCase } from "./kv_case.ts";

/** How long the clients run, and how long each client holds the lock, in milliseconds. */
const clientsMs = 2_000;
const holdMs = 10;

/** The key that only the lock holder may access. */
const guarded = "l0";

/** Holds two locks at the same time. All clients acquire them in the same order. */
async function interleave(client: KvClient): Promise<void> {
  const first = await client.acquire("first");
  const second = await client.acquire("second");
  demand(await client.release(first), "the first of two locks was lost");
  demand(await client.release(second), "the second of two locks was lost");
}

/** Acquires the lock, keeps the client's name in the guarded key for a while, and releases the lock. */
async function holdOnce(cluster: LabKvCluster, client: KvClient): Promise<void> {
  const held = await client.acquire("l");
  await client.check(guarded, "");
  await client.put(guarded, client.name);
  await cluster.world.sleep(holdMs);
  await client.check(guarded, client.name);
  await client.put(guarded, "");
  demand(held.isHeld && await client.release(held), "the holder lost the lock");
}

function clientsCase(name: string, clients: number, isReliable: boolean): LabCase {
  const options = { peers: 1, isReliable, attemptTimeoutMs: 100 };
  return kvCase("lock", name, options, async (cluster) => {
    const { clock } = cluster.world;
    const turns = await Promise.all(Array.from({ length: clients }, async () => {
      const client = cluster.client();
      await interleave(client);
      const endMs = clock.monotonicMs() + clientsMs;
      let count = 0;
      for (; clock.monotonicMs() < endMs; count++) await holdOnce(cluster, client);
      return count;
    }));
    demand(turns.some((count) => count > 1), "no client had the lock more than once");
  });
}

/** The tests of the suite, in the course's order. */
export const lockCases: readonly LabCase[] = [
  kvCase("lock", "TestReliableBasic", { peers: 1 }, async (cluster) => {
    const client = cluster.client();
    demand(await client.release(await client.acquire("l")), "the lock was lost");
  }),
  kvCase("lock", "TestReliableNested", { peers: 1 }, async (cluster) => {
    await interleave(cluster.client());
  }),
  clientsCase("TestOneClientReliable", 1, true),
  clientsCase("TestManyClientsReliable", 10, true),
  clientsCase("TestOneClientUnreliable", 1, false),
  clientsCase("TestManyClientsUnreliable", 10, false),
];
