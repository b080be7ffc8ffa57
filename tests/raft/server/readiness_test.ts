/** Tests that readiness and warnings follow what a node is doing now, on simulated machines. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { MembersClient, type NodeEvent } from "../../../mod.ts";
import type { NodeContext } from "../../../raft/node/contracts/context.ts";
import { LeaderContact } from "../../../raft/node/leadership/leader_contact.ts";
import { defaultTiming } from "../../../raft/node/contracts/timing.ts";
import { simulate, simulatedTests } from "../../support/simulate.ts";
import type { KvCluster } from "../../support/simulated_cluster.ts";
import { slow } from "../../support/slow.ts";
import { QuotaPolicy } from "../../../kv/server/quota.ts";
import { stub } from "@std/testing/mock";

const defaults = {
  limitMs: 300_000,
  async prepare(cluster: KvCluster) {
    await cluster.client().put("k", "");
    await untilReady(cluster);
  },
};
const test = simulatedTests(defaults);

function reasonOf(cluster: KvCluster, id: string): string {
  return cluster.server(id).status().notReady ?? "no field";
}

function untilReady(cluster: KvCluster): Promise<void> {
  return cluster.until("all to be ready", () => cluster.ids.every((id) => reasonOf(cluster, id) === ""), 30_000);
}

function followersOf(cluster: KvCluster): string[] {
  return cluster.ids.filter((id) => id !== cluster.leader());
}

/** Sets the duration of a machine's future fsyncs. */
function syncIn(cluster: KvCluster, id: string, durationMs: number): void {
  const { disk } = cluster.simulation.process(id);
  disk.profile = { ...disk.profile, sync: { minMs: durationMs, maxMs: durationMs } };
}

slow(test)("readiness: a node is not ready while its disk hangs, and the others are", async (cluster) => {
  const hung = cluster.leader() ?? "";
  syncIn(cluster, hung, 8_000);
  await cluster.client().put("k", "v");
  syncIn(cluster, hung, 1);
  await cluster.until("the report", () => reasonOf(cluster, hung).startsWith("the disk hangs"), 6_000);
  assertEquals(cluster.ids.filter((id) => reasonOf(cluster, id) !== ""), [hung]);
  await untilReady(cluster);
});

slow(test)(
  "readiness: a follower that falls behind is not ready, although each of its writes finishes",
  async (cluster) => {
    const [slow = ""] = followersOf(cluster);
    const clerk = cluster.client();
    // An entry waits for the write in flight, and then for its own.
    syncIn(cluster, slow, 4_000);
    await cluster.until("the report", async () => {
      await clerk.put("k", "v");
      await cluster.simulation.sleep(500);
      return reasonOf(cluster, slow).includes("behind the leader");
    }, 20_000);
    syncIn(cluster, slow, 1);
    await untilReady(cluster);
  },
);

Deno.test("readiness: the lag of late batches is that of their oldest entry, and does not flap", () => {
  const log = { commitIndex: 0, lastApplied: 0 };
  const node = { raft: { role: "follower", leader: "n1", ticksSinceLeader: 0, log }, timing: defaultTiming };
  const contact = new LeaderContact(node as unknown as NodeContext);
  const lags = new Set<number>();
  // Each write takes 40 ticks, and contains the entries that arrived before it began.
  for (let tick = 1; tick <= 500; tick++) {
    contact.heard(tick, 1);
    if (tick % 40 === 0) log.lastApplied = tick - 40;
    contact.tick();
    if (tick > 200) lags.add(contact.lagMs / defaultTiming.tickMs);
  }
  assertEquals([...lags], [79]);
});

Deno.test("readiness: a constant lag is reported all the time, and ends when the node has caught up", () => {
  const log = { commitIndex: 0, lastApplied: 0 };
  const node = {
    raft: { role: "follower", leader: "n1", ticksSinceLeader: 0, log },
    timing: { ...defaultTiming, tickMs: 100 },
  };
  const contact = new LeaderContact(node as unknown as NodeContext);
  const lags = new Set<number>();
  // One entry is committed in each tick, and applied 100 ticks later.
  for (let tick = 1; tick <= 500; tick++) {
    contact.heard(tick, 1);
    log.lastApplied = Math.max(0, tick - 100);
    contact.tick();
    if (tick > 200) lags.add(Math.round(contact.lagMs / 1_000));
  }
  assertEquals([...lags], [10]);
  log.lastApplied = 500;
  contact.tick();
  contact.tick();
  assertEquals(contact.lagMs, 0);
});

slow(test)("readiness: a leader that cannot commit is not ready", async (cluster) => {
  const [leader, followers] = [cluster.leader() ?? "", followersOf(cluster)];
  for (const id of followers) syncIn(cluster, id, 8_000);
  const put = cluster.client().put("k", "v", { timeoutMs: 60_000 });
  await cluster.until("the report", () => reasonOf(cluster, leader).startsWith("writes take at least"), 7_000);
  for (const id of followers) syncIn(cluster, id, 1);
  await put;
  await untilReady(cluster);
});

slow.test("readiness: a store above its quota is ready but degraded, and its warning ends with that", async () => {
  await simulate({ ...defaults, size: 1, quotaBytes: 2 ** 21 }, async (cluster) => {
    const clerk = cluster.client();
    for (const key of ["first", "second"]) await clerk.put(key, "x".repeat(600_000));
    await cluster.stop("n1");
    // As if these writes had overtaken the proposal of a lower quota.
    using _next = stub(QuotaPolicy.prototype, "next", () => 2 ** 20);
    const server = await cluster.start("n1", { quotaBytes: 2 ** 20 });
    await cluster.until("the warning", () => server.status().concerns.length === 1, 20_000);
    assertEquals(reasonOf(cluster, "n1"), "");
    assertStringIncludes(server.status().degraded ?? "", "holds 1.1 MiB, above its quota of 1.0 MiB");
    await clerk.delete("first");
    assertEquals(server.status().degraded, undefined);
    await cluster.until("the warning to end", () => server.status().concerns.length === 0, 6_000);
  });
});

test(
  "readiness: a full store is ready, also with the idempotency keys of deletes",
  { size: 1, quotaBytes: 2 ** 20 },
  async (cluster) => {
    const clerk = cluster.client();
    const freeBytes = (): number => 2 ** 20 - cluster.server("n1").status().storeBytes;
    await clerk.put("k", "x".repeat(freeBytes()));
    assertEquals([freeBytes(), reasonOf(cluster, "n1")], [0, ""]);
    await clerk.delete("absent", { idempotencyKey: "once" });
    assertEquals([freeBytes() < 0, reasonOf(cluster, "n1")], [true, ""]);
    assertEquals(cluster.server("n1").status().degraded, undefined);
  },
);

slow(test)(
  "readiness: a distant new member is ready once it votes, and the voters stay ready meanwhile",
  async (cluster) => {
    const { simulation } = cluster;
    const [replaced = ""] = followersOf(cluster);
    const voters = cluster.ids.filter((id) => id !== replaced);
    for (const id of voters) {
      simulation.network.setLinkLatency(id, replaced, { minMs: 300, maxMs: 300 });
      simulation.network.setLinkLatency(replaced, id, { minMs: 300, maxMs: 300 });
      // Each step of the change lasts long enough to be observed.
      syncIn(cluster, id, 40);
    }
    cluster.kill(replaced);
    await cluster.start(replaced, { dataDir: "/empty" });
    const clerk = cluster.client("client", {}, voters.map((id) => cluster.address(id)));
    let wasLearner = false;
    await cluster.until("the vote", async () => {
      const put = clerk.put("k", "v");
      assertEquals(voters.map((id) => reasonOf(cluster, id)), ["", ""]);
      await put;
      wasLearner ||= reasonOf(cluster, replaced).includes("has no vote");
      return reasonOf(cluster, replaced) === "";
    }, 20_000);
    assertEquals(wasLearner, true);
    cluster.kill(cluster.leader() ?? "");
    await cluster.client().put("k", "w", { timeoutMs: 30_000 });
  },
);

slow(test)(
  "log: a node with a replaced disk does not advise adding the members that exist",
  { maxRaftState: 1_000 },
  async (cluster) => {
    const [replaced = ""] = followersOf(cluster);
    const clerk = cluster.client();
    for (let at = 0; at < 20; at++) await clerk.put(`k${at}`, "x".repeat(1_000));
    cluster.kill(replaced);
    const events: string[] = [];
    const onEvent = ({ event }: NodeEvent): void => void events.push(event);
    await cluster.start(replaced, { dataDir: "/empty", onEvent });
    // The snapshot, and with it the configuration, arrives long after the first heartbeat.
    syncIn(cluster, replaced, 700);
    await untilReady(cluster);
    await cluster.simulation.sleep(2_000);
    assertEquals([events.includes("leaderChanged"), events.includes("peersNotMembers")], [true, false]);
  },
);

slow(test)("readiness: a new member that answers gets no vote until its disk keeps up", async (cluster) => {
  const [[replaced = ""], leader] = [followersOf(cluster), cluster.leader() ?? ""];
  const members = new MembersClient([cluster.address(leader)], cluster.platform());
  const hasLearner = async () => (await members.list()).members.some(({ role }) => role === "learner");
  const clerk = cluster.client("client", {}, [cluster.address(leader)]);
  cluster.kill(replaced);
  await cluster.start(replaced, { dataDir: "/empty" });
  await cluster.until("a learner", hasLearner);
  syncIn(cluster, replaced, 4_000);
  for (let write = 0; write < 100; write++) {
    await clerk.put("k", "v");
    await cluster.simulation.sleep(100);
    assertEquals(await hasLearner(), true);
  }
  syncIn(cluster, replaced, 1);
  await untilReady(cluster);
});
