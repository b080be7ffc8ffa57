import { assert, assertEquals, assertRejects } from "@std/assert";
import { CallError } from "../../../../raft/rsm/service/client/contracts/call_error.ts";
import { Simulation } from "../../../../raft/testing/simulation.ts";
import { LineCluster } from "./line_cluster.ts";

Deno.test("service: while leaders are killed, each command is executed once and answered with its own result", async () => {
  for (const seed of [1, 2]) {
    using simulation = new Simulation({ seed });
    await simulation.run(async () => {
      const cluster = new LineCluster(simulation);
      await cluster.startAll();
      const endMs = simulation.nowMs + 10_000;
      const positions = new Map<string, number>();
      const callers = Array.from({ length: 4 }, async (_, caller) => {
        const client = cluster.client(`client${caller}`);
        for (let call = 0; simulation.nowMs < endMs; call++) {
          // Calls that are made in the same turn of the event loop form one batch.
          const words = [0, 1, 2].map((part) => `${caller}/${call}/${part}`);
          const results = await Promise.all(words.map((word) => client.execute(word, { timeoutMs: 60_000 })));
          for (const [at, word] of words.entries()) positions.set(word, Number(results[at]));
          await simulation.sleep(5);
        }
      });
      let kills = 0;
      while (simulation.nowMs < endMs) {
        await simulation.sleep(1_500);
        const leader = cluster.leader();
        if (leader === null) continue;
        cluster.kill(leader, kills++ % 2 === 0 ? "power" : "process");
        await simulation.sleep(300);
        await cluster.start(leader);
      }
      await Promise.all(callers);
      assert(kills >= 4 && positions.size > 1_000, `${kills} kills, ${positions.size} commands`);
      const last = cluster.leader() ?? "";
      const { words = [] } = cluster.machines.get(last) ?? {};
      assertEquals(words.length, positions.size);
      for (const [at, word] of words.entries()) assertEquals(positions.get(word), at + 1, word);
    });
  }
});

Deno.test("service: bad input is rejected with a reason, and the next call works", async () => {
  using simulation = new Simulation({ seed: 4 });
  await simulation.run(async () => {
    const cluster = new LineCluster(simulation);
    await cluster.startAll();
    const client = cluster.client();
    const reasonOf = async (call: Promise<unknown>): Promise<string> => {
      const error = await assertRejects(() => call, CallError);
      return `${error.outcome} ${error.reason}: ${error.message}`;
    };
    assertEquals(await reasonOf(client.execute("")), "notDone invalid: it is empty");
    const [refused, done] = [reasonOf(client.execute("bad")), client.read("one")];
    assertEquals(await refused, "notDone invalid: the server refused it: this word is not allowed");
    assertEquals(await done, "0");
    assertEquals(await client.execute("one"), "1");
    // A stale read may go to a follower, so give every node time to apply the command.
    await simulation.sleep(500);
    assertEquals(await client.read("one", { consistency: "stale" }), "1");

    for (const id of cluster.ids) cluster.kill(id);
    const answer = reasonOf(client.execute("two", { timeoutMs: 500 }));
    const aborted = new AbortController();
    const other = reasonOf(client.read("two", { signal: aborted.signal }));
    aborted.abort("cancelled");
    assert((await other).startsWith("notDone aborted"), await other);
    assert(/^(unknown|notDone) timeout: no answer within 500 ms/.test(await answer), await answer);
    await cluster.startAll();
    assertEquals(await client.read("one"), "1");
    await client[Symbol.asyncDispose]();
    assertEquals(
      await reasonOf(client.read("one")),
      "notDone closed: the client was closed, by close() or at the end of its `await using` block",
    );
  });
});
