import { assert, assertEquals } from "@std/assert";
import { answer } from "../../../kv/connect/calls.ts";
import { ConnectClient } from "../../../kv/connect/client.ts";
import {
  atomicWrite,
  atomicWriteOutput,
  snapshotRead,
  snapshotReadOutput,
} from "../../../kv/state/open_kv/messages.ts";
import { MembersClient } from "../../../raft/mod.ts";
import { Simulation } from "../../../raft/testing/simulation.ts";
import { bytesOf, mutation, u64, write } from "./store.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

/** Returns a key's value as a 64-bit integer; -1 if it is missing. */
async function read(client: ConnectClient, key: string): Promise<number> {
  const query = snapshotRead.encode({ ranges: [{ start: key, end: `${key}\0`, limit: 1, reverse: false }] });
  const { body } = await answer(client, "snapshot_read", query);
  assert(typeof body !== "string", `${body}`);
  const value = snapshotReadOutput.decode(body).ranges[0]?.values[0]?.value;
  return value === undefined ? -1 : Number(new DataView(value.slice().buffer).getBigUint64(0, true));
}

Deno.test("KV Connect on three nodes: while leaders lose power, each sum mutation is applied once, and no check fails because of a retried write", async () => {
  using simulation = new Simulation({ seed: 5 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { maxRaftState: 20_000 });
    await cluster.startAll();
    const endMs = simulation.nowMs + 10_000;
    const counts = { sums: 0, steps: 0 };
    const programs = Array.from({ length: 4 }, async (_, program) => {
      const client = new ConnectClient(cluster.addresses, simulation.process(`program${program}`).start());
      const commit = async (...args: Parameters<typeof write>): Promise<number> => {
        const { status, body } = await answer(client, "atomic_write", atomicWrite.encode(write(...args)));
        assert(status === 200 && typeof body !== "string", `${status} ${body}`);
        return atomicWriteOutput.decode(body).version;
      };
      // No other program writes to this key, so every version check must succeed.
      for (let version = 0; simulation.nowMs < endMs; counts.steps++) {
        version = await commit([mutation("set", `own ${program}`, bytesOf("x"))], [{ key: `own ${program}`, version }]);
        assert(version > 0, "a check failed for a write that was applied");
        await commit([mutation("sum", "sum", u64(1n))]);
        counts.sums++;
        await simulation.sleep(5);
      }
    });
    const operator = simulation.process("operator").start();
    let kills = 0;
    while (simulation.nowMs < endMs) {
      await simulation.sleep(1_500);
      const { members } = await new MembersClient(cluster.addresses, operator).list();
      const leader = members.find(({ isLeader }) => isLeader)?.name ?? "";
      cluster.kill(leader, kills++ % 2 === 0 ? "power" : "process");
      await simulation.sleep(300);
      await cluster.start(leader);
    }
    await Promise.all(programs);
    assert(kills >= 4 && counts.sums > 500, `${kills} kills, ${counts.sums} sums`);
    assertEquals(await read(new ConnectClient(cluster.addresses, operator), "sum"), counts.sums);
  });
});

Deno.test("KV Connect on three nodes: a key expires on time although there are no other writes", async () => {
  using simulation = new Simulation({ seed: 6 });
  await simulation.run(async () => {
    const cluster = new KvCluster(simulation, { maxRaftState: 20_000 });
    await cluster.startAll();
    const program = simulation.process("program").start();
    const client = new ConnectClient(cluster.addresses, program);
    const expireAtMs = program.clock.wallMs() + 5_000;
    await client.write(write([mutation("set", "brief", u64(7n), { expireAtMs })]));
    await simulation.sleep(expireAtMs - program.clock.wallMs() - 100);
    assertEquals(await read(client, "brief"), 7);
    await simulation.sleep(400);
    assertEquals(await read(client, "brief"), -1);
  });
});
