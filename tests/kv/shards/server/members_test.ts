/** The membership of a shard group changes like that of any cluster. */
import { assertEquals } from "@std/assert";
import { KvServer } from "../../../../kv/kv_server.ts";
import { addressesOf } from "../../../../kv/shards/server/addresses.ts";
import { ShardServer } from "../../../../kv/shards/server/server.ts";
import { MembersClient, MemoryPlatform } from "../../../../raft/mod.ts";

Deno.test("shards: servers can be added to a group and removed from it", async () => {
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

Deno.test("shards: a group's addresses are updated when its members change, and addresses that only clients use are kept", () => {
  const member = (name: string, address: string, isHeard = true) => ({ name, address, isHeard });
  const [a, b, c] = [member("a", "a:1"), member("b", "b:1"), member("c", "c:1")];
  const next = (members: readonly ReturnType<typeof member>[], found: Readonly<Record<string, string | null>>) =>
    addressesOf(members, new Map(Object.entries(found)));
  const moved = member("b", "new:1");
  assertEquals(next([a, moved, c], { "a:1": "a", "b:1": null, "c:1": "c" }), ["a:1", "c:1", "new:1"]);
  assertEquals(next([moved], { "b:1": null }), ["new:1"]);
  assertEquals(next([a, b], { "a:1": "a", "b:1": "b", "c:1": "c" }), ["a:1", "b:1"]);
  assertEquals(next([a, b, c], { "a:1": "a" }), ["a:1", "b:1", "c:1"]);
  // A member that is down may come back at its old address, so no address is dropped until all members are found.
  const down = member("b", "b:1", false);
  assertEquals(next([a, down, c], { "a:1": "a", "b:1": null, "c:1": "c" }), ["a:1", "b:1", "c:1"]);
  assertEquals(next([a, member("b", "new:1", false), c], { "a:1": "a", "b:1": null, "c:1": "c" }), [
    "a:1",
    "b:1",
    "c:1",
  ]);
  // Clients use different addresses than the members do.
  assertEquals(next([a, b], { "public:1": "a", "public:2": "b" }), ["public:1", "public:2"]);
  assertEquals(next([a, down], { "public:1": "a", "public:2": null }), ["public:1", "public:2"]);
});
