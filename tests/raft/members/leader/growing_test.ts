/** Tests what the nodes log while a cluster grows from one node. */
import { assert, assertEquals } from "@std/assert";
import { at, MembersWorld } from "../world.ts";

Deno.test("growing: advice names the node's new address, and neither joining nor a health check causes a warning", async () => {
  const world = new MembersWorld(1, 1);
  using simulation = world.simulation;
  await simulation.run(async () => {
    await world.bootstrap();
    world.kill("n1", "process");
    const peers = { n1: at(7101), n2: at(7102) };
    // The advice is due before the new address is in the log.
    const { disk } = simulation.process("n1");
    const { profile } = disk;
    disk.profile = { ...profile, sync: { minMs: 400, maxMs: 400 } };
    await world.start("n1", { id: "n1", listen: peers.n1, peers });
    const advice = () => world.reports.find((line) => line.startsWith("n1") && line.includes("member add"));
    await world.until("advice", () => advice() !== undefined);
    assert(advice()?.includes(`--servers ${peers.n1} `), advice());
    disk.profile = profile;

    void world.start("n2", { id: "n2", listen: peers.n2, peers });
    await world.until("n2 to wait", () => world.reports.some((line) => line.startsWith("n2: n2 waits")));
    const check = await simulation.process("balancer").start().network.connect(peers.n1);
    check.start({ data() {}, closed() {} });
    check.close("healthy", { flush: true });
    assertEquals((await world.change("n1", "add", "n2", peers.n2)).kind, "done");
    await world.untilMember("n2", 2);
    assertEquals(world.reports.filter((line) => /Refused a connection|Cannot send to peer/.test(line)), []);
  });
});
