/** Today's clients find the leader among the servers of every release, also after it has gone silent. */
import { assertEquals, assertLess } from "@std/assert";
import * as current from "../../mod.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { unpackBundle } from "./bundle.ts";
import { comparedReleases } from "./releases.ts";

const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };
const [names, addresses, controllers] = [Object.keys(peers), Object.values(peers), ["127.0.0.1:7000"]];

/** The bundles of these releases have no sharded store. */
const plainOnly = ["0.1.0-early", "0.1.0-late"];

for (const release of ["0.1.0-early", ...comparedReleases.map(({ name }) => name)]) {
  for (const isSharded of plainOnly.includes(release) ? [false] : [false, true]) {
    Deno.test(`a ${isSharded ? "ShardClerk" : "Clerk"} fails over between servers of ${release}`, async () => {
      const dir = await Deno.makeTempDir({ prefix: "balsa-old-servers-" });
      await using stack = new AsyncDisposableStack();
      stack.defer(() => Deno.remove(dir, { recursive: true }));
      const { KvServer, ShardController, ShardServer }: typeof current = await import(await unpackBundle(release, dir));
      using simulation = new Simulation({ seed: 1 });
      const node = (id: string, peers: Record<string, string>) => (
        { id, peers, listen: peers[id]!, dataDir: "data", platform: simulation.process(id).start(), onEvent() {} }
      );
      await simulation.run(async () => {
        const { network, clock, random } = simulation.process("client").start();
        const ports = { network, clock, random };
        if (isSharded) await KvServer.start({ ...node("c", { c: controllers[0]! }), clusterName: "shard-controller" });
        const servers = await Promise.all(
          names.map((id) =>
            isSharded
              ? ShardServer.start({ ...node(id, peers), group: 1, controllers })
              : KvServer.start(node(id, peers))
          ),
        );
        await simulation.sleep(2_000);
        if (isSharded) await new ShardController(controllers, { ...ports, shardCount: 4 }).join({ 1: addresses });
        await using clerk = isSharded
          ? new current.ShardClerk(controllers, ports)
          : new current.Clerk(addresses, ports);
        const keys = [..."abcd"];
        await Promise.all(keys.map((key) => clerk.append(key, "1")));
        simulation.network.disconnect(names[servers.findIndex((server) => server.status().role === "leader")]!);
        const startedMs = simulation.nowMs;
        await Promise.all(keys.map((key) => clerk.append(key, "2")));
        assertLess(simulation.nowMs - startedMs, 1_500);
        for (const key of keys) assertEquals(await clerk.get(key), "12");
      });
    });
  }
}
