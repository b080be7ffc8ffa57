/** Many costly reads at once; see the invariants in `raft/common/ports/read_slice.ts`. */
import { assert, assertEquals } from "@std/assert";
import { countWork } from "../../../../raft/common/hooks/work.ts";
import type { RaftNode } from "../../../../raft/node/node.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { AppCluster } from "../../rsm/replicate/app_cluster.ts";

/** A turn of more than 60 ms fails the run. */
const cost = { unitMs: 0.001, maxTurnUnits: 60_000 };
const workFor = (ms: number): void => countWork(ms / cost.unitMs);
const numbers = Array.from({ length: 200 }, (_, at) => at);
const methods = ["readIndex", "readLease", "readStale"] as const;

function test(name: string, body: (cluster: KvCluster, leader: RaftNode) => Promise<void>): void {
  Deno.test(`read slice: ${name}`, async () => {
    using simulation = new Simulation({ seed: 1, cost });
    await simulation.run(async () => {
      const cluster = new KvCluster(simulation);
      await cluster.startAll();
      await cluster.client().put("started", "");
      await body(cluster, cluster.server(cluster.leader()!).service.node);
    });
  });
}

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
  test(`a herd of ${method} is served in order, beside writes and without an election`, async (cluster, leader) => {
    const { term } = cluster;
    const outcomes = await onLeader(cluster, () => herd(leader, method));
    await cluster.client().put("meanwhile", "");
    assert(outcomes.length < numbers.length, "the write has waited for all reads");
    const servedBefore = await new Promise((resolve) => leader.readStale(() => resolve([...outcomes]), 10_000));
    assertEquals([servedBefore, cluster.term], [numbers, term]);
  });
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

test("a backlog of commands and slow reads share the time", async (cluster, leader) => {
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

Deno.test("read slice: a herd of selectors of replicate() causes no election", async () => {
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
