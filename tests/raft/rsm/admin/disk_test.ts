/** Which adopted directories start a new cluster. */
import { assertEquals } from "@std/assert";
import { adoptDataDirectory, decidesAlone } from "../../../../raft/rsm/admin/disk.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { dataDir, KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";

Deno.test("a node decides alone if it has a log, and that names no other voter", () => {
  const directory = { name: "n1", clusterName: "balsa", others: ["r1"], nonVoters: ["r1"], lastIndex: 1 };
  assertEquals(decidesAlone(directory), true);
  assertEquals(decidesAlone({ ...directory, nonVoters: [] }), false);
  assertEquals(decidesAlone({ ...directory, others: [], lastIndex: 0 }), false);
});

for (const size of [1, 2]) {
  slow.test(`adopting one of ${size} voters ${size === 1 ? "replaces" : "keeps"} the cluster`, async () => {
    using simulation = new Simulation({ seed: 1 });
    await simulation.run(async () => {
      const cluster = new KvCluster(simulation, { size });
      await cluster.startAll();
      await cluster.client("writer").put("k", "v");
      const { clusterId } = cluster.server("n1").status();
      cluster.kill("n1", "process");
      const process = simulation.process("n1");
      await adoptDataDirectory(dataDir, process.start());
      process.kill();
      await cluster.start("n1");
      assertEquals(await cluster.client("reader").get("k"), "v");
      assertEquals(cluster.server("n1").status().clusterId === clusterId, size > 1);
    });
  });
}
