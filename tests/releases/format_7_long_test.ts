/** Tests that what storage format 7 (cluster version 11) added opens intact in every later release. */
import { assertAlmostEquals, assertEquals, assertGreater, assertRejects } from "@std/assert";
import * as collections from "../../kv/collections/mod.ts";
import * as balsa from "../../mod.ts";
import * as raft from "../../raft/mod.ts";
import { behind, declared, tags, ttlMs, writeSkewedShards } from "./data/skewed_shards.ts";
import { address, stages } from "./data/stages.ts";
import { StoredData } from "./data/stored_data.ts";
import { releases } from "./releases.ts";

async function checkSkewedShards(data: StoredData): Promise<void> {
  const controllers = [address(1)];
  const controller = await data.soleNodeIn("skewed", "c1", 1);
  await using _controller = await balsa.KvServer.start({ ...controller, clusterName: "shard-controller" });
  const node = await data.soleNodeIn("skewed", "b1", 3);
  await using _group = await balsa.ShardServer.start({
    ...node,
    platform: behind(node.platform),
    group: 2,
    controllers,
  });
  await using clerk = new balsa.ShardClerk(controllers, data.client);
  for (const stage of stages) {
    const tag = tags[stage];
    assertAlmostEquals(await clerk.ttl(`${tag}/ttl`) ?? 0, ttlMs, 3_600_000);
    await clerk.put(`${tag}/new`, "");
    assertGreater((await clerk.getWithVersion(`${tag}/new`)).version, 2 ** 38);
    const twin = clerk.putJson(`${tag}/users/twin`, { email: "ada@x" });
    assertEquals((await assertRejects(() => twin, balsa.ClerkError)).code, "taken");
    assertEquals((await collections.collection(clerk, `${tag}/users`, declared).getBy("email", "ada@x"))?.id, stage);
  }
}

const claim = "moved shards keep their time, their version floor and their indexes";

for (const { name: release } of releases.filter(({ clusterVersion }) => clusterVersion >= 11)) {
  Deno.test(`data of ${release}: ${claim}`, async () => {
    await using data = await StoredData.of(release);
    await checkSkewedShards(data);
  });
}

Deno.test(`data of this code: ${claim}`, async () => {
  await using data = await StoredData.empty();
  await writeSkewedShards({ balsa, raft }, collections, data.directory, data.node.platform);
  await checkSkewedShards(data);
});
