/** A watch of `Deno.openKv` waits at the server. */
import { assert, assertEquals } from "@std/assert";
import { ConnectClient } from "../../../kv/connect/http.ts";
import type { Check } from "../../../kv/state/open_kv/messages.ts";
import { Simulation } from "../../../raft/testing/simulation.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { bytesOf, mutation, write } from "./store.ts";

/** Returns the versions of the keys if one differs from `unless`; otherwise none. */
async function changed(client: ConnectClient, ...unless: Check[]): Promise<number[]> {
  const ranges = unless.map(({ key }) => ({ start: key, end: `${key}\0`, limit: 1, reverse: false }));
  return (await client.read({ ranges, unless })).ranges.map(({ values }) => values[0]?.version ?? 0);
}

async function set(client: ConnectClient, key: string, expireAtMs = 0): Promise<Check> {
  return { key, version: (await client.write(write([mutation("set", key, bytesOf("1"), { expireAtMs })]))).version };
}

Deno.test("KV Connect: one request of a watch waits until one of its keys is set, or expires", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation);
    await cluster.startAll();
    const platform = cluster.platform();
    await using client = new ConnectClient(cluster.addresses, platform);
    const a = await set(client, "a");
    assertEquals(await changed(client, { key: "a", version: 0 }), [a.version]);

    const versions = changed(client, a, { key: "b", version: 0 });
    await simulation.sleep(1_000);
    await set(client, "other");
    const setMs = platform.clock.wallMs();
    const b = await set(client, "b", setMs + 1_000);
    assertEquals(await versions, [a.version, b.version]);
    assertEquals(await changed(client, b), [0]);
    assert(platform.clock.wallMs() < setMs + 2_000, "only the timeout has ended a wait");
    assertEquals(await changed(client, a), []);
  });
});

Deno.test("KV Connect: a watch at a follower that lags does not go back to an older value", async () => {
  using simulation = new Simulation({ seed: 2 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation);
    await cluster.startAll();
    await using writer = new ConnectClient(cluster.addresses, cluster.platform("writer"));
    await set(writer, "a");
    const follower = cluster.ids.find((id) => id !== cluster.leader())!;
    for (const id of cluster.ids) simulation.network.block(id, follower);
    const seen = await set(writer, "a");
    await using client = new ConnectClient([cluster.address(follower)], cluster.platform());
    const versions = changed(client, seen);
    await simulation.sleep(1_000);
    simulation.network.heal();
    const { version } = await set(writer, "a");
    assertEquals(await versions, [version]);
  });
});
