/** Tokens without TLS, while nodes and clients of 0.17.0 run beside this release's. */
import { assertEquals, assertRejects } from "@std/assert";
import { Simulation } from "../../raft/testing/mod.ts";
import { anonymousHello, encodeHello } from "../../raft/wire/hello.ts";
import { leaderTarget } from "../../raft/wire/relay_hello.ts";
import { nodeKey } from "../support/node_key.ts";
import { importLastRelease } from "../support/last_release.ts";
import { reachingOnly } from "../support/relays.ts";
import { KvCluster } from "../support/simulated_cluster.ts";
import { slow } from "../support/slow.ts";

slow.test("tokens: a cluster of 0.17.0 upgrades node by node, and a new client never sends its token", async () => {
  const release = await importLastRelease();
  using simulation = new Simulation({ seed: 1, guard: false });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { nodeKey });
    await cluster.startAll({ release });
    const { network, clock, random } = cluster.platform();
    const ports = { network, clock, random, timeoutMs: 5_000 };
    await new release.Clerk(cluster.addresses, ports).put("k", "v");
    const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
    const token = await new release.TokensClient(cluster.addresses, ports).add(ops);
    const members = new release.MembersClient(cluster.addresses, { network, clock, token });
    await cluster.stop("n2");
    const upgraded = await cluster.start("n2");
    await members.lead("n1");
    await cluster.until("n2 to follow", () => upgraded.service.node.hasCaughtUp);

    const entry = cluster.address("n2");
    const relayed = { ...ports, network: reachingOnly(network, entry), token };
    await new release.Clerk([entry], relayed).put("k", "v");
    await assertRejects(() => cluster.client("client", { ...ports, token }).put("k", ""), Error, "upgrade the nodes");

    // The relay proves the node key for this hello, and the old leader skips `dialled`.
    const hello = { ...anonymousHello, targetNodeId: leaderTarget, dialled: entry };
    const announcing = {
      listen: network.listen,
      async connect(_, options) {
        const socket = await network.connect(entry, options);
        const write = socket.write.bind(socket);
        socket.write = () => {
          socket.write = write;
          write(encodeHello(hello));
        };
        return socket;
      },
    };
    const anonymous = new release.Clerk([entry], { ...ports, network: announcing });
    assertEquals((await assertRejects(() => anonymous.put("k", ""))).code, "forbidden");

    await members.lead("n2");
    assertEquals(await cluster.client("client", { ...ports, token }).get("k"), "v");
    assertEquals(await new release.Clerk(cluster.addresses, { ...ports, token }).get("k"), "v");
  }, { timeoutMs: 600_000 });
});
