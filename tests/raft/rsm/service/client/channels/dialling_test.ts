/** Tests a client whose servers share one DNS name, or accept connections slowly. */
import { assertEquals, assertLess } from "@std/assert";
import { sleep } from "../../../../../../raft/common/ports/clock.ts";
import type { Network } from "../../../../../../raft/common/ports/network.ts";
import { Simulation } from "../../../../../../raft/testing/simulation.ts";
import { FakeCluster } from "../../../../../kv/fake_cluster.ts";
import { ScriptedSocket } from "../../../../wire/scripted_network.ts";
import { LineCluster, protocol } from "../../line_cluster.ts";
import { ServiceClient } from "../../../../../../raft/rsm/service/client/client.ts";
import { slow } from "../../../../../support/slow.ts";

/**
 * Returns a network on which only the address `all:1` can be reached. The host name `all` resolves to one IP address
 * for each of `servers`. A null entry stands for a server that accepts connections but never answers.
 */
function behindOneName(network: Network, servers: readonly (string | null)[]): Network {
  return {
    listen: (address, accept) => network.listen(address, accept),
    resolve: (address) =>
      address === "all:1"
        ? Promise.resolve({ ips: servers.map((_, index) => `10.0.0.${index}`), problem: "" })
        : Promise.reject(new Error("no such name")),
    connect(_address, options) {
      const server = servers[Number(options?.ip?.split(".")[3])];
      return typeof server === "string" ? network.connect(server, options) : Promise.resolve(new ScriptedSocket());
    },
  };
}

slow.test("service client: finds the leader behind one name, at any position, even if the first address hangs", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new LineCluster(simulation);
    await cluster.startAll();
    const { addresses } = cluster;
    for (const first of addresses.keys()) {
      const platform = cluster.platform();
      const network = behindOneName(platform.network, [null, ...addresses.slice(first), ...addresses.slice(0, first)]);
      await using client = new ServiceClient(["all:1"], protocol, { ...platform, network });
      assertEquals(await client.execute("word", { timeoutMs: 10_000 }), String(first + 1));
    }
  });
});

slow.test("service client: connects although every server takes 5 s to connect to", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new LineCluster(simulation);
    await cluster.startAll();
    const { network } = cluster.platform();
    const slowNetwork: Network = {
      listen: (address, accept) => network.listen(address, accept),
      connect: (address, options) =>
        new Promise((resolve, reject) => {
          const timer = simulation.clock.after(5_000, () => resolve(network.connect(address, options)));
          options?.signal?.addEventListener("abort", () => {
            timer.cancel();
            reject(options.signal?.reason);
          });
        }),
    };
    const startedMs = simulation.clock.monotonicMs();
    assertEquals(await cluster.client("client", { network: slowNetwork }).execute("word", { timeoutMs: 60_000 }), "1");
    assertLess(simulation.clock.monotonicMs() - startedMs, 35_000);
  });
});

Deno.test("service client: a slow handshake is neither restarted nor duplicated while other servers are tried", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new LineCluster(simulation);
    await cluster.startAll();
    const { network } = cluster.platform();
    const dialled: string[] = [];
    const slowNetwork: Network = {
      listen: (address, accept) => network.listen(address, accept),
      async connect(address, options) {
        dialled.push(address);
        options?.onReached?.();
        await simulation.sleep(5_000);
        return await network.connect(address, options);
      },
    };
    const executed = cluster.client("client", { network: slowNetwork }).execute("word", { timeoutMs: 60_000 });
    await simulation.sleep(1_900);
    assertEquals(dialled.length, 1);
    assertEquals(await executed, "1");
    assertEquals(dialled.toSorted(), cluster.addresses);
  });
});

Deno.test("service client: once an attempt has reached a server, its other attempts start no handshake", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const cluster = new LineCluster(simulation);
    await cluster.startAll();
    const { network } = cluster.platform();
    const [attempts, handshakes]: [string[], string[]] = [[], []];
    const slowNetwork: Network = {
      listen: (address, accept) => network.listen(address, accept),
      async connect(address, options) {
        attempts.push(address);
        await sleep(simulation.clock, 2_500, options?.signal);
        options?.onReached?.();
        handshakes.push(address);
        await sleep(simulation.clock, 3_000, options?.signal);
        return await network.connect(address, options);
      },
    };
    assertEquals(await cluster.client("client", { network: slowNetwork }).execute("word", { timeoutMs: 60_000 }), "1");
    assertEquals([attempts.length, handshakes.toSorted()], [6, cluster.addresses]);
  });
});

Deno.test("service client: reaches a distant server although the near ones, which cannot serve, are connected", async () => {
  await using cluster = await FakeCluster.start(3);
  const { addresses, clock, network: near } = cluster;
  const distant = addresses.at(-1);
  cluster.named = addresses;
  cluster.script = ({ address }) =>
    address === distant ? { kind: "serve" } : { kind: "refuse", reply: { kind: "unavailable", message: "" } };
  const network: Network = {
    listen: (address, accept) => near.listen(address, accept),
    async connect(address, options) {
      if (address === distant) await sleep(clock, 400, options?.signal);
      return await near.connect(address, options);
    },
  };
  await using clerk = cluster.clerk({ network, timeoutMs: 3_000 });
  assertEquals(await cluster.after(3_000, clerk.get("k")), "");
});

Deno.test("service client: each search starts afresh, so it uses a reported address only while the given one is down", async () => {
  await using cluster = await FakeCluster.start(3);
  const [given = "", second = ""] = cluster.named = cluster.addresses;
  await using clerk = cluster.clerk({ timeoutMs: 1_000 }, [given]);
  const servingAddress = async (): Promise<string | undefined> => {
    await cluster.after(1_000, clerk.get("k"));
    return cluster.seen.at(-1)?.address;
  };
  // Every eighth round of a search includes the reported addresses. Rounds of earlier searches must not count.
  for (let restarts = 0; restarts < 10; restarts++) {
    assertEquals(await servingAddress(), given, `after ${restarts} restarts`);
    cluster.stopServer(given);
    await cluster.startServer(given);
  }
  cluster.stopServer(given);
  assertEquals(await servingAddress(), second);
  await cluster.startServer(given);
  cluster.stopServer(second);
  assertEquals(await servingAddress(), given);
});
