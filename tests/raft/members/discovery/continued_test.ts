/**
 * Disaster recovery creates a new cluster from one node's data directory. These tests check how a recovered node treats
 * its former cluster.
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { recoverDataDirectory } from "../../../../raft/rsm/admin/disk.ts";
import { readMeta, writeMeta } from "../../../../raft/storage/meta.ts";
import { MembersWorld } from "../world.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";

Deno.test("if a learner had no log when its cluster was recovered on another node, the learner waits and tells the operator what to do", async () => {
  const world = new MembersWorld(1);
  await world.simulation.run(async () => {
    await world.bootstrap();
    const former = world.status("n1")?.clusterId ?? "";
    for (const name of world.names) world.kill(name);
    world.empty("n3");
    await world.start("n3");
    world.kill("n3", "process");

    const learner = world.simulation.process("n3");
    const fileSystem = learner.start().fileSystem(dataDir);
    await writeMeta(fileSystem, { ...(await readMeta(fileSystem)).meta, clusterId: former });
    learner.kill();
    const chosen = world.simulation.process("n1");
    await recoverDataDirectory(dataDir, chosen.start());
    chosen.kill();

    await world.start("n1");
    await world.until("a new leader", () => world.leader() === "n1");
    await world.start("n3");
    await world.until("n3 knows that it must wait", () => (world.status("n3")?.waiting ?? "") !== "");
    const waiting = world.status("n3")?.waiting ?? "";
    assertMatch(waiting, /^n3 waits: these nodes are in two clusters\. .* Start n3 with an empty directory/);
    assert(!/only copy|return to its data/.test(waiting), `n3 has no data to save or to return to: ${waiting}`);
  });
});

slow.test("a recovered cluster remembers its members' former addresses, which outdated flags may still list", async () => {
  const world = new MembersWorld(2);
  await world.simulation.run(async () => {
    await world.bootstrap();
    for (const name of world.names) world.kill(name);
    for (let disaster = 0; disaster < 2; disaster++) {
      const chosen = world.simulation.process("n1");
      await recoverDataDirectory(dataDir, chosen.start());
      chosen.kill();
      await world.start("n1");
      await world.until("n1 leads", () => world.leader() === "n1");
      if (disaster === 0) world.kill("n1");
    }
    assertEquals(world.configuration("n1").formerAddresses.toSorted(), [world.peers["n2"], world.peers["n3"]]);
  });
});
