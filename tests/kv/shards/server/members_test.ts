/** The membership of a shard group changes like that of any cluster. */
import { assertEquals } from "@std/assert";
import { KvServer } from "../../../../kv/kv_server.ts";
import { ShardServer } from "../../../../kv/shards/server/server.ts";
import { MembersClient, MemoryPlatform } from "../../../../raft/mod.ts";
import { slow } from "../../../support/slow.ts";

slow.test("shards: servers can be added to a group and removed from it", async () => {
  const platform = new MemoryPlatform();
  const [controller, first, second] = ["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"] as const;
  const shared = { platform, insecure: true, onEvent() {} };
  const names = { id: "c1", clusterName: "shard-controller", dataDir: "c1" };
  await using _controller = await KvServer.start({
    ...shared,
    ...names,
    listen: controller,
    peers: { c1: controller },
  });
  const group = { ...shared, group: 1, controllers: [controller] };
  await using _one = await ShardServer.start({
    ...group,
    id: "n1",
    listen: first,
    peers: { n1: first },
    dataDir: "n1",
  });
  await using _two = await ShardServer.start({ ...group, id: "n2", listen: second, join: [first], dataDir: "n2" });
  const members = new MembersClient([first], { ...platform, clusterName: "shard-group-1", timeoutMs: 20_000 });
  await members.add("n2", second);
  assertEquals((await members.list()).members.map(({ name, role }) => `${name} ${role}`), ["n1 voter", "n2 voter"]);
  await members.remove("n1");
  assertEquals((await members.list()).members.map(({ name }) => name), ["n2"]);
});
