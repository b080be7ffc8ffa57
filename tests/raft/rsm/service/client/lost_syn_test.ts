/** A dying leader's kernel may drop the SYN of a redial instead of refusing it. */
import { assertEquals, assertLess } from "@std/assert";
import { KvServer } from "../../../../../kv/mod.ts";
import type { Network } from "../../../../../raft/common/ports/network.ts";
import { Simulation } from "../../../../../raft/testing/mod.ts";
import { dataDir, KvCluster } from "../../../../support/simulated_cluster.ts";

/** Returns a network on which one dial to each address in `silent` gets no answer. */
function losingSyn(network: Network, silent: Set<string>): Network {
  return {
    listen: (...parameters) => network.listen(...parameters),
    connect(address, options = {}) {
      if (!silent.delete(address)) return network.connect(address, options);
      const { signal } = options;
      return new Promise((_, reject) => signal?.addEventListener("abort", () => reject(signal.reason)));
    },
  };
}

for (const victim of ["client", "follower"] as const) {
  Deno.test(`failover: it is fast although a ${victim}'s redial of the dead leader gets no answer`, async () => {
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const cluster = new KvCluster(simulation);
      const silent = { client: new Set<string>(), follower: new Set<string>() };
      const servers = await Promise.all(cluster.ids.map((id) => {
        const own = cluster.platform(id);
        const platform = { ...own, network: losingSyn(own.network, silent.follower) };
        return KvServer.start({ id, listen: cluster.address(id), peers: cluster.peers, dataDir, platform });
      }));
      await simulation.sleep(2_000);
      const clerk = cluster.client("client", { network: losingSyn(cluster.platform().network, silent.client) });
      await clerk.put("k", "before");
      const leader = cluster.ids[servers.findIndex((server) => server.status().role === "leader")] ?? "";
      silent[victim].add(cluster.address(leader));
      cluster.kill(leader);
      const killedMs = simulation.clock.monotonicMs();
      await clerk.put("k", "after");
      assertEquals(silent[victim].size, 0, "a dial was lost");
      assertLess(simulation.clock.monotonicMs() - killedMs, 150);
    });
  });
}
