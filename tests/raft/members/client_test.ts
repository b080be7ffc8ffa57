/**
 * Tests how the operator's client behaves when the leader fails, and when a call is aborted.
 */
import { assertEquals } from "@std/assert";
import { MembersClient, type NodeEvent } from "../../../mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { KvCluster } from "../../support/simulated_cluster.ts";

Deno.test("members: a change that is lost when the leader fails is requested again from the next leader", async () => {
  using simulation = new Simulation({ seed: 3 });
  let requested = 0;
  const onEvent = ({ message }: NodeEvent): void =>
    void (requested += message.includes("requested by an operator") ? 1 : 0);
  const cluster = new KvCluster(simulation, { onEvent });
  await simulation.run(async () => {
    await cluster.startAll();
    await cluster.start("n4", { join: cluster.addresses });
    await cluster.until("a leader", () => cluster.leader() !== null);
    await simulation.sleep(500);
    const old = cluster.leader() ?? "";
    const others = cluster.ids.filter((id) => id !== old);
    for (const other of others) {
      simulation.network.block(old, other);
      simulation.network.block(other, old);
    }
    const { clock, network } = simulation.process("operator").start();
    const progress: string[] = [];
    const members = new MembersClient(cluster.addresses, {
      clock,
      network,
      timeoutMs: 20_000,
      onProgress: (text: string) => progress.push(text),
    });
    const added = members.add("n4", cluster.address("n4"));
    while (requested === 0) await simulation.sleep(1);
    cluster.kill(old);
    await added;
    assertEquals(requested, 2);
    assertEquals(progress.at(-1), "n4 votes: 4 voters, of which 3 must agree");
  });
});

Deno.test("members: an aborted client sends no more requests", async () => {
  using simulation = new Simulation({ seed: 4 });
  await simulation.run(async () => {
    const { clock, network } = simulation.process("operator").start();
    const interrupt = new AbortController();
    const problems: string[] = [];
    const members = new MembersClient(["127.0.0.1:7001"], {
      clock,
      network,
      signal: interrupt.signal,
      onWaiting: (problem: string) => problems.push(problem),
    });
    const outcome = members.remove("n2").catch((error) => error);
    await simulation.sleep(1_000);
    interrupt.abort(new Error("enough"));
    assertEquals(String(await outcome), "Error: enough");
    const { length } = problems;
    await simulation.sleep(1_000);
    assertEquals([length > 0, problems.length], [true, length]);
  });
});
