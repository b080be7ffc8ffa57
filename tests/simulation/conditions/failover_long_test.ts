/**
 * Failover times of production servers, measured in virtual time so that machine load cannot affect them.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Clerk } from "../../../kv/mod.ts";
import { executeRequest } from "../../../raft/rsm/service/protocol.ts";
import type { BlockMode, Simulation } from "../../../raft/testing/mod.ts";
import { RpcClient, type RpcOutcome } from "../../../raft/wire/rpc_client.ts";
import { simulate } from "../../support/simulate.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

/** Runs `body` on three servers that have followed one leader for several election timeouts. */
const defaults = {
  start: (simulation: Simulation) => new KvCluster(simulation),
  async around(cluster: KvCluster, body, simulation: Simulation) {
    for (const id of cluster.ids) await cluster.start(id);
    await simulation.sleep(2_000);
    return await body(cluster, cluster.leader() ?? "");
  },
};

/** Returns a Clerk whose list of servers starts with `first`. */
function clerkOf(cluster: KvCluster, first: string): Clerk {
  return cluster.client("client", { timeoutMs: Infinity }, [
    ...new Set([cluster.address(first), ...cluster.addresses]),
  ]);
}

Deno.test("when the leader's process is killed, writes resume within a quarter of an election timeout", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    await simulate({ ...defaults, seed }, async (cluster, leader) => {
      const { simulation } = cluster;
      const clerk = clerkOf(cluster, leader);
      await clerk.put("color", "red");
      await simulation.sleep(2.5 * seed);
      cluster.kill(leader);
      const killedMs = simulation.nowMs;
      await clerk.put("color", "blue");
      const tookMs = simulation.nowMs - killedMs;
      assert(tookMs < 75, `seed ${seed}: ${tookMs} ms`);
    });
  }
});

Deno.test("when the leader goes silent, writes resume as soon as a new leader is elected", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    await simulate({ ...defaults, seed }, async (cluster, leader) => {
      const { simulation } = cluster;
      const clerk = clerkOf(cluster, leader);
      await clerk.put("color", "red");
      await simulation.sleep(2.5 * seed);
      if (seed % 2 === 0) simulation.process(leader).pause();
      else cluster.kill(leader, "power");
      const isWritten = clerk.put("color", "blue");
      while ([null, leader].includes(cluster.leader())) await simulation.sleep(1);
      const electedMs = simulation.nowMs;
      await isWritten;
      const tookMs = simulation.nowMs - electedMs;
      // A follower keeps a request pending for up to 400 ms while it waits for a new leader. If the election takes
      // longer, the Clerk retries every 100 ms, so the write may lag the election by that much.
      assert(tookMs < 110, `seed ${seed}: ${tookMs} ms`);
    });
  }
});

Deno.test("a write that reaches a follower during an election is answered once a leader is elected", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    await simulate({ ...defaults, seed }, async (cluster, leader) => {
      const { simulation } = cluster;
      const follower = cluster.ids.find((id) => id !== leader) ?? "";
      const { network, clock } = simulation.process("client").start();
      const client = await RpcClient.connect(network, cluster.address(follower), { clock, timeoutMs: 1_000 });
      simulation.process(leader).pause();
      // After this sleep, the followers have noticed that heartbeats are missing.
      await simulation.sleep(250);
      const outcome = await new Promise<RpcOutcome>((resolve) => {
        client.call(executeRequest("plain", 0, new Uint8Array()), resolve);
      });
      const [kind, name] = outcome.kind === "reply" && Array.isArray(outcome.body) ? outcome.body : [];
      assert(cluster.leader() !== leader, `seed ${seed}: the follower did not wait for the election`);
      assertEquals(kind === 0 ? follower : name, cluster.leader(), `seed ${seed}`);
    });
  }
});

/** Thirteen times, cuts one or all of the leader's links for 50 ms. Returns the number of elections that took place. */
async function electionsIn13Flaps(mode: BlockMode, areAllCut: boolean): Promise<number> {
  return await simulate(defaults, async (cluster) => {
    const { simulation } = cluster;
    const { network } = simulation;
    const before = cluster.term;
    for (let flap = 0; flap < 13; flap++) {
      const leader = cluster.leader() ?? "";
      const others = cluster.ids.filter((id) => id !== leader);
      const cut = others.filter((_, at) => areAllCut || at === flap % 2).flatMap((id) => [[leader, id], [id, leader]]);
      for (const [from = "", to = ""] of cut) network.block(from, to, mode);
      await simulation.sleep(50);
      for (const [from = "", to = ""] of cut) network.unblock(from, to);
      await simulation.sleep(600);
    }
    return cluster.term - before;
  });
}

Deno.test("flapping links cause no election, but there is one election if all of the leader's connections close as if the leader had exited", async () => {
  for (const mode of ["drop", "reset", "finish"] as const) {
    assertEquals(await electionsIn13Flaps(mode, false), 0, `one by one, ${mode}`);
    assertEquals(await electionsIn13Flaps(mode, true), mode === "finish" ? 1 : 0, `all together, ${mode}`);
  }
});
