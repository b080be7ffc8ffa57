/** Many costly reads at once; see the invariants in `raft/common/async/read_slice.ts`. */
import { assert, assertEquals } from "@std/assert";
import { countWork } from "../../../../raft/common/hooks/work.ts";
import { ReadSlice, readSliceMs } from "../../../../raft/common/async/read_slice.ts";
import type { RaftNode } from "../../../../raft/node/node.ts";
import { ServiceClient } from "../../../../raft/rsm/service/client/client.ts";
import { tokensProtocol } from "../../../../raft/rsm/service/client/tokens_client.ts";
import { presentedToken } from "../../../../raft/rsm/service/tokens.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { numberOf } from "../../../kv/shards/in_world.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { nodeKey } from "../../../support/node_key.ts";
import { ShardedWorld } from "../../../support/sharded_world.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import type { KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";
import { AppCluster } from "../../replicate/app_cluster.ts";

/** A turn of more than 60 ms fails the run. */
const cost = { unitMs: 0.001, maxTurnUnits: 60_000 };
const workFor = (ms: number): void => countWork(ms / cost.unitMs);
const numbers = Array.from({ length: 200 }, (_, at) => at);
const methods = ["readIndex", "readLease", "readStale"] as const;

const test = simulatedTests({
  topic: "read slice",
  cost,
  prepare: (cluster) => cluster.client().put("started", ""),
  around: (cluster, body) => body(cluster, cluster.server(cluster.leader()!).service.node),
});

/** Calls `act` in a turn of the leader's process, where work takes time. */
function onLeader<Result>(cluster: KvCluster, act: () => Result | Promise<Result>): Promise<Result> {
  const { clock } = cluster.server(cluster.leader()!).service;
  return new Promise((resolve) => clock.after(0, () => resolve(act())));
}

/** Starts 200 reads of 4 ms. The result grows by the number of each that is served, or by its outcome. */
function herd(node: RaftNode, method: typeof methods[number], timeoutMs = 10_000): (number | string)[] {
  const outcomes: (number | string)[] = [];
  for (const at of numbers) {
    node[method](({ kind }) => {
      if (kind === "ready") workFor(4);
      outcomes.push(kind === "ready" ? at : kind);
    }, timeoutMs);
  }
  return outcomes;
}

for (const method of methods) {
  slow(test)(
    `a herd of ${method} is served in order, beside writes and without an election`,
    async (cluster, leader) => {
      const { term } = cluster;
      const outcomes = await onLeader(cluster, () => herd(leader, method));
      await cluster.client().put("meanwhile", "");
      assert(outcomes.length < numbers.length, "the write has waited for all reads");
      const servedBefore = await new Promise((resolve) => leader.readStale(() => resolve([...outcomes]), 10_000));
      assertEquals([servedBefore, cluster.term], [numbers, term]);
    },
  );
}

test("waiting reads time out", async (cluster, leader) => {
  const outcomes = await onLeader(cluster, () => herd(leader, "readStale", 100));
  await cluster.until("all outcomes", () => outcomes.length === numbers.length);
  assertEquals([outcomes[0], outcomes.at(-1)], [0, "timeout"]);
});

test("waiting reads are refused when the node stops", async (cluster, leader) => {
  const outcomes = await onLeader(cluster, () => herd(leader, "readStale"));
  await cluster.stop(cluster.leader()!);
  assertEquals([outcomes.length, outcomes[0], outcomes.at(-1)], [numbers.length, 0, "refused"]);
});

test("reads that let timers run never wait", async (cluster, leader) => {
  let served = 0;
  const read = (): void => {
    workFor(1);
    served++;
  };
  for (let turn = 1; turn <= 20; turn++) {
    const servedAtOnce = await onLeader(cluster, () => {
      for (let at = 0; at < 3; at++) leader.readStale(read, 10_000);
      return served;
    });
    assertEquals(servedAtOnce, 3 * turn);
  }
});

slow(test)("a backlog of commands and slow reads share the time", async (cluster, leader) => {
  const { service } = cluster.server(cluster.leader()!);
  let order = "";
  const step = (letter: string, ms: number) => (): void => {
    workFor(ms);
    order += letter;
  };
  await onLeader(cluster, () => {
    for (let at = 0; at < 20; at++) leader.readStale(step("r", 30), 10_000);
    for (let at = 0; at < 60; at++) service.propose({ kind: "put", key: "k", value: "" }, step("c", 5));
  });
  await cluster.until("all calls", () => order.length === 80);
  // The commands take as long as 10 reads.
  const readsAmongCommands = order.slice(order.indexOf("c"), order.lastIndexOf("c")).replaceAll("c", "").length;
  assert(readsAmongCommands >= 5 && readsAmongCommands <= 11, order);
});

slow.test("read slice: a herd of selectors of replicate() causes no election", async () => {
  using simulation = new Simulation({ seed: 1, cost });
  await simulation.run(async () => {
    const cluster = new AppCluster(simulation, { state: () => ({ one: 1 }), commands: { nothing(): void {} } });
    await cluster.startAll();
    await cluster.server("n1").call.nothing();
    const { term } = cluster;
    const app = cluster.server(cluster.leader()!);
    const read = (at: number): Promise<number> =>
      app.read(({ one }) => {
        workFor(4);
        return one * at;
      });
    assertEquals([await Promise.all(numbers.map(read)), cluster.term], [numbers, term]);
  });
});

slow(test)("a waiting read is refused if its access token has been removed", { nodeKey }, async (cluster, leader) => {
  const [token, appToken] = [`admin.${"a".repeat(64)}`, `app.${"b".repeat(64)}`];
  const options = { ...cluster.platform(), token, sessions: false, sendsTokenCommands: true };
  const tokens = new ServiceClient(cluster.addresses, tokensProtocol, options);
  for (const one of [token, appToken]) {
    await tokens.execute({ kind: "add", ...presentedToken(one), read: true, write: true, admin: true, prefix: null });
  }
  const reader = cluster.client("reader", { token: appToken });
  await reader.put("key", "old");
  await onLeader(cluster, () => herd(leader, "readIndex"));
  const value = reader.get("key", { consistency: "lease" }).catch((error) => error.code);
  await cluster.simulation.sleep(100);
  await tokens.execute({ kind: "remove", name: "app" });
  assertEquals(await value, "forbidden");
});

slow.test("read slice: a waiting read follows its shard to another group", async () => {
  using simulation = new Simulation({ seed: 1, cost });
  await simulation.run(async () => {
    const world = new ShardedWorld(simulation, { groups: [1, 2], shardCount: 2 });
    world.startAll();
    await world.controller().join(world.groups(1));
    const [reader, writer] = [world.clerk(), world.clerk()];
    await reader.put("key", "old");
    const { node } = world.server(world.leaderOf(1)!)!;
    for (let at = 0; at < 4; at++) herd(node, "readIndex");
    const value = reader.get("key");
    await world.controller().join(world.groups(2));
    await world.settled(numberOf(await world.controller().leave([1])), [1, 2]);
    await writer.put("key", "new");
    assertEquals(await value, "new");
  });
});

slow.test("read slice: waiting selectors see a whole state across a snapshot, and end when the node closes", async () => {
  using simulation = new Simulation({ seed: 1, cost });
  await simulation.run(async () => {
    const cluster = new AppCluster(simulation, {
      state: () => ({ lines: [] as string[] }),
      commands: { add: (state: { lines: string[] }): number => state.lines.push("x".repeat(1_000)) },
    });
    await cluster.startAll({ maxRaftState: 2_000 });
    await cluster.server("n1").call.add();
    const leader = cluster.server(cluster.leader()!);
    const id = cluster.ids.find((id) => id !== cluster.leader())!;
    const follower = cluster.server(id);
    const length = ({ lines }: { readonly lines: readonly string[] }): number => {
      workFor(4);
      return lines.length;
    };
    const readMany = (count: number): Promise<number[]> =>
      Promise.all(Array.from({ length: count }, () => follower.read(length, { consistency: "stale" })));
    // This read ends in a turn of the follower's process, where work takes time.
    await follower.read(length);
    const waiting = readMany(1_000);
    simulation.network.disconnect(id);
    await simulation.sleep(1_500);
    for (let at = 1; at < 30; at++) await leader.call.add();
    simulation.network.reconnect(id);
    const lengths = await waiting;
    // Each call is one entry, and a read may come between the snapshot and the entries after it.
    const { commitIndex, snapshotIndex } = follower.status();
    const inSnapshot = 30 - (commitIndex - snapshotIndex);
    assertEquals([...new Set(lengths)], [...new Set([1, inSnapshot, 30])]);

    const last = readMany(10);
    await simulation.sleep(1);
    await follower.close();
    assertEquals(await last, Array(10).fill(30));
  });
});

Deno.test("read slice: a new slice wakes only the first queued read, and one that throws fails alone", async () => {
  let wakeUps = 0;
  class CountingSlice extends ReadSlice {
    override onceRenewed(resume: () => void): void {
      wakeUps++;
      super.onceRenewed(resume);
    }
  }
  const clock = new ManualClock();
  const slice = new CountingSlice(clock);
  const order: number[] = [];
  const read = (at: number): void => {
    clock.stall(readSliceMs / 2);
    order.push(at);
    if (at === 5) throw new Error("a bad read");
  };
  const twenty = numbers.slice(0, 20);
  const outcomes = Promise.allSettled(twenty.map((at) => slice.runInOrder(() => read(at))));
  await clock.until("all reads", () => order.length === twenty.length);
  const failures = (await outcomes).filter(({ status }) => status === "rejected");
  assertEquals([order, failures.length, wakeUps], [twenty, 1, 9]);
});
