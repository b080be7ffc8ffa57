/** A Clerk keeps working when its servers are replaced by new servers at other addresses. */
import { assert, assertEquals } from "@std/assert";
import { RollingReplacement } from "../../../../../support/rolling_replacement.ts";
import { KvCluster } from "../../../../../support/simulated_cluster.ts";
import { Simulation } from "../../../../../../raft/testing/mod.ts";
import { slow } from "../../../../../support/slow.ts";

slow.test("a Clerk keeps working after all its servers were replaced, one after the other", async () => {
  const cluster = new KvCluster(new Simulation({ seed: 1 }));
  const members = new RollingReplacement(cluster);
  await cluster.simulation.run(async () => {
    await cluster.startAll();
    const clerk = cluster.client();
    let expected = "";
    for (const id of ["n1", "n2", "n3"]) {
      await clerk.append("log", `${id} `, { timeoutMs: 10_000 });
      expected += `${id} `;
      await members.replace(id);
    }
    assert(cluster.addresses.every((address) => !members.addresses.includes(address)));
    await clerk.append("log", "end", { timeoutMs: 10_000 });
    assertEquals(await clerk.get("log"), `${expected}end`);
  }, { timeoutMs: 600_000 });
});

Deno.test("a Clerk learns of new servers from its current server, and uses them when that server dies", async () => {
  const cluster = new KvCluster(new Simulation({ seed: 1 }));
  const members = new RollingReplacement(cluster);
  await cluster.simulation.run(async () => {
    await cluster.startAll();
    const clerk = cluster.client();
    await clerk.put("k", "v");
    const leader = cluster.leader() ?? "";
    for (const id of ["n1", "n2", "n3"]) {
      if (id !== leader) await members.replace(id);
    }
    assertEquals(cluster.leader(), leader);
    for (let second = 0; second < 11; second++) {
      await clerk.append("k", "+");
      await cluster.simulation.sleep(1_000);
    }
    cluster.kill(leader);
    const killedMs = cluster.simulation.nowMs;
    await clerk.append("k", "!", { timeoutMs: 20_000 });
    const pauseMs = cluster.simulation.nowMs - killedMs;
    assert(pauseMs < 1_500, `${pauseMs} ms: removed servers were dialled before their replacements`);
    assertEquals(await clerk.get("k"), `v${"+".repeat(11)}!`);
  }, { timeoutMs: 600_000 });
});
