/** Audit events of a cluster and of a sharded store. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import {
  Clerk,
  KvServer,
  MembersClient,
  MemoryPlatform,
  type NodeEvent,
  ShardClerk,
  ShardController,
  ShardServer,
  TokensClient,
} from "../../../../../mod.ts";
import { pastKeysIn } from "../../../../../kv/internal_node.ts";
import { fetchView } from "../../../../../raft/rsm/service/client/view_fetch.ts";
import { Simulation } from "../../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../../support/simulated_cluster.ts";
import { freePorts } from "../../../../support/free_ports.ts";
import { slow } from "../../../../support/slow.ts";

function recorder() {
  const lines: string[] = [];
  const onEvent = ({ event, message }: NodeEvent): void => void (event === "audit" && lines.push(message));
  return { lines, onEvent, summary: () => lines.map((line) => line.replace(/ from \S+:\d+ at index \d+/, "")) };
}

Deno.test("audit: each administrative call and prefix deletion has one event, which names only a genuine token", async () => {
  const platform = new MemoryPlatform();
  const { onEvent, summary } = recorder();
  const [listen, { clock, network, random }] = ["127.0.0.1:1", platform];
  await using _server = await KvServer.start({
    id: "n1",
    listen,
    peers: { n1: listen },
    dataDir: "n1",
    platform,
    onEvent,
  });
  const addresses = [listen];
  const as = (token?: string) => ({ clock, network, random, token });
  await using anonymous = new TokensClient(addresses, as());
  const ops = await anonymous.add({ name: "ops", read: false, write: false, admin: true, prefix: null });
  await using tokens = new TokensClient(addresses, as(ops));
  const app = await tokens.add({ name: "app", admin: false, read: true, write: true, prefix: "app/" });
  await using clerk = new Clerk(addresses, as(app));
  await clerk.put("app/key", "secret");
  await clerk.deletePrefix("app/", { idempotencyKey: "once" });
  await assertRejects(() => clerk.deletePrefix("other/"));
  await assertRejects(() => new MembersClient(addresses, as(`ops.${"0".repeat(64)}`)).remove("n3"));
  await new MembersClient(addresses, as(ops)).lead("n1");
  await Array.fromAsync((await fetchView(addresses, as(ops))).chunks);
  await tokens.remove("app");
  await tokens.remove("ops");
  assertEquals(summary().map((line) => line.replace(/refused \(.+\)$/, "refused")), [
    'no token: add token "ops" (admin): done',
    'token ops: add token "app" (read, write; prefix "app/"): done',
    'token app: delete prefix "app/": 1 deleted',
    'token app: delete prefix "other/": refused',
    'an unknown token: remove member "n3": refused',
    'token ops: transfer leadership to "n1": authorized',
    "token ops: save a backup: authorized",
    'token ops: remove token "app": done',
    'token ops: remove token "ops": done',
  ]);
});

for (const isSharded of [false, true]) {
  slow.test(`audit: the index of a deletion is the one that disk export needs (${isSharded ? "sharded" : "plain"})`, async () => {
    await using files = new AsyncDisposableStack();
    const directory = files.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
    const { lines, onEvent, summary } = recorder();
    const [first = "", group = ""] = freePorts(2).map((port) => `127.0.0.1:${port}`);
    const node = (id: string, listen: string) => ({
      id,
      listen,
      peers: { [id]: listen },
      dataDir: `${directory}/${id}`,
      onEvent,
    });
    {
      await using running = new AsyncDisposableStack();
      if (isSharded) {
        running.use(await KvServer.start({ ...node("c", first), clusterName: "shard-controller" }));
        running.use(await ShardServer.start({ ...node("n1", group), group: 1, controllers: [first] }));
        await running.use(new ShardController([first], { shardCount: 1 })).join({ 1: [group] });
        assert(
          summary().includes("no token: write configuration 1 (shards: 1 in group 1; tokens: none): done"),
          `${lines}`,
        );
      } else running.use(await KvServer.start(node("n1", first)));
      const clerk = running.use(new (isSharded ? ShardClerk : Clerk)([first]));
      await clerk.put("a/1", "");
      // Neighbouring entries are applied together with the deletion.
      await Promise.all([clerk.put("a/2", ""), clerk.deletePrefix("a/"), clerk.put("b", "")]);
    }
    assertEquals(summary().at(-1), 'no token: delete prefix "a/": 2 deleted');
    const index = Number(/from 127\.0\.0\.1:\d+ at index (\d+)/.exec(lines.at(-1) ?? "")?.[1]);
    const keysBefore = async (index: number): Promise<string[]> => {
      const { entries } = await pastKeysIn(`${directory}/n1`, { index });
      return await Array.fromAsync(entries({ prefix: "a/", nowMs: Date.now() }), ({ key }) => key);
    };
    assertEquals([await keysBefore(index), await keysBefore(index + 1)], [["a/1", "a/2"], []]);
  });
}

Deno.test("audit: a leader that loses its majority during a deletion reports an unknown outcome", async () => {
  using simulation = new Simulation({ seed: 1 });
  const { onEvent, summary } = recorder();
  const cluster = new KvCluster(simulation, { onEvent });
  await simulation.run(async () => {
    await cluster.startAll();
    await using clerk = cluster.client();
    await clerk.put("a/1", "");
    for (const id of cluster.ids.filter((id) => id !== cluster.leader())) cluster.kill(id);
    await assertRejects(() => clerk.deletePrefix("a/"));
    assertEquals(summary(), ['no token: delete prefix "a/": outcome unknown']);
  });
});
