/** An operation that the next release adds needs no code for shards. `tests/e2e/upgrades/next_release.ts` defines it. */
import { assertEquals } from "@std/assert";
import type * as Kv from "../../../kv/mod.ts";
import { NextRelease } from "../../e2e/upgrades/next_release.ts";

const node = { id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" } };

Deno.test("a new operation reaches the shard of its key, before and after the shards move", async () => {
  await using release = await NextRelease.make();
  const kv: typeof Kv = await import(`file://${release.directory}/kv/mod.ts`);
  const data = `${release.directory}/data`;
  await using server = await kv.KvServer.start({ ...node, clusterName: "shard-controller", dataDir: `${data}/0` });
  const controllers = [server.address];
  await using one = await kv.ShardServer.start({ ...node, group: 1, controllers, dataDir: `${data}/1` });
  await using two = await kv.ShardServer.start({ ...node, group: 2, controllers, dataDir: `${data}/2` });
  await using controller = new kv.ShardController(controllers, { shardCount: 4 });
  await using clerk = new kv.ShardClerk(controllers) as Kv.ShardClerk & { greet(key: string): Promise<number> };
  const assertGreets = async (): Promise<void> => {
    for (const key of Array.from({ length: 20 }, (_, at) => `key ${at}`)) {
      await clerk.put(key, "");
      const version = await clerk.greet(key);
      assertEquals(await clerk.getWithVersion(key), { value: "hello", version });
    }
  };

  await controller.join({ 1: [one.address] });
  await assertGreets();
  await controller.join({ 2: [two.address] });
  await assertGreets();
  await controller.leave([1]);
  await assertGreets();
});
