/** Event streams and their ids after a restore, and at another store. */
import { assertEquals } from "@std/assert";
import { HttpApi } from "../../../kv/http/mod.ts";
import { Clerk } from "../../../kv/mod.ts";
import { restoreBackup } from "../../../raft/rsm/admin/backup.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { dataDir, RecoveryHosts } from "../../simulation/recoveries/machines.ts";
import { simulate, simulatedTests } from "../../support/simulate.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";
import { inWorld } from "../shards/in_world.ts";
import { ApiClient, clientOf, eventsOf } from "./client.ts";
import { type AnyClerk, Tab, tagged } from "./tab.ts";

async function firstEvent(client: ApiClient, lastId?: string): Promise<{ event: string; id: string }> {
  const headers: Record<string, string> = lastId === undefined ? {} : { "last-event-id": lastId };
  for await (const event of eventsOf(await client.open("GET /v1/watch?key={s}/a", headers))) return event;
  throw new Error("the stream has ended");
}

slow.test("event ids: one of another store is not resumed, even if both stores have its index", async () => {
  const start = (simulation: Simulation) => new KvCluster(simulation, { size: 1 });
  let ids = { tab: "", api: "" };
  // Indexes start at the time of the first command. The first store is younger, but the second passes it.
  await simulate({ seed: 1, start }, async (cluster, simulation) => {
    await simulation.sleep(25);
    await cluster.startAll();
    const clerk = cluster.client();
    await clerk.put("{s}/a", "former");
    const tab = new Tab(clerk);
    await tab.receive(1);
    ids = { tab: tab.ids[0]!, api: (await firstEvent(clientOf(cluster))).id };
  });
  await simulate({ seed: 2, start }, async (cluster) => {
    await cluster.startAll();
    const clerk = cluster.client();
    await clerk.put("{s}/a", "later");
    const first = (await clerk.keys()).index;
    assertEquals(first < parseInt(ids.tab), true, "the id must not be older than the history");
    await Promise.all(Array.from({ length: parseInt(ids.api) - first + 10 }, () => clerk.put("other", "")));
    const tab = new Tab(clerk, tagged, ids.tab);
    await clerk.put("{s}/b", "1");
    assertEquals((await tab.receive(1))[0]?.startsWith("snapshot a=later"), true, tab.text);
    assertEquals((await firstEvent(clientOf(cluster), ids.api)).event, "reset");
  });
});

/** Checks a tab that stays open during a restore, as a browser does, and one that comes back afterwards. */
async function assertFreshAfter(restore: () => Promise<void>, clerk: AnyClerk, client: ApiClient): Promise<void> {
  const open = new Tab(clerk);
  await open.receive(1);
  await clerk.put("{s}/a", "lost");
  await open.receive(2);
  const { id } = await firstEvent(client);
  await restore();
  await clerk.put("{s}/b", "new");
  for (const lastId of open.ids) {
    assertEquals(await new Tab(clerk, tagged, lastId).receive(1), ["snapshot a=saved b=new"]);
  }
  assertEquals(open.messages.slice(2, 3).filter((message) => !message.startsWith("snapshot a=saved")), []);
  assertEquals((await firstEvent(client, id)).event, "reset");
}

const test = simulatedTests({
  topic: "event ids",
  limitMs: 120_000,
  start: (simulation) => new RecoveryHosts(simulation, 1, { maxRaftState: -1 }),
});

test("after a restore, a page gets a snapshot", async (machines, simulation) => {
  machines.start("n1");
  const { network, clock, random } = simulation.process("app").start();
  const clerk = new Clerk(machines.addresses, { network, clock, random });
  const api = new HttpApi(machines.addresses, { network, clock, random, requireTokens: false });
  await clerk.put("{s}/a", "saved");
  const backup = await machines.backup();
  const restore = async (): Promise<void> => {
    machines.stop("n1");
    machines.empty("n1");
    const options = { id: "n1", peers: machines.peers, dataDir };
    await machines.command("n1", (platform) => restoreBackup(backup, { ...options, platform }));
    machines.start("n1");
  };
  await assertFreshAfter(restore, clerk, new ApiClient(api));
});

slow.test("event ids: after a restore of shards, a page gets a snapshot", () =>
  inWorld({ groups: [1], servers: 1, shardCount: 2, hashTags: true }, async (world, simulation) => {
    await world.controller().join(world.groups(1));
    const { network, clock, random } = simulation.process("app").start();
    const api = new HttpApi(world.controllers, { sharded: true, network, clock, random, requireTokens: false });
    const clerk = world.clerk();
    await clerk.put("{s}/a", "saved");
    const backup = await world.saveShards();
    const restore = async (): Promise<void> => {
      world.wipeController();
      world.wipe(1);
      await world.restoreShards(backup, 1);
    };
    await assertFreshAfter(restore, clerk, new ApiClient(api));
  }));
