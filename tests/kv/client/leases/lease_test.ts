import { assert, assertEquals, assertRejects } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { KvMachine } from "../../../../kv/machine/machine.ts";
import { LeaseExpirer } from "../../../../kv/server/lease_expirer.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { ManualClock, settle } from "../../../support/manual_clock.ts";
import { FakeCluster } from "../../fake_cluster.ts";
import { crash } from "../../../raft/testing/cluster_scenario.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";

async function codeOf(promise: Promise<unknown>): Promise<string> {
  return (await assertRejects(() => promise, ClerkError)).code;
}

Deno.test("Clerk: leases are granted, renewed, read, listed and revoked", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  const lease = await clerk.grantLease(5000);
  const other = await clerk.grantLease(60_000);
  await clerk.put("k", "v", { lease });
  await clerk.transaction({ then: [{ kind: "putWithLease", key: "k2", value: "v", lease }] });
  await cluster.clock.advance(1000);
  await clerk.put("tick", "");
  assertEquals(await clerk.timeToLive(lease), { id: lease, ttlMs: 5000, remainingMs: 4000, keys: 2 });
  await clerk.keepLeaseAlive(lease);
  assertEquals((await Array.fromAsync(clerk.leases())).map(({ id, remainingMs }) => [id, remainingMs]), [
    [lease, 5000],
    [other, 59_000],
  ]);
  assertEquals(await clerk.revokeLease(lease), 2);
  assertEquals([await clerk.count(), await clerk.timeToLive(lease)], [1, null]);
  for (const call of [clerk.revokeLease(lease), clerk.keepLeaseAlive(lease), clerk.put("k", "v", { lease })]) {
    assertEquals(await codeOf(call), "unknownLease");
  }
  const transaction = clerk.transaction({ then: [{ kind: "putWithLease", key: "k", value: "v", lease }] });
  await assertRejects(() => transaction, ClerkError, "operation 0: the lease does not exist or has ended");
  for (
    const call of [clerk.grantLease(99), clerk.grantLease(NaN), clerk.put("k", "v", { lease: 0 }), clerk.timeToLive(-1)]
  ) {
    assertEquals(await codeOf(call), "invalid");
  }
});

Deno.test("Clerk: the list of leases may have several pages", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  const granted = await Promise.all(Array.from({ length: 2001 }, () => clerk.grantLease(5000)));
  const listed = (await Array.fromAsync(clerk.leases())).map(({ id }) => id);
  assertEquals(listed, granted.toSorted((a, b) => a - b));
});

Deno.test("Clerk: a held lease is renewed, and releasing it deletes its keys", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  {
    await using lease = await clerk.lease({ ttlMs: 3000 });
    await clerk.put("k", "v", { lease: lease.id });
    await cluster.clock.advance(60_000);
    await clerk.put("tick", "");
    assertEquals([lease.isHeld, lease.signal.aborted], [true, false]);
    assert((await clerk.timeToLive(lease.id)) !== null);
  }
  assertEquals((await clerk.keys()).entries.map(({ key }) => key), ["tick"]);
  await clerk.close();
  await settle();
  assertEquals(cluster.clock.pendingTimers, 0);
});

Deno.test("Clerk: a lease's signal is aborted if the lease is revoked or the cluster stops answering", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  const revoked = await clerk.lease({ ttlMs: 3000 });
  await clerk.revokeLease(revoked.id);
  assertEquals(revoked.isHeld, true, "the holder has not noticed yet");
  await cluster.clock.advance(1500);
  assertEquals([revoked.isHeld, (revoked.signal.reason as ClerkError).code], [false, "leaseLost"]);
  assertEquals(await revoked.release(), false);

  const cutOff = await clerk.lease({ ttlMs: 3000 });
  cluster.script = () => ({ kind: "ignore" });
  await cluster.clock.advance(2900);
  assertEquals([cutOff.isHeld, cutOff.signal.aborted], [true, false]);
  await cluster.clock.advance(200);
  assertEquals([cutOff.isHeld, cutOff.signal.aborted], [false, true]);
});

Deno.test("LeaseExpirer: the leader proposes expireLeases when a lease expires, and no timer runs without leases", async () => {
  const clock = new ManualClock();
  const machine = new KvMachine({ clock });
  const service = {
    node: { id: "n1", leader: "n2", state: "running" },
    clusterTimeMs: clock.wallMs(),
    proposed: 0,
  };
  const propose = (_nowMs: number, _budget: unknown, callback: () => void): void => {
    service.proposed++;
    clock.after(200, callback);
  };
  const expirer = new LeaseExpirer({ machine, service, propose, clock });
  expirer.start();
  assertEquals(clock.pendingTimers, 0);
  const apply = (sequence: number, operation: Parameters<KvMachine["apply"]>[0]): void => {
    machine.apply(operation, { sequence, clusterTimeMs: clock.wallMs() });
  };
  apply(1, { kind: "put", key: "k", value: "v" });
  assertEquals(clock.pendingTimers, 0);
  const grant = { kind: "grantLease", ttlMs: 2500 } as const;
  apply(2, grant);
  await clock.advance(2400);
  assertEquals([service.proposed, clock.pendingTimers], [0, 1]);
  await clock.advance(500);
  assertEquals(service.proposed, 0, "another node is the leader");
  service.node.leader = "n1";
  await clock.advance(100);
  assertEquals(service.proposed, 1);
  await clock.advance(60);
  assertEquals(service.proposed, 1, "only one proposal is in flight");
  await clock.advance(150);
  assertEquals(service.proposed, 2, "it retries, since the first proposal may have been lost");
  apply(3, { kind: "expireLeases" });
  await clock.advance(5000);
  assertEquals([service.proposed, clock.pendingTimers], [2, 0]);
  apply(4, grant);
  await Promise.all([expirer.close(), clock.advance(200)]);
  assertEquals(service.proposed, 3, "a leader logs the time before it stops");
  assertEquals([clock.pendingTimers, machine.onLeases], [0, null]);
});

slow.test("leases: the keys of a dead holder are deleted on time, despite leader changes, restarts and snapshots", async () => {
  for (let seed = 1; seed <= scaled(4); seed++) {
    const simulation = new Simulation({ seed });
    const cluster = new KvCluster(simulation, { maxRaftState: 2_000 });
    await simulation.run(async () => {
      await cluster.startAll();
      const clerk = cluster.client();
      const holder = cluster.client("holder");
      const held = await holder.lease({ ttlMs: 10_000 });
      const orphan = await clerk.grantLease(30_000);
      await holder.put("m/held", "v", { lease: held.id });
      await clerk.put("m/orphan", "v", { lease: orphan });
      const orphanedAtMs = simulation.nowMs;
      const events: string[] = [];
      const watching = (async () => {
        for await (const event of clerk.watch({ prefix: "m/" }, { fromIndex: 1, snapshot: "ifCompacted" })) {
          if (event.kind === "delete") events.push(`${event.key} gone`);
          if (events.length === 2) return simulation.nowMs;
        }
        return 0;
      })();
      for (let round = 0; round < 4; round++) {
        for (let n = 0; n < 30; n++) await clerk.put(`filler${n}`, "x".repeat(50));
        const victim = cluster.leader() ?? "n1";
        // Kill only the process, not its machine. If the machine did not respond at all, the holder would wait several
        // seconds before it tried another server, and two such waits would let its lease expire.
        cluster.kill(victim);
        await simulation.sleep(4_000);
        await cluster.start(victim);
      }
      assert(held.isHeld, "the lease survived all leader changes");
      while (await clerk.count({ prefix: "m/" }) === 2) await simulation.sleep(500);
      const orphanTookMs = simulation.nowMs - orphanedAtMs;
      assert(orphanTookMs >= 29_000 && orphanTookMs < 34_000, `the unrenewed lease lasted ${orphanTookMs} ms`);
      simulation.process("holder").kill({ kind: "process" });
      const diedAtMs = simulation.nowMs;
      for (const id of cluster.ids) crash(cluster, id);
      await simulation.sleep(1_000);
      await cluster.startAll();
      const endedAtMs = await watching;
      assert(endedAtMs - diedAtMs < 16_000, `it took ${endedAtMs - diedAtMs} ms`);
      assertEquals(events, ["m/orphan gone", "m/held gone"]);
    });
  }
});
