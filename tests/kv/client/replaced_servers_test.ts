/** A Clerk keeps working when its servers are replaced by others at other addresses. */
import { assert, assertEquals } from "@std/assert";
import { Clerk } from "../../../kv/client/clerk.ts";
import { KvServer } from "../../../kv/kv_server.ts";
import { ChangingCluster } from "../changing_cluster.ts";

Deno.test("a Clerk keeps working after all its servers were replaced, one after the other", async () => {
  const cluster = new ChangingCluster(KvServer.start);
  await cluster.simulation.run(async () => {
    const given = await cluster.start();
    const clerk = new Clerk(given, cluster.simulation.process("client").start());
    let expected = "";
    for (const id of ["n1", "n2", "n3"]) {
      await clerk.append("log", `${id} `, { timeoutMs: 10_000 });
      expected += `${id} `;
      await cluster.replace(id);
    }
    assert(given.every((address) => ![...cluster.members.values()].includes(address)));
    await clerk.append("log", "end", { timeoutMs: 10_000 });
    assertEquals(await clerk.get("log"), `${expected}end`);
  }, { timeoutMs: 600_000 });
});

Deno.test("a Clerk learns the new servers on its old connection, and uses them when that server dies", async () => {
  const cluster = new ChangingCluster(KvServer.start);
  await cluster.simulation.run(async () => {
    const clerk = new Clerk(await cluster.start(), cluster.simulation.process("client").start());
    await clerk.put("k", "v");
    const { leader } = cluster;
    for (const id of ["n1", "n2", "n3"]) {
      if (id !== leader) await cluster.replace(id);
    }
    assertEquals(cluster.leader, leader);
    for (let second = 0; second < 11; second++) {
      await clerk.append("k", "+");
      await cluster.simulation.sleep(1_000);
    }
    cluster.kill(leader, "process");
    const killedMs = cluster.simulation.nowMs;
    await clerk.append("k", "!", { timeoutMs: 20_000 });
    const pauseMs = cluster.simulation.nowMs - killedMs;
    assert(pauseMs < 1_500, `${pauseMs} ms: servers that are gone were dialled before those that took their places`);
    assertEquals(await clerk.get("k"), `v${"+".repeat(11)}!`);
  }, { timeoutMs: 600_000 });
});
