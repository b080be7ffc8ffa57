/** The metrics and the readiness of a group's servers, on real ports. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { KvServer, ShardClerk, ShardController, ShardServer } from "../../../../kv/mod.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { until } from "../../../support/until.ts";

async function metricsAt(address: string): Promise<Map<string, number>> {
  const lines = (await (await fetch(`http://${address}/metrics`)).text()).matchAll(/^(balsa_\S+) (\S+)$/gm);
  return new Map([...lines].map(([, name = "", value]) => [name, Number(value)]));
}

Deno.test("a group's server exports the store's metrics, and stays ready while it waits for a dead group", async () => {
  const dir = await Deno.makeTempDir({ prefix: "balsa-shards-signals-" });
  await using stack = new AsyncDisposableStack();
  stack.defer(() => Deno.remove(dir, { recursive: true }));
  const [plainHttp = "", http = "", ...addresses] = freePorts(5).map((port) => `127.0.0.1:${port}`);
  const node = (at: number, listen = addresses[at] ?? "") => {
    return { id: "n1", listen, peers: { n1: listen }, dataDir: `${dir}/${at}`, onEvent: () => {} };
  };
  const plain = stack.use(await KvServer.start({ ...node(0), clusterName: "shard-controller", http: plainHttp }));
  const controllers = [plain.address];
  const one = stack.use(await ShardServer.start({ ...node(1), group: 1, controllers }));
  const two = stack.use(await ShardServer.start({ ...node(2), group: 2, controllers, http }));
  const controller = stack.use(new ShardController(controllers, { shardCount: 2 }));
  await controller.join({ 1: [one.address], 2: [two.address] });
  const clerk = stack.use(new ShardClerk(controllers));
  // "b" belongs to shard 1, in group 2.
  await clerk.put("b", "value", { ttlMs: 600_000 });

  const found = await metricsAt(http);
  const ofStore = [...(await metricsAt(plainHttp)).keys()].filter((name) => !name.includes("{"));
  assertEquals(ofStore.filter((name) => !found.has(name)), []);
  const shards = (metrics: Map<string, number>) =>
    ["serving", "arriving", "leaving"].map((state) => metrics.get(`balsa_shards{state="${state}"}`));
  assertEquals([found.get("balsa_store_keys"), found.get("balsa_sessions"), shards(found)], [1, 1, [1, 0, 0]]);
  assertEquals(found.get("balsa_store_memory_bytes"), found.get("balsa_store_quota_bytes"));

  await one[Symbol.asyncDispose]();
  await controller.move(0, 2);
  await until("the blocked move", async () => (await metricsAt(http)).get("balsa_shard_move_blocked") === 1);
  assertStringIncludes(two.status().degraded ?? "", "group 2 waits for shard 0 of group 1");
  const response = await fetch(`http://${http}/readyz`);
  assertEquals([await response.text(), shards(await metricsAt(http))], ["ok\n", [1, 1, 0]]);

  stack.use(await ShardServer.start({ ...node(1), group: 1, controllers }));
  await controller.settled();
  const after = await metricsAt(http);
  assertEquals(after.get("balsa_shard_move_blocked"), 0);
  assertEquals([after.get("balsa_ready"), after.get("balsa_shard_configuration"), shards(after)], [1, 2, [2, 0, 0]]);
});
