/**
 * In virtual time, a cluster grows, moves to other machines and shrinks again while clients write.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { MembersClient } from "../../../../mod.ts";
import { defaultTiming, electionTimeoutMs } from "../../../../raft/node/contracts/timing.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";

const clerkCount = 16;

Deno.test("clients notice no pause while a cluster grows from three nodes to five, replaces every node, and shrinks to three", async () => {
  using simulation = new Simulation({ seed: 5 });
  const cluster = new KvCluster(simulation);
  /** Starts a server that asks to join. `machine` distinguishes servers with the same name. */
  const join = (id: string, machine: string, listen: string): Promise<unknown> =>
    cluster.start(machine, { id, listen, join: [...cluster.servers.values()].map(({ address }) => address) });

  const acknowledgedAtMs: number[] = [];
  const counts = new Array<number>(clerkCount).fill(0);
  let isDone = false;
  const load = async (own: number): Promise<void> => {
    await using clerk = cluster.client(`client ${own}`, { timeoutMs: 2_000 });
    for (; !isDone; counts[own] = (counts[own] ?? 0) + 1) {
      await clerk.append(`log ${own}`, `${counts[own]} `);
      acknowledgedAtMs.push(simulation.nowMs);
      await simulation.sleep(10);
    }
  };

  await simulation.run(async () => {
    await cluster.startAll();
    {
      await using first = cluster.client("operator", { timeoutMs: Infinity });
      await first.put("ready", "yes");
    }
    const clerks = Array.from({ length: clerkCount }, (_, own) => load(own));
    const members = new MembersClient(cluster.addresses, cluster.platform("operator"));

    for (const [id, port] of [["n4", 7004], ["n5", 7005]] as const) {
      await join(id, id, `127.0.0.1:${port}`);
      await members.add(id, `127.0.0.1:${port}`);
    }
    for (const [at, id] of ["n1", "n2", "n3", "n4", "n5"].entries()) {
      const address = `127.0.0.1:${8001 + at}`;
      await join(id, `new ${id}`, address);
      await members.move(id, address);
      await cluster.stop(id);
    }
    for (const id of ["n1", "n4"]) {
      await members.remove(id);
      await cluster.stop(`new ${id}`);
    }
    await simulation.sleep(1_000);
    isDone = true;
    await Promise.all(clerks);

    const found = (await members.list()).members;
    assertEquals(found.map(({ name, address }) => `${name} ${address}`), [
      "n2 127.0.0.1:8002",
      "n3 127.0.0.1:8003",
      "n5 127.0.0.1:8005",
    ]);
    await using reader = cluster.client("operator", { timeoutMs: Infinity }, found.map(({ address }) => address));
    for (const [own, count] of counts.entries()) {
      const expected = Array.from({ length: count }, (_, serial) => `${serial} `).join("");
      assertEquals(await reader.get(`log ${own}`), expected);
    }
  });
  const pauses = acknowledgedAtMs.map((timeMs, at) => timeMs - (acknowledgedAtMs[at - 1] ?? timeMs));
  const longestMs = Math.max(...pauses);
  assert(longestMs < electionTimeoutMs(defaultTiming), `the service paused for ${longestMs} ms`);
});
