/** The memory of sessions in a sharded store. */
import { assert, assertEquals } from "@std/assert";
import { KvServer, MemoryPlatform, ShardClerk, ShardController, ShardServer } from "../../../../mod.ts";
import type { GroupState } from "../../../../kv/shards/machine/state.ts";
import type { HostedShard } from "../../../../kv/shards/machine/hosted_shard.ts";
import { sessionAllowanceOf } from "../../../../kv/shards/machine/allowances.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { until } from "../../../support/until.ts";
import { inWorld } from "../in_world.ts";
import { slow } from "../../../support/slow.ts";

const keys = Array.from({ length: 400 }, (_, at) => `key ${at}`);

slow.test("shards: all shards of a group share one limit on the memory of sessions", async () => {
  // Each client keeps about 14 kB in its four sessions.
  using _small = setThresholds({ "sessions.maxBytes": 60_000, "sessionRelease.minBytes": Infinity });
  await inWorld({ groups: [1], servers: 1, shardCount: 4 }, async (world) => {
    await world.controller().join(world.groups(1));
    const sessions = (): number => world.server(world.namesOf(1)[0] ?? "")?.status().sessions ?? NaN;
    for (let job = 0; job < 20; job++) {
      const clerk = world.clerk();
      await clerk.configuration();
      await Promise.all(keys.map((key) => clerk.delete(key)));
    }
    assert(sessions() >= 12 && sessions() <= 40, `${sessions()} sessions`);
  });
});

slow.test("shards: a closed client frees its session in each shard", async () => {
  const platform = new MemoryPlatform();
  const alone = (listen: string) => ({ id: "n1", listen, peers: { n1: listen }, dataDir: listen.slice(-1), platform });
  await using first = await KvServer.start({ ...alone("127.0.0.1:1"), clusterName: "shard-controller" });
  const controllers = [first.address];
  await using server = await ShardServer.start({ ...alone("127.0.0.1:2"), group: 1, controllers });
  const { network } = platform;
  await using controller = new ShardController(controllers, { network, shardCount: 4 });
  await controller.join({ 1: [server.address] });
  const clerk = new ShardClerk(controllers, { network });
  await Promise.all(keys.map((key) => clerk.delete(key)));
  assertEquals(server.status().sessions, 4);
  await clerk.close();
  await until("the sessions are closed", () => server.status().sessions === 0);
});

Deno.test("shards: busy sessions have a higher limit, as in a plain store", () => {
  const hosted = { sessionBytes: 0 } as HostedShard;
  const state = { quotaBytes: 80e6, serving: new Map([[0, hosted], [1, hosted]]) } as GroupState;
  assertEquals(sessionAllowanceOf(hosted, state, 8), { softBytes: Infinity, hardBytes: 5e6 });
  assertEquals(sessionAllowanceOf(hosted, state, 9), { softBytes: 5e6, hardBytes: 20e6 });
});
