/** A node that boots with a wrong clock must not move cluster time. */
import { assertAlmostEquals, assertEquals } from "@std/assert";
import { MembersClient } from "../../../mod.ts";
import { NodeClient } from "../../../raft/members/protocol.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

const hourMs = 3_600_000;

/** Each scenario calls `boot` for the nodes whose clock is wrong. The promise resolves when the clock is corrected. */
const scenarios: Record<string, (cluster: KvCluster, boot: (id: string) => Promise<void>) => Promise<unknown>> = {
  "a follower": (cluster, boot) => boot(cluster.ids.find((id) => id !== cluster.leader())!),
  async "each node in turn"(cluster, boot) {
    for (const id of cluster.ids) await boot(id);
  },
  async "one node after a long outage of all"(cluster, boot) {
    for (const id of cluster.ids) cluster.kill(id);
    await cluster.simulation.sleep(60_000);
    await Promise.all([boot("n1"), cluster.start("n2"), cluster.start("n3")]);
  },
};

for (const [name, scenario] of Object.entries(scenarios)) {
  for (const byMs of [2 * hourMs, -2 * hourMs]) {
    Deno.test(`boot clock: ${name} is off by ${byMs / hourMs} hours, and TTLs stay right under every leader`, async () => {
      for (const seed of [1, 2, 3]) {
        using simulation = new Simulation({ seed });
        await simulation.run(async () => {
          const cluster = new KvCluster(simulation, { onEvent() {} });
          await cluster.startAll();
          await using clerk = cluster.client();
          const endsMs: number[] = [];
          const put = async () => {
            await clerk.put(`key/${endsMs.length}`, "x", { ttlMs: hourMs });
            endsMs.push(simulation.nowMs + hourMs);
          };
          const deposit = () => clerk.increment("account", 50, { idempotencyKey: "deposit" });
          await put();
          await deposit();
          await scenario(cluster, async (id) => {
            const { time } = simulation.process(id);
            cluster.kill(id);
            time.jumpWall(byMs);
            await cluster.start(id);
            await put();
            await simulation.sleep(3_000);
            time.jumpWall(-byMs);
            await simulation.sleep(2_000);
          });
          for (const id of cluster.ids) {
            await new MembersClient(cluster.addresses, cluster.platform()).lead(id);
            assertEquals(await deposit(), 50);
            for (const [at, endMs] of endsMs.entries()) {
              assertAlmostEquals(await clerk.ttl(`key/${at}`) ?? 0, endMs - simulation.nowMs, 2_100);
            }
          }
        });
      }
    });
  }
}

for (const [name, silentMs] of [["waits for the other clocks", 3_000], ["does not wait for ever", Infinity]] as const) {
  Deno.test(`boot clock: a new leader ${name}`, async () => {
    using simulation = new Simulation({ seed: 1 });
    using stack = new DisposableStack();
    const { request } = NodeClient.prototype;
    stack.defer(() => void (NodeClient.prototype.request = request));
    NodeClient.prototype.request = function (asked, timeoutMs) {
      const isSilent = asked.kind === "time" && simulation.nowMs < silentMs;
      return isSilent ? Promise.reject(new Error("closed")) : request.call(this, asked, timeoutMs);
    };
    await simulation.run(async () => {
      const cluster = new KvCluster(simulation, { onEvent() {} });
      await cluster.startAll();
      await cluster.until("a leader", () => cluster.leader() !== null);
      const [electedMs, { time }] = [simulation.nowMs, simulation.process(cluster.leader()!)];
      time.jumpWall(2 * hourMs);
      await using clerk = cluster.client();
      await clerk.put("key", "x");
      assertAlmostEquals(simulation.nowMs, Math.min(silentMs, electedMs + 5_000) + 500, 550);
    });
  });
}
